package network

import (
	"context"
	"net"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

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
