package network

import (
	"context"
	"fmt"
	"net"
	"net/http/httptest"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestHeartbeatOfAHostDoesNotRestoreARemovedCollector(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1, raft_multiplier: 4", "")))
	eventually(t, "a leader", func() (bool, string) { st := n.Status(); return st.Ready && st.Leader != "", fmt.Sprintf("%+v", st) })
	m, _ := n.parts()
	host := fsm.CollectorPut{Cluster: "c", Address: "127.0.201.77", External: true}
	for range 20 {
		// Nothing listens on the port, as if the collector had just exited.
		added, err := n.Register(t.Context(), httpapi.LegacyRegistration{Cluster: "c", Address: host.Address, Port: freePort(t)})
		if err != nil {
			t.Fatal(err)
		}
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := m.recordHostBeat(t.Context(), host); err != nil {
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
}

// A stopping member cancels its requests. The collector would exit if its heartbeat failed.
func TestCanceledHeartbeatIsAnsweredFromTheTable(t *testing.T) {
	t.Parallel()
	n := mustOpen(t, mustLoadFile(t, memberFile(t, "n1", "127.0.0.1:0", "bootstrap_expect: 1", "")))
	collector := httptest.NewServer(nil)
	defer collector.Close()
	beat := httpapi.LegacyRegistration{Cluster: "c", Address: "127.0.0.1", Port: collector.Listener.Addr().(*net.TCPAddr).Port}
	eventually(t, "the registration", func() (bool, string) {
		_, err := n.Register(t.Context(), beat)
		return len(n.now().Clusters["c"].Collectors) == 1, fmt.Sprint(err)
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if got, err := n.Register(ctx, beat); err != nil || got.Port != beat.Port {
		t.Errorf("got port %d and %v, want port %d", got.Port, err, beat.Port)
	}
}
