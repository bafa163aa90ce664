//go:build root && linux

package systemtest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// An idle client node makes one exchange per heartbeat, so its bytes per heartbeat give its bytes
// per day. The test uses a short heartbeat. A slow machine makes fewer exchanges, never more.
func TestIdleClientNodeStaysWithinItsBudget(t *testing.T) {
	waitingSlots.parallel(t)
	const (
		heartbeat    = 2 * time.Second
		periods      = 4
		defaultBeats = 24 * 60 // per day
	)
	w := newWANWorld(t, wan.Broadband())
	w.upstream()
	out, in := w.downstream()
	w.site.net.heartbeat = heartbeat.String()
	w.start()

	// End the site's first poll, which began before the collector was registered.
	w.mustChange("clusters", "set", "other", "--mode", "one")
	// The first intervals may contain traffic of the start. Each is long enough for the collector to
	// become absent if its heartbeats were lost.
	w.link.ResetCounts()
	began, last := time.Now(), "the first interval has not ended"
	nodetest.Within(t, waitLimit, "an idle interval within the budget", func() (bool, string) {
		counts, beats := w.link.Counts(), int64(time.Since(began)/heartbeat)
		if beats < periods {
			return false, last
		}
		w.link.ResetCounts()
		perDay := counts.Bytes() / beats * defaultBeats
		began, last = time.Now(), fmt.Sprintf("%d bytes a day at the default heartbeat, from %+v", perDay, counts)
		return perDay < 900_000 && counts.Up.Connects == 0, last
	})
	t.Log(last)
	if c, listed := w.centre.collector(in.id); !listed || c.Absent != "" {
		t.Errorf("the collector is absent although the polls carry its heartbeats: %+v", c)
	}
	w.deliver(out, in, wan.Readings(0, 1)...)
}

// The site has no table, no certificate and no port when it starts.
func TestClientNodeStartsOnTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	w.upstream()
	w.downstream()
	w.start()
}

func TestCommandWorksOnTheWorstLink(t *testing.T) {
	t.Parallel()
	w := newWANWorld(t, wan.Worst())
	w.upstream()
	w.centre.startReady()
	w.centre.awaitCollector("up")
	cmd := w.command(w.site, "collectors", "--addr", "https://"+wan.CentreAddress+":10088")
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_TOKEN_FILE="+w.tokenFile)
	if got, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(got), wan.CentreAddress) {
		t.Errorf("collectors: %v\n%s", err, got)
	}
}

func TestClientNodeFollowsTheTableAfterNATRebinding(t *testing.T) {
	waitingSlots.parallel(t)
	p := wan.Broadband()
	p.NAT = true
	w := newWANWorld(t, p)
	w.upstream()
	w.downstream()
	w.site.net.heartbeat = "2s"
	w.start()
	w.link.Rebind()
	w.mustChange("collectors", "rm", "down")
	began := time.Now()
	w.centre.awaitCollector("down")
	t.Logf("the site registered again after %v", time.Since(began))
}

func TestSiteThatStartsOfflineSaysThatNoServerHasResponded(t *testing.T) {
	waitingSlots.parallel(t)
	w := newWANWorld(t, wan.Broadband())
	out, in := w.upstream()
	files := wan.Readings(0, 1)
	w.drop(out, files...)
	w.site.start()
	nodetest.Within(t, waitLimit, "the reason", func() (bool, string) {
		got, _ := w.command(w.site, "spools").CombinedOutput()
		return strings.Contains(string(got), "no server has responded yet, so cluster up is unknown") && !strings.Contains(string(got), "add a rule"), string(got)
	})
	w.centre.startReady()
	w.await(in, files...)
}

// BenchmarkIdleSite reports the IP bytes of an idle site over ten minutes, including TCP keep-alives.
// The result excludes the daily certificate. Use -benchtime 1x. A case takes up to 16 minutes and
// only waits, so several may run at once.
func BenchmarkIdleSite(b *testing.B) {
	const interval = 10 * time.Minute // a multiple of both heartbeats
	for _, c := range []struct {
		name             string
		heartbeat        time.Duration
		tunnels, learned bool
	}{
		{"1m-direct", time.Minute, false, false}, {"1m-tunnels", time.Minute, true, false}, {"1m-learned", time.Minute, true, true},
		{"5m-direct", 5 * time.Minute, false, false}, {"5m-tunnels", 5 * time.Minute, true, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			w, out, in := startIdleSite(b, c.heartbeat, c.tunnels)
			if c.learned {
				w.learnThreeMembers()
			}
			// The first heartbeat carries the last report of the start. The interval begins between two exchanges.
			<-time.After(c.heartbeat + 40*time.Second)
			w.link.ResetCounts()
			<-time.After(interval)
			counts := w.link.Counts()
			b.Logf("%+v", counts)
			b.ReportMetric(float64(counts.Bytes())*float64(24*time.Hour/interval)/1e6, "MB/day")
			b.ReportMetric(float64(counts.Up.Connects), "connects")
			b.ReportMetric(0, "ns/op")
			w.deliver(out, in, wan.Readings(0, 1)...) // a site that has lost contact would be cheap too
		})
	}
}

// learnThreeMembers adds a third member, and leaves only the first one in the site's file.
func (w *wanWorld) learnThreeMembers() {
	third := w.nodeOn(w.link.Centre, "third", "0.0.0.0:10078")
	third.net.raft, third.net.gossip, third.net.advertise = 10077, 10076, wan.CentreAddress
	withKey(w.keyFile, third)
	joinVia(w.centre, third)
	third.startReady()
	w.site.stop()
	w.site.net.servers = w.site.net.servers[:1]
	w.site.startReady()
	w.site.awaitTunnels(2)
}

// startIdleSite starts a site that has two servers, an outbox and an inbox. It returns the spools
// that carry files to the site.
func startIdleSite(t testing.TB, heartbeat time.Duration, tunnels bool) (*wanWorld, *outbox, *inbox) {
	t.Helper()
	p := wan.Broadband()
	p.NAT = tunnels
	w := newWANWorld(t, p)
	second := w.nodeOn(w.link.Centre, "second", "0.0.0.0:10098")
	second.net.raft, second.net.gossip, second.net.advertise = 10097, 10096, wan.CentreAddress
	withKey(w.keyFile, second)
	joinVia(w.centre, second)
	w.site.net.servers = append(w.site.net.servers, "https://"+wan.CentreAddress+":10098")
	if heartbeat != time.Minute { // the default
		w.site.net.heartbeat = heartbeat.String()
	}
	if tunnels {
		w.site.net.options = append(w.site.net.options, "tunnel: true")
	}
	w.upstream()
	out, in := w.downstream()
	second.start()
	w.start()
	if tunnels {
		for _, gateway := range []*node{w.centre, second} {
			gateway.awaitBody("/v1/tunnels", w.site.status().NodeID)
		}
	}
	return w, out, in
}
