package page

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeNetwork simulates a network. One node serves the requests for all nodes and records the
// changes.
type fakeNetwork struct {
	httpapi.Node // nil; the page does not call the other methods
	httpapi.Network

	mu      sync.Mutex
	nodes   []NodeReport
	table   httpapi.Clusters
	sites   []httpapi.Site
	queried []string // names of the sites that were queried
	dead    []httpapi.DeadFile
	surveys int
	changes []string // the changes that the page requested
}

func (s *fakeNetwork) Survey(context.Context) []NodeReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surveys++
	all := slices.Clone(s.nodes)
	all[1].Spools = slices.Clone(all[1].Spools)
	if len(all[1].Spools) > 0 {
		all[1].Spools[0].Dead = len(s.dead)
	}
	for i := range all {
		all[i].Activity.Time = time.Now()
	}
	return all
}

func (s *fakeNetwork) Sites() []httpapi.Site { return s.sites }

func (s *fakeNetwork) QuerySite(_ context.Context, id string) (NodeReport, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queried = append(s.queried, id)
	if id == "behind NAT" {
		return NodeReport{}, fmt.Errorf("%w: the site has no tunnel", httpapi.ErrUnavailable)
	}
	return NodeReport{
		NodeID: id, Spools: []httpapi.Spool{{Name: "positions", Kind: httpapi.KindOutbox, Path: "/srv/relay/out", Queued: 77}},
		Queues: []httpapi.Queue{{Spool: "positions", Queue: "tracking@", Cluster: "tracking", Files: 77, Status: httpapi.StatusOK}},
	}, nil
}

func (s *fakeNetwork) queriedSites() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.queried)
}

func (s *fakeNetwork) Clusters(context.Context, uint64, time.Duration) (httpapi.Clusters, error) {
	return s.table, nil
}

func (s *fakeNetwork) At(context.Context, string, bool) (*httpapi.Client, error) { return nil, nil }
func (s *fakeNetwork) SpoolsOfAll(context.Context) []httpapi.NodeSpools          { return nil }
func (s *fakeNetwork) Trace(_ context.Context, q httpapi.TraceQuery) (httpapi.Trace, error) {
	return s.trace(q.Name), nil
}

func (s *fakeNetwork) trace(name string) httpapi.Trace {
	out := httpapi.Trace{Nodes: []httpapi.TracedNode{{Name: "n1"}, {Name: "n7", Error: "timeout"}}}
	if name == "" { // a request for the latest events
		name = "some.jpg"
	}
	if name != "nowhere" {
		at := time.Now().Add(-time.Minute)
		out.Steps = []httpapi.Step{
			{At: &at, Node: "n3", Step: httpapi.StepTaken, Name: name, Spool: "camera"},
			{Now: true, At: &at, Node: "n3", Step: httpapi.StepWaiting, Name: name, Spool: "camera", Queue: "images@images_b", Reason: "its node is unreachable"},
		}
	}
	if name == "prices.csv" { // a file that went to all sites
		out.Sites, out.MoreSites = s.sites[:1], len(s.sites)-1
		for _, site := range s.sites {
			out.Nodes = append(out.Nodes, httpapi.TracedNode{Name: site.Name, Error: "not queried"})
		}
	}
	return out
}

func (s *fakeNetwork) ListDead(_ context.Context, f httpapi.DeadFilter, after string, limit int) (list httpapi.DeadList, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	match := f.Matcher()
	for _, d := range s.dead {
		if !match(d) {
			continue
		}
		if after == "" {
			list.Total++
		}
		if d.ID > after && len(list.Dead) < limit {
			list.Dead = append(list.Dead, d)
		} else if d.ID > after && list.Next == "" {
			list.Next = list.Dead[limit-1].ID
		}
	}
	return list, nil
}

func (s *fakeNetwork) changeDead(action string, f httpapi.DeadFilter) (done httpapi.DeadChanged, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	match := f.Matcher()
	s.dead = slices.DeleteFunc(s.dead, func(d httpapi.DeadFile) bool {
		if match(d) {
			done.Done(d.ID)
		}
		return match(d)
	})
	s.changes = append(s.changes, fmt.Sprintf("%s %d", action, done.Files))
	return done, nil
}

func (s *fakeNetwork) RetryDeadAll(_ context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return s.changeDead("retry", f)
}

func (s *fakeNetwork) RemoveDeadAll(_ context.Context, f httpapi.DeadFilter) (httpapi.DeadChanged, error) {
	return s.changeDead("remove", f)
}

func (s *fakeNetwork) MoveQueue(_ context.Context, c httpapi.QueueChange) (httpapi.QueueChanged, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !c.DryRun {
		s.changes = append(s.changes, "move "+c.Queue+" to "+c.To)
	}
	if c.To == "" {
		return httpapi.QueueChanged{Files: 100, Left: 2}, nil
	}
	return httpapi.QueueChanged{Files: 102}, nil
}

func (s *fakeNetwork) SkipInQueue(_ context.Context, skip httpapi.QueueSkip) (httpapi.QueueSkipped, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, fmt.Sprintf("skip %s in %s of %s", skip.Name, skip.Queue, skip.Spool))
	return httpapi.QueueSkipped{Name: skip.Name}, nil
}

func (s *fakeNetwork) Pause(_ context.Context, p httpapi.Pause) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[2].Status.Pauses = []httpapi.Pause{p} // n3 stands for all nodes
	s.changes = append(s.changes, "pause "+p.Kind+" "+p.Name)
	return nil
}

func (s *fakeNetwork) Resume(_ context.Context, kind, name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[2].Status.Pauses = nil
	s.changes = append(s.changes, "resume "+kind+" "+name)
	return nil
}

func (s *fakeNetwork) DrainCollector(_ context.Context, cluster, id string, drain bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, fmt.Sprintf("drain %s %s %v", cluster, id, drain))
	return nil
}

func (s *fakeNetwork) PutCluster(_ context.Context, name string, spec httpapi.ClusterSpec) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changes = append(s.changes, fmt.Sprintf("mode %s %s", name, spec.Mode))
	return nil
}

// fakeSites records the removal of a site.
type fakeSites struct {
	httpapi.Sites // nil; the page does not call the other methods
	network       *fakeNetwork
}

func (f fakeSites) RemoveSite(_ context.Context, site string, _ bool) error {
	f.network.mu.Lock()
	defer f.network.mu.Unlock()
	f.network.changes = append(f.network.changes, "remove "+site)
	return nil
}

// hasChange reports whether a change was made.
func (s *fakeNetwork) hasChange(change string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.changes, change)
}

// serve starts the admin API with the page and returns its URL.
func (s *fakeNetwork) serve(t *testing.T, authorize httpapi.Authorize) string {
	t.Helper()
	srv := httptest.NewServer(httpapi.NewAdmin(httpapi.AdminConfig{Node: s, Network: s, Overview: s, Sites: fakeSites{network: s}, Page: New(Config{Network: s, Authorize: authorize, CacheTime: time.Millisecond}), Authorize: authorize}))
	t.Cleanup(func() {
		srv.CloseClientConnections()
		srv.Close()
	})
	return srv.URL + "/"
}
