package ui

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/ui/uitest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestPictureHasNodesClustersAndSpools(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	r.Queue("n2", "gateway", 4, "made up by the test")
	p := follow(t, mustServe(t, mustOpen(t, r))).want("nodes", states("n1 up, n2 up, n3 up"))

	if p.Leader != "n1" || !p.Nodes[0].Leader || p.Nodes[1].Leader || p.NoLeader {
		t.Errorf("leader %q (no leader: %v), nodes %+v", p.Leader, p.NoLeader, p.Nodes)
	}
	s := p.Nodes[1].Spools
	if len(s) != 4 || s[0].Queued != 4 || s[0].OldestS != 3 || s[0].Reason != "made up by the test" || len(s[0].Targets) != 3 {
		t.Errorf("spools of n2: %+v", s)
	}
	if s[3].Collector != "archive_n2" || s[3].Cluster != "archive" {
		t.Errorf("last inbox of n2: %+v", s[3])
	}
	if len(p.Clusters) != 2 || p.Clusters[1].Name != "visualize" || p.Clusters[1].Mode != "one" {
		t.Fatalf("clusters: %+v", p.Clusters)
	}
	if c := p.Clusters[1].Collectors[2]; c.Node != "n3" || !c.Alive || c.State != "active" {
		t.Errorf("third collector: %+v", c)
	}
}

// Other nodes are updated while one node hangs. The timeout is so long that waiting for it would
// fail the test.
func TestHungNodeDoesNotDelayOthers(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	s := follow(t, mustServe(t, mustOpenWith(t, Config{Nodes: r.Addrs(), timeout: time.Hour})))
	s.want("nodes", states("n1 up, n2 up, n3 up"))

	polled := r.Requests("n2")
	r.Hang("n2")
	nodetest.Eventually(t, "a request to the hung node", func() (bool, string) { return r.Requests("n2") != polled, "no request" })
	for i := range uint64(3) {
		r.Pass("n1", "gateway", "n3", 1)
		p := s.want("a file of another node", total("n1", "gateway", "visualize_n3", i+1))
		if mismatch := states("n1 up, n2 up, n3 up")(p); mismatch != "" {
			t.Errorf("the delivery was reported only after the hung node timed out: %s", mismatch)
		}
	}
}

// A hung node turns grey in less than 2 s.
func TestAHungNodeTurnsGrey(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	s := follow(t, mustServe(t, mustOpen(t, r)))
	s.want("nodes", states("n1 up, n2 up, n3 up"))

	hung := time.Now()
	r.Hang("n2")
	p := s.want("a grey node", states("n1 up, n2 down, n3 up"))
	if took, limit := time.Since(hung), within(2*time.Second); took > limit {
		t.Errorf("the hung node turned grey after %s, want %s at most", took, limit)
	}
	if n := p.Nodes[1]; n.Reason != "not responding" || len(n.Spools) != 4 || n.Since.Before(hung) {
		t.Errorf("the hung node: %+v", n)
	}
	if c := p.Clusters[0].Collectors[1]; c.Node != "n2" || c.Alive {
		t.Errorf("its collector: %+v", c)
	}
	r.Resume("n2")
	s.want("all nodes", states("n1 up, n2 up, n3 up"))
}

// One timeout does not mark a node as down.
func TestOneTimeoutIsTolerated(t *testing.T) {
	t.Parallel()
	r := &record{state: StateUp}
	r.apply(pollResult{err: errTimeout}, nil)
	if r.state != StateUp {
		t.Fatalf("after one timeout: %s", r.state)
	}
	r.apply(pollResult{at: time.Now(), status: httpapi.Status{Name: "n"}}, nil)
	r.apply(pollResult{err: errTimeout}, nil)
	if r.state != StateUp {
		t.Fatalf("after two timeouts with a response between them: %s", r.state)
	}
	r.apply(pollResult{err: errTimeout}, nil)
	if r.state != StateDown {
		t.Fatalf("after two consecutive timeouts: %s", r.state)
	}
}

// A node that refuses connections turns grey without waiting for the timeout.
func TestADeadNodeTurnsGreyAtOnce(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	s := follow(t, mustServe(t, mustOpenWith(t, Config{Nodes: r.Addrs(), timeout: time.Hour})))
	s.want("nodes", states("n1 up, n2 up, n3 up"))
	r.Kill("n1")
	p := s.want("a grey node", states("n1 down, n2 up, n3 up"))
	if p.Leader != "" || !p.NoLeader {
		t.Errorf("leader after n1 died: %q, no leader: %v", p.Leader, p.NoLeader)
	}
	r.Lead("n2")
	s.want("the next leader", func(p Picture) string {
		if p.Leader != "n2" || p.NoLeader {
			return fmt.Sprintf("leader %q, no leader: %v", p.Leader, p.NoLeader)
		}
		return ""
	})
	r.Start("n1")
	s.want("all nodes", states("n1 up, n2 up, n3 up"))
}

