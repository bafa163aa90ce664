package tables

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// fakeNetwork is a member that has a table and records the contacts of sites.
type fakeNetwork struct {
	sent atomic.Int64 // bytes in the bodies of responses

	mu          sync.Mutex
	index       uint64
	revoked     []string
	grants      []fsm.Grant
	collectors  map[string]httpapi.ClusterCollector // by "cluster/id"
	changed     chan struct{}
	contacts    []httpapi.SiteContact
	wantsReport bool
	caller      httpapi.Caller // of every request
	beats       []string
	absents     uint64
	confirm     func() error
	names       map[string]string // of nodes; set before the first poll
}

// newFakeNetwork returns a table with index 7. Its cluster "shops" has the given number of collectors.
func newFakeNetwork(shops int) *fakeNetwork {
	f := &fakeNetwork{collectors: map[string]httpapi.ClusterCollector{}, changed: make(chan struct{})}
	for i := range shops {
		id := fmt.Sprint("s", i)
		f.collectors["shops/"+id] = httpapi.ClusterCollector{ID: id, Node: id, Address: "h", Port: 1000 + i, State: fsm.StateActive, External: true}
	}
	f.index = 7
	return f
}

func (f *fakeNetwork) Table() (fsm.Table, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return fsm.Table{}, f.changed
}

func (f *fakeNetwork) Clusters() httpapi.Clusters {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := httpapi.Clusters{Index: f.index, Absents: f.absents, Revoked: f.revoked, Grants: f.grants, Clusters: map[string]httpapi.Cluster{}}
	for _, path := range slices.Sorted(maps.Keys(f.collectors)) {
		name, _, _ := strings.Cut(path, "/")
		out.Clusters[name] = httpapi.Cluster{Mode: fsm.ModeAll, Collectors: append(out.Clusters[name].Collectors, f.collectors[path])}
	}
	return out
}

func (f *fakeNetwork) Confirm(context.Context) error { return f.confirm() }

func (f *fakeNetwork) PutCollector(_ context.Context, cluster, id string, reg httpapi.Registration) (httpapi.Registered, error) {
	f.beats = append(f.beats, fmt.Sprintf("%s/%s %s %s:%d %s", cluster, id, reg.Node, reg.Address, reg.Port, reg.Heartbeat))
	return httpapi.Registered{}, nil
}

func (f *fakeNetwork) RecordContact(c httpapi.SiteContact) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.contacts = append(f.contacts, c)
	return f.wantsReport && c.Report == nil
}

// put changes the table. The collector belongs to the node with its id. Port 0 removes it.
func (f *fakeNetwork) put(cluster, id string, port int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.collectors, func(_ string, c httpapi.ClusterCollector) bool { return c.ID == id })
	if port != 0 {
		f.collectors[cluster+"/"+id] = httpapi.ClusterCollector{ID: id, Node: id, Address: "h", Port: port, State: fsm.StateActive, External: true}
	}
	f.index++
	close(f.changed)
	f.changed = make(chan struct{})
}

// markAbsent changes a collector without changing the index.
func (f *fakeNetwork) markAbsent(path string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := f.collectors[path]
	c.AbsentSince = time.Unix(1, 0).UTC()
	f.collectors[path] = c
	f.absents++
	close(f.changed)
	f.changed = make(chan struct{})
}

func (f *fakeNetwork) server() *Server {
	return New(Config{Network: f, RecordContact: f.RecordContact, NodeNames: func() map[string]string { return f.names }})
}

func (f *fakeNetwork) admin(authorize httpapi.Authorize) http.Handler {
	return admin.New(admin.Config{Authorize: authorize}, f.server().Handlers())
}
