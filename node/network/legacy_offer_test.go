package network

import (
	"fmt"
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