func TestFlowTotalsSurviveRestarts(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	r.Pass("n1", "gateway", "n2", 100) // before the first viewer
	s := follow(t, mustServe(t, mustOpen(t, r)))
	s.want("nodes", states("n1 up, n2 up, n3 up"))

	r.Pass("n1", "gateway", "n2", 2)
	p := s.want("two files", total("n1", "gateway", "visualize_n2", 2))
	if f := p.Flows[0]; f.Files != 2 || f.Cluster != "visualize" {
		t.Errorf("flow: %+v", f)
	}
	restart := func() {
		r.Kill("n1")
		s.want("a grey node", states("n1 down, n2 up, n3 up"))
		r.Start("n1")
	}
	restart()
	r.Pass("n1", "gateway", "n2", 3)
	s.want("three more files, with a lower counter", total("n1", "gateway", "visualize_n2", 5))
	restart()
	r.Pass("n1", "gateway", "n2", 7)
	s.want("seven more files, with a higher counter", total("n1", "gateway", "visualize_n2", 12))
}

func TestPollingRunsOnlyWithViewers(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	w := mustOpen(t, r)
	base := mustServe(t, w)
	if n := r.Requests("n1"); n != 0 {
		t.Fatalf("%d requests before the first viewer", n)
	}
	one, two := follow(t, base), follow(t, base)
	one.want("nodes", states("n1 up, n2 up, n3 up"))
	one.end()
	two.want("nodes", states("n1 up, n2 up, n3 up"))
	polled := r.Requests("n1")
	nodetest.Eventually(t, "polling for the remaining viewer", func() (bool, string) {
		n := r.Requests("n1")
		return n > polled, fmt.Sprintf("%d requests", n)
	})
	two.end()
	nodetest.Eventually(t, "the end of polling", func() (bool, string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		select {
		case <-w.ended:
			return true, ""
		default:
			return false, "still polling"
		}
	})
	again := follow(t, base)
	again.want("nodes", states("n1 up, n2 up, n3 up"))
}

// Totals carry over to the next run, but its first picture reports no new files.
func TestFirstPictureOfARunHasNoNewFiles(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1")
	w := mustOpen(t, r)
	base := mustServe(t, w)
	one := follow(t, base)
	one.want("nodes", states("n1 up"))
	r.Pass("n1", "gateway", "n1", 3)
	one.want("three files", total("n1", "gateway", "visualize_n1", 3))
	one.end()
	nodetest.Eventually(t, "removal of the viewer", func() (bool, string) {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.cancel == nil, "still subscribed"
	})
	p := follow(t, base).want("the same total", total("n1", "gateway", "visualize_n1", 3))
	if n := p.Flows[0].Files; n != 0 {
		t.Errorf("%d files passed in the first picture", n)
	}
}

// A viewer that does not read blocks nothing, and later gets the newest picture.
func TestASlowViewerGetsTheNewestPicture(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1")
	w := mustOpen(t, r)
	slow := &viewer{pictures: make(chan []byte, 1)}
	w.viewers[slow] = true // subscribe would start a loop that publishes its own pictures
	for _, p := range []string{"1", "2", "3"} {
		w.broadcast(t.Context(), []byte(p))
	}
	if p := string(<-slow.pictures); p != "3" {
		t.Errorf("picture %s, want the newest", p)
	}
}

// A late picture from a stopped run does not reach the viewers of the next run.
func TestAStoppedRunShowsNothing(t *testing.T) {
	t.Parallel()
	w := mustOpen(t, uitest.New(t, "n1"))
	v, err := w.subscribe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.unsubscribe(v)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	w.broadcast(ctx, []byte("old"))
	if p := string(<-v.pictures); p == "old" {
		t.Error("got a picture from a stopped run")
	}
}

func TestClose(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1")
	w := mustOpen(t, r)
	s := follow(t, mustServe(t, w))
	s.want("nodes", states("n1 up"))
	for range 2 {
		if err := w.Close(); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-s.ended:
	case <-time.After(time.Minute):
		t.Error("the stream is still open after Close")
	}
	if _, err := w.subscribe(); !errors.Is(err, ErrClosed) {
		t.Errorf("subscribe after Close: %v", err)
	}
}
