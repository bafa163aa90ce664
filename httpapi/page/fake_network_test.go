package page

import (
	"context"
	"fmt"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeNetwork simulates ten nodes with a hundred collectors. One node serves the requests for all
// of them and records the changes.
type fakeNetwork struct {
	httpapi.Node // nil; the page does not call the other methods
	httpapi.Network

	mu      sync.Mutex
	nodes   []NodeReport
	table   httpapi.Clusters
	dead    []httpapi.DeadFile
	surveys int
	changes []string // the changes that the page requested
}

// newFakeNetwork returns a network whose first nodes have the given names.
func newFakeNetwork(names ...string) *fakeNetwork {
	s := &fakeNetwork{table: httpapi.Clusters{Clusters: map[string]httpapi.Cluster{}}}
	for i := range 10 {
		name := fmt.Sprintf("n%d", i+1)
		if i < len(names) {
			name = names[i]
		}
		role := httpapi.RoleVoter
		if i == 0 {
			role = httpapi.RoleLeader
		}
		s.nodes = append(s.nodes, NodeReport{Name: name, NodeID: fmt.Sprintf("id%d", i), Status: httpapi.Status{
			Version: "v1.4.0", Name: name, Role: role, Leader: "n1", Standing: httpapi.Standing{Status: httpapi.StatusOK},
			Disk: &httpapi.Disk{FreeBytes: int64(40+i) * 1e9, SizeBytes: 200e9},
		}, Spools: []httpapi.Spool{{Name: "camera", Kind: httpapi.KindOutbox, Status: httpapi.StatusOK}}})
	}
	for _, name := range []string{"archive", "images", "orders"} {
		s.table.Clusters[name] = httpapi.Cluster{Mode: fsm.ModeOne}
	}
	s.addCollectors("archive", 70)
	s.addCollectors("images", 20)
	s.addCollectors("orders", 10)
	s.addQueue(2, "images@images_04", 231, 190, "its node is unreachable")
	s.addQueue(3, "images@images_04", 12, 100, "its node is unreachable")
	s.nodes[2].Status.Status, s.nodes[2].Status.Why = httpapi.StatusStuck, "images_04: its node is unreachable"
	s.nodes[2].Status.Remedy = "start the node, or move its queue"
	s.nodes[3].Spools[0].Dead = 250
	for i := range 250 {
		s.dead = append(s.dead, httpapi.DeadFile{
			ID: fmt.Sprintf("d%03d", i), Spool: "camera", Name: fmt.Sprintf("picture-%03d.jpg", i), Size: 1 << 20, Code: "too-large",
			Reason: "the file exceeds the limit of 1 MB", Attempts: 1, At: time.Now().Add(-time.Hour),
		})
	}
	return s
}

func (s *fakeNetwork) addCollectors(cluster string, n int) {
	c := s.table.Clusters[cluster]
	for i := range n {
		c.Collectors = append(c.Collectors, httpapi.ClusterCollector{
			ID: fmt.Sprintf("%s_%02d", cluster, i), Node: fmt.Sprintf("id%d", i%10), State: fsm.StateActive, Alive: cluster != "images" || i != 4,
		})
	}
	s.table.Clusters[cluster] = c
}

func (s *fakeNetwork) addQueue(node int, queue string, files int, oldest float64, reason string) {
	cluster, collector, _ := httpapi.CutQueueName(queue)
	s.nodes[node].Queues = append(s.nodes[node].Queues, httpapi.Queue{
		Spool: "camera", Queue: queue, Cluster: cluster, Collector: collector, Files: files, OldestS: oldest, Status: httpapi.StatusStuck, Reason: reason,
	})
}

func (s *fakeNetwork) Survey(context.Context) []NodeReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surveys++
	all := slices.Clone(s.nodes)
	all[3].Spools = slices.Clone(all[3].Spools)
	all[3].Spools[0].Dead = len(s.dead)
	return all
}

func (s *fakeNetwork) Clusters(context.Context, uint64, time.Duration) (httpapi.Clusters, error) {
	return s.table, nil
}

func (s *fakeNetwork) At(context.Context, string, bool) (*httpapi.Client, error) { return nil, nil }
func (s *fakeNetwork) SpoolsOfAll(context.Context) []httpapi.NodeSpools          { return nil }
func (s *fakeNetwork) Trace(_ context.Context, name string, _ bool) httpapi.Trace {
	out := httpapi.Trace{Nodes: []httpapi.TracedNode{{Name: "n1"}, {Name: "n7", Error: "timeout"}}}
	if name == "" { // a request for the latest events
		name = "some.jpg"
	}
	if name != "nowhere" {
		at := time.Now().Add(-time.Minute)
		out.Steps = []httpapi.Step{
			{At: &at, Node: "n3", Step: httpapi.StepTaken, Name: name, Spool: "camera"},
			{Now: true, At: &at, Node: "n3", Step: httpapi.StepWaiting, Name: name, Spool: "camera", Queue: "images@images_04", Reason: "its node is unreachable"},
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
	return httpapi.QueueChanged{Files: 100}, nil
}

func (s *fakeNetwork) Pause(_ context.Context, p httpapi.Pause) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[2].Status.Pauses = []httpapi.Pause{p} // the page sends it to two nodes, and n3 stands for both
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

// hasChange reports whether a change was made.
func (s *fakeNetwork) hasChange(change string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.changes, change)
}

// serve starts the admin API with the page and returns its URL.
func (s *fakeNetwork) serve(t *testing.T, authorize httpapi.Authorize) string {
	t.Helper()
	srv := httptest.NewServer(httpapi.NewAdmin(httpapi.AdminConfig{Node: s, Network: s, Overview: s, Page: New(s, authorize), Authorize: authorize}))
	t.Cleanup(func() {
		srv.CloseClientConnections()
		srv.Close()
	})
	return srv.URL + "/"
}
