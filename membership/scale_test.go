package membership

import (
	"context"
	"log/slog"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// TestManyNodes measures the propagation time and the idle traffic of many nodes. The figures in
// DESIGN.md are for 200 nodes, as in a full run.
func TestManyNodes(t *testing.T) {
	n := tier.Sample(t, 50, 200)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // gossip produces much garbage
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1), address(2), address(3))
		quiet := func(c *Config) { c.Logger = slog.New(slog.DiscardHandler) }
		began := time.Now()
		var pools []*Pool
		for i := 1; i <= n; i++ {
			pools = append(pools, l.open(i, address(i), quiet))
		}
		l.within(30*time.Second, "all see all", func() bool { return allSee(pools, n) })
		t.Logf("%d nodes that start together see each other after %v", n, time.Since(began))

		time.Sleep(10 * time.Second)         // until the join messages are no longer retransmitted
		perNode := l.rate(n, 48*time.Second) // one full exchange per node
		t.Logf("idle: %.0f bytes/s and %.1f packets/s per node, %.0f bytes for a full exchange", perNode.bytes, perNode.packets, perNode.perStream)

		pools[0].Update(func(m *Meta) { m.Role, m.Expect = RoleLeader, 3 })
		knows := func(p *Pool) bool { return member(p, 1).Expect == 3 }
		took := l.within(2*time.Second, "all nodes have the update", func() bool {
			return !slices.ContainsFunc(pools, func(p *Pool) bool { return !knows(p) })
		})
		t.Logf("a change is known to all after %v", took)

		l.net.Kill(address(n))
		took = l.within(5*time.Second, "all nodes detect the failure", func() bool { return allSee(pools[:n-1], n-1) })
		t.Logf("a dead node is known to all after %v", took)
		closeAll(t, pools)
	})
}

// TestTrafficOfThree measures the idle traffic of three nodes.
func TestTrafficOfThree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newTestNetwork(t, address(1))
		l.form(3)
		time.Sleep(5 * time.Second)
		r := l.rate(3, 10*time.Minute)
		t.Logf("idle: %.0f bytes/s and %.1f packets/s per node, %.0f bytes for a full exchange", r.bytes, r.packets, r.perStream)
		if r.bytes > 4096 {
			t.Errorf("%.0f bytes/s per node, want at most 4096", r.bytes)
		}
	})
}

// rate is a node's outgoing traffic per second.
type rate struct{ bytes, packets, perStream float64 }

// rate measures the traffic of n nodes. It adds 28 bytes of headers per packet and about 400 per
// stream.
func (l *testNetwork) rate(n int, during time.Duration) rate {
	before := l.net.Traffic()
	time.Sleep(during)
	after := l.net.Traffic()
	packets := float64(after.Packets - before.Packets)
	bytes := float64(after.PacketBytes-before.PacketBytes+after.StreamBytes-before.StreamBytes) +
		28*packets + 400*float64(after.Streams-before.Streams)
	per := during.Seconds() * float64(n)
	streams := max(float64(after.Streams-before.Streams), 1)
	return rate{bytes / per, packets / per, float64(after.StreamBytes-before.StreamBytes) / streams}
}

// closeAll closes many pools quickly.
func closeAll(t *testing.T, pools []*Pool) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond) // do not wait for the announcements
	defer cancel()
	for _, p := range pools {
		if err := p.Close(ctx); err != nil {
			t.Error(err)
		}
	}
}
