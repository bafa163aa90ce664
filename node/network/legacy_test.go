package network

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// silentAddress returns an address that does not respond to connections.
func silentAddress(t *testing.T) netip.AddrPort {
	const address = "127.0.201.78:10100"
	simnet.Of(t).Isolate(address)
	return netip.MustParseAddrPort(address)
}

// mustRegister registers the first legacy collector of cluster c, and waits until the node's table lists it.
func mustRegister(t *testing.T, n *testNode, beat httpapi.LegacyRegistration) {
	t.Helper()
	if _, err := n.Register(t.Context(), beat); err != nil {
		t.Fatal(err)
	}
	awaitCollectors(t, n, 1)
}

// awaitCollectors waits until cluster c has a number of collectors in the node's table.
func awaitCollectors(t *testing.T, n *testNode, want int) {
	t.Helper()
	eventually(t, fmt.Sprint(want, " collectors"), func() (bool, string) {
		return len(n.now().Clusters["c"].Collectors) == want, fmt.Sprintf("%+v", n.now())
	})
}

// The probe of a running collector times out behind a firewall, and on a busy member.
func TestUnreachableLegacyCollectorCountsAsRunning(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, at := mustOpenAlone(t), silentAddress(t)
		beat := httpapi.LegacyRegistration{Cluster: "c", Address: at.Addr().String(), Port: int(at.Port())}
		mustRegister(t, n, beat)

		stopping, cancel := context.WithCancel(t.Context())
		cancel()
		beat.Port = 0
		got, err := n.Register(stopping, beat)
		if err != nil || got.Port != int(at.Port()) {
			t.Fatalf("heartbeat: got port %d and %v, want port %d", got.Port, err, at.Port())
		}
		if err := n.Unregister(t.Context(), got.ID); err != nil {
			t.Fatal(err)
		}
		awaitCollectors(t, n, 0)
	})
}

func TestProbeOfALegacyCollectorLeavesTimeForTheCommit(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		at := silentAddress(t)
		request, cancel := context.WithTimeout(t.Context(), probeTime)
		defer cancel()
		began := time.Now()
		host := probeHost(request, simnet.Machine(t), []fsm.Collector{{Address: at.Addr().String(), Port: int(at.Port())}})
		if took := time.Since(began); len(host.unreachable) != 1 || took != probeTime/2 {
			t.Errorf("got %+v after %v, want an unreachable collector after %v", host, took, probeTime/2)
		}
	})
}

func TestHeartbeatOfAHostDoesNotRestoreARemovedCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpenAlone(t)
		m, _ := n.parts()
		host := fsm.CollectorPut{Cluster: "c", Address: "127.0.201.77", External: true}
		for i := range 20 {
			// Nothing listens on the port, as if the collector had just exited.
			added, err := n.Register(t.Context(), httpapi.LegacyRegistration{Cluster: "c", Address: host.Address, Port: fsm.DefaultPortStart + i})
			if err != nil {
				t.Fatal(err)
			}
			var wg sync.WaitGroup
			wg.Go(func() {
				if err := m.legacy.recordHostBeat(t.Context(), host); err != nil {
					t.Error(err)
				}
			})
			wg.Go(func() {
				if err := n.Unregister(t.Context(), added.ID); err != nil {
					t.Error(err)
				}
			})
			wg.Wait()
			if c, found := m.peer.FSM().Collector(fsm.CollectorID(added.ID)); found {
				t.Fatalf("the removed collector is in the table again: %+v", c)
			}
		}
	})
}

// A stopping member cancels its requests. The collector would exit if its heartbeat failed.
func TestCanceledHeartbeatIsAnsweredFromTheTable(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, collector := mustOpenAlone(t), simnet.Listen(t, "127.0.0.1:0")
		beat := httpapi.LegacyRegistration{Cluster: "c", Address: "127.0.0.1", Port: collector.Addr().(*net.TCPAddr).Port}
		mustRegister(t, n, beat)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if got, err := n.Register(ctx, beat); err != nil || got.Port != beat.Port {
			t.Errorf("got port %d and %v, want port %d", got.Port, err, beat.Port)
		}
	})
}
