package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeNodes are nodes with one outbox and one inbox each. Each outbox delivers to its node's inbox.
type fakeNodes struct {
	addrs    []string
	requests atomic.Int64
	down     sync.Map // by name: the node drops its connections
}

func newFakeNodes(t *testing.T, names []string) *fakeNodes {
	t.Helper()
	f, cluster := &fakeNodes{}, httpapi.Cluster{Mode: "one"}
	for i, name := range names {
		cluster.Collectors = append(cluster.Collectors, httpapi.ClusterCollector{ID: fmt.Sprint("visualize_", i+1), Node: name, State: "active", Alive: true})
	}
	for i, name := range names {
		id := cluster.Collectors[i].ID
		responses := map[string]any{
			"/v1/status":   httpapi.Status{Name: name, NodeID: name, Role: httpapi.RoleVoter, Leader: names[0]},
			"/v1/clusters": httpapi.Clusters{Clusters: map[string]httpapi.Cluster{"visualize": cluster}},
			"/v1/queues":   httpapi.QueueList{},
			"/v1/spools": httpapi.Spools{Spools: []httpapi.Spool{
				{Name: "gateway", Kind: httpapi.KindOutbox, Targets: []httpapi.Target{{Cluster: "visualize", Collector: id}}},
				{Name: id, Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{Cluster: "visualize", Collector: id}},
			}},
			"/v1/activity": httpapi.Activity{Time: time.Now(), StepS: 30, Rates: []httpapi.ActivityRate{
				{Kind: httpapi.KindOutbox, Spool: "gateway", Cluster: "visualize", Collector: id, FilesPerS: 1},
				{Kind: httpapi.KindInbox, Spool: id, Cluster: "visualize", Collector: id, FilesPerS: 1},
			}},
		}
		srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.requests.Add(1)
			if isDown, _ := f.down.Load(name); isDown == true {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(responses[r.URL.Path]) // the client may have disconnected
		}))
		t.Cleanup(srv.Close)
		f.addrs = append(f.addrs, srv.URL)
	}
	return f
}

func (f *fakeNodes) setDown(name string, down bool) { f.down.Store(name, down) }
