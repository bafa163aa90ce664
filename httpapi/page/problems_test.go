package page

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func titles(problems []Problem) []string {
	return names(problems, func(p Problem) string { return fmt.Sprintf("%s: %s", p.Status, p.Title) })
}

// Each cause is listed once, although the outbox and the node repeat the condition of a queue.
func TestProblemsAreListedOnceWorstFirst(t *testing.T) {
	t.Parallel()
	problems := viewOf(t, newStuckNetwork(), "filter=nothing").Problems.Rows
	want := []string{"down: Cluster orders has no reachable inbox", "stuck: Files for images on n3 are stuck", "stuck: 250 dead letters in camera on n2"}
	if !slices.Equal(titles(problems), want) {
		t.Fatalf("got %q, want %q", titles(problems), want)
	}
	for _, p := range problems {
		if p.Remedy == "" || p.Queue == nil && p.Dead == nil {
			t.Errorf("no remedy or no subject for an action: %+v", p)
		}
	}
	if pool := problems[0].Queue; pool.Queue.Queue != "orders@" || problems[0].Files != 38 {
		t.Errorf("the cluster's entry lacks its pool: %+v", problems[0])
	}
}

func TestProblems(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*fakeNetwork)
		want   []string
	}{
		"none": {func(*fakeNetwork) {}, nil},
		"one of two collectors is unreachable": {
			func(s *fakeNetwork) { s.table.Clusters["images"].Collectors[0].Alive = false },
			[]string{"waiting: Inbox images on n1 is unreachable"},
		},
		"a stopped node": {
			func(s *fakeNetwork) { s.nodes[2].Error = "the node is stopped" },
			[]string{"down: Node n3 is down"},
		},
		"a node of its own": {
			func(s *fakeNetwork) {
				s.nodes[0].Status.SetCondition(spool.Stuck("", "the disk of data_dir is full", "free space"))
			},
			[]string{"stuck: Node n1 is stuck"},
		},
		"a failing webhook": {
			func(s *fakeNetwork) {
				s.nodes[0].Status.FailingWebhooks, s.nodes[0].Status.Warnings = 1, []string{"notify[0] fails; check it"}
				s.nodes[0].Status.SetCondition(spool.Stuck(spool.CodeWebhook, "notify[0] fails", "check it"))
			},
			[]string{"stuck: Node n1 is stuck"},
		},
		"a failing webhook behind the problem that it cannot report": {
			func(s *fakeNetwork) {
				s.nodes[0].Status.FailingWebhooks, s.nodes[0].Status.Warnings = 1, []string{"notify[0] fails; check it"}
				s.addQueue(0, "images@images_a", 1, 1, spool.Stuck("", "rejected", "allow it"))
			},
			[]string{"stuck: Files for images on n1 are stuck", "waiting: Node n1 is waiting"},
		},
		"an outbox behind a worse queue": {
			func(s *fakeNetwork) {
				s.addQueue(0, "images@images_a", 1, 1, spool.Stuck("", "rejected", "allow it"))
				s.nodes[0].Spools[0].Rejected = []httpapi.Waiting{{Status: httpapi.StatusStuck, Reason: "the name is too long", Files: 1}}
			},
			[]string{"stuck: Files for images on n1 are stuck", "stuck: Outbox camera on n1 is stuck"},
		},
		"a stopped fetcher behind a stuck queue": {
			func(s *fakeNetwork) {
				s.addQueue(0, "images@images_a", 1, 1, spool.Stuck("", "rejected", "allow it"))
				s.nodes[0].Spools[0].Fetchers = []httpapi.Fetcher{{Status: httpapi.StatusOK}, {Status: httpapi.StatusStuck, Reason: "it is not running"}}
			},
			[]string{"stuck: Files for images on n1 are stuck", "stuck: Outbox camera on n1 is stuck"},
		},
		"a blocked consumer": {
			func(s *fakeNetwork) {
				s.nodes[2].Spools[1].Each = &httpapi.EachCounts{Blocked: "the bucket does not exist", Remedy: "create it"}
			},
			[]string{"stuck: Inbox images on n3 is stuck"},
		},
		"a pool without a cluster": {
			func(s *fakeNetwork) {
				s.addQueue(0, "typo@", 5, 1, spool.Stuck("", "cluster typo has no collectors", "start one"))
			},
			[]string{"stuck: Files for cluster typo are stuck"},
		},
		"a pause": {
			func(s *fakeNetwork) {
				s.addQueue(0, "images@images_a", 5, 1, spool.Waiting("", "paused", "resume it"))
				for i := range 2 {
					s.nodes[i].Status.Pauses = []httpapi.Pause{{Kind: httpapi.PauseOutbox, Name: "camera"}}
				}
			},
			[]string{"waiting: The outbox camera is paused on n1, n2"},
		},
		"a token that expires soon": {
			func(s *fakeNetwork) {
				s.nodes[0].Problems = []httpapi.ListedProblem{{Severity: spool.SeverityWarning, Kind: httpapi.SourceSite, Name: "shop", Code: spool.CodeTokenExpiry}}
			},
			[]string{"warning: The token of site shop expires soon"},
		},
		"a dead member that both survivors list": {
			func(s *fakeNetwork) {
				s.nodes[2].Error = "timeout"
				for i := range 2 {
					s.nodes[i].Problems = []httpapi.ListedProblem{
						{ID: "1", Severity: spool.SeverityWarning, Kind: httpapi.SourceMember, Name: "n3", Code: spool.CodeAbsent},
						{ID: "2", Severity: spool.SeverityWarning, Kind: httpapi.SourceNetwork, Name: "voters", Code: spool.CodeRedundancy},
					}
				}
			},
			[]string{"down: Node n3 is down", "warning: The network can lose no more members"},
		},
	} {
		s := newHealthyNetwork()
		c.change(s)
		if got := titles(viewOf(t, s, "").Problems.Rows); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// fillInboxes makes the collectors reject the files of every outbox.
func (s *fakeNetwork) fillInboxes(collectors ...string) {
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			for i := range sp.Targets {
				if target := &sp.Targets[i]; slices.Contains(collectors, target.Collector) {
					target.State = httpapi.TargetBackoff
					target.Reason = "the disk is full"
					target.Remedy = "free space"
				}
			}
		}
	}
}

func TestNoTitleCallsAFullInboxUnreachable(t *testing.T) {
	t.Parallel()
	for want, full := range map[string][]string{
		"down: Deliveries to cluster archive fail":                   {"vault"},
		"waiting: Deliveries to inbox images on n1 fail":             {"images_a"},
		"waiting: Deliveries to some inboxes of cluster images fail": {"images_a", "images_b"},
	} {
		s := newHealthyNetwork()
		s.addInbox(1, "images@images_c", 0)
		s.fillInboxes(full...)
		if got := titles(viewOf(t, s, "").Problems.Rows); !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestClusterOfFullInboxesHasTheRemedyOfItsSenders(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.fillInboxes("vault")
	var clusters List[ClusterRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=clusters&filter=archive", &clusters)
	got := clusters.Rows[0]
	if got.Reason != "the disk is full" || got.Remedy != "free space" {
		t.Errorf("got %+v", got.Condition)
	}
}

func TestClusterWithAStoppedAndAFullInboxHasBothRemedies(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.table.Clusters["images"].Collectors[0].Alive = false
	s.fillInboxes("images_b")
	var clusters List[ClusterRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=clusters&filter=images", &clusters)
	if got := clusters.Rows[0].Remedy; !strings.Contains(got, "start an inbox") || !strings.Contains(got, "free space") {
		t.Errorf("got %q", got)
	}
}

// A cluster that cannot receive a file is not ok, even while no file is queued for it.
func TestClusterWithoutReachableCollectorIsNotOK(t *testing.T) {
	t.Parallel()
	fail := func(s *fakeNetwork) { s.nodes[0].Spools[1].Targets[0].State = httpapi.TargetBackoff }
	for name, c := range map[string]struct {
		change func(*fakeNetwork)
		want   spool.Status
	}{
		"its node is not alive": {func(s *fakeNetwork) { s.table.Clusters["archive"].Collectors[0].Alive = false }, statusDown},
		"deliveries fail":       {fail, statusDown},
		"deliveries fail from only one outbox": {func(s *fakeNetwork) {
			fail(s)
			s.addRoute(1, "camera", "archive@vault", 1)
		}, spool.StatusOK},
		"it is draining": {func(s *fakeNetwork) { s.table.Clusters["archive"].Collectors[0].State = fsm.StateDraining }, spool.StatusWaiting},
		"there is none":  {func(s *fakeNetwork) { s.table.Clusters["archive"] = httpapi.Cluster{Mode: fsm.ModeAll} }, spool.StatusWaiting},
	} {
		s := newHealthyNetwork()
		c.change(s)
		v := viewOf(t, s, "filter=archive")
		if got := v.Flow.Lanes[0].Status; got != c.want || isTroubled(c.want) != (v.Problems.Total == 1) {
			t.Errorf("%s: got %s with the problems %q, want %s", name, got, titles(v.Problems.Rows), c.want)
		}
	}
}

func TestSimilarProblemsAreGrouped(t *testing.T) {
	t.Parallel()
	h := New(Config{Network: newFleetNetwork(1000), CacheTime: time.Hour})
	var v View
	get(t, h, "/page/network.json", &v)
	want := []string{"stuck: Site truck-404 is stuck", "stuck: Site truck-512 is stuck", "silent: 27 sites are silent"}
	if got := titles(v.Problems.Rows); !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	var members List[Problem]
	get(t, h, "/page/rows.json?list=problems&of="+url.QueryEscape(v.Problems.Rows[2].ID), &members)
	if members.Total != 27 || members.Rows[0].Site == nil {
		t.Errorf("members of the group: %q", titles(members.Rows))
	}
}

func TestPageAddsNoProblemToTheLists(t *testing.T) {
	t.Parallel()
	for _, s := range []*fakeNetwork{newStuckNetwork(), newLateShopsNetwork()} {
		for i := range s.nodes {
			s.nodes[i].Problems = []httpapi.ListedProblem{}
		}
		if got := titles(viewOf(t, s, "").Problems.Rows); len(got) > 0 {
			t.Errorf("no node lists %q", got)
		}
	}
}

func TestTwoCausesOfOneQueueAreBothShown(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.addQueue(0, "images@images_a", 1, 1, spool.Stuck(spool.CodeDisk, "the disk fails", "replace it"))
	s.addQueue(1, "images@images_a", 1, 1, spool.Stuck(spool.CodeUnsupported, "rejected", "allow it"))
	got := names(viewOf(t, s, "").Problems.Rows, func(p Problem) string { return p.Remedy })
	if !slices.Equal(got, []string{"replace it", "allow it"}) {
		t.Errorf("got %q", got)
	}
}

func TestListProblemsMergesTheListsOfAllNodes(t *testing.T) {
	t.Parallel()
	reports := func(name string, problems ...httpapi.ListedProblem) NodeReport {
		return NodeReport{Name: name, Problems: append([]httpapi.ListedProblem{}, problems...)}
	}
	full := httpapi.ListedProblem{ID: "a", Severity: spool.SeverityCritical, Kind: "outbox", Name: "out", Reason: "full"}
	even := httpapi.ListedProblem{ID: "b", Severity: spool.SeverityAdvice, Kind: httpapi.SourceNetwork, Reason: "even"}
	brief := httpapi.ListedProblem{ID: "c", Severity: spool.SeverityNotice, Kind: httpapi.SourceMember, Name: "n2", Code: spool.CodeAbsent, Reason: "n2 is down"}
	silent := NodeReport{Name: "n2", Error: "timeout"}
	for name, c := range map[string]struct {
		nodes []NodeReport
		want  []string
	}{
		"own problem":         {[]NodeReport{reports("n1", full)}, []string{"critical n1: outbox out: full"}},
		"shared problem":      {[]NodeReport{reports("n1", even), reports("n2", full, even)}, []string{"critical n2: outbox out: full", "advice even"}},
		"another's view":      {[]NodeReport{reports("n1"), reports("n2", even)}, []string{"advice n2: even"}},
		"silent member":       {[]NodeReport{reports("n1"), silent}, []string{"warning n2: timeout"}},
		"brief absence":       {[]NodeReport{reports("n1", brief), silent}, []string{"warning n2 is down"}},
		"absent, not queried": {[]NodeReport{reports("n1", brief)}, []string{"warning n2 is down"}},
		"absent and replaced": {[]NodeReport{reports("n1", brief), reports("n2"), silent}, []string{"warning n2 is down"}},
		"absent, responds":    {[]NodeReport{reports("n1", brief), reports("n2")}, []string{"notice n2 is down"}},
		"no member":           {[]NodeReport{reports("n1"), {Name: "x", Error: "static", NotQueryable: true}}, nil},
	} {
		var got []string
		for _, p := range ListProblems(c.nodes) {
			got = append(got, string(p.Severity)+" "+p.Summary())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
