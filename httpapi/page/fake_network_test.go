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
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fakeNetwork simulates a network. One node serves the requests for all nodes and records the
// changes.
type fakeNetwork struct {
	rights      fsm.Table             // only its grants and revoked tokens
	siteReports map[string]NodeReport // responses of QuerySite, by name

	mu      sync.Mutex
	nodes   []NodeReport
	table   httpapi.Clusters
	sites   []httpapi.Site
	queried []string // names of the sites that were queried
	dead    []httpapi.DeadFile
	jobs    httpapi.JobList
	stages  httpapi.StageList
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
	expectations := (&survey{nodes: all}).expectations()
	for i, n := range all {
		if n.Problems != nil {
			continue
		}
		all[i].Problems = n.ownProblems(expectations)
		if i == 0 {
			all[i].Problems = append(all[i].Problems, s.networkProblems()...)
		}
	}
	return all
}

// ownProblems derives the list of a fake node from its status, queues and spools. expectations has the results that
// count for the network.
func (n NodeReport) ownProblems(expectations []httpapi.Expectation) (all []httpapi.ListedProblem) {
	add := func(kind, name string, c spool.Condition) *httpapi.ListedProblem {
		p := httpapi.ListedProblem{ID: fmt.Sprint(n.id(), " ", kind, " ", name, " ", len(all)), Severity: c.Severity(), Kind: kind, Name: name}
		p.SetCondition(c)
		all = append(all, p)
		return &all[len(all)-1]
	}
	switch st := n.Status; {
	case st.Code == spool.CodeCutOff:
		add(httpapi.SourceFleet, "sites", st.Condition())
	case !st.Condition().OK() && !n.repeatsSpool():
		add(httpapi.SourceNode, n.Name, st.Condition())
	}
	if n.Status.FailingWebhooks > 0 && n.Status.Code != spool.CodeWebhook { // the problem that it cannot report hides it
		add(httpapi.SourceNode, n.Name, spool.Waiting(spool.CodeWebhook, "a webhook fails", "see the node's details for the cause, and for the command that tests the webhook on that node"))
	}
	for _, e := range n.Status.Expectations {
		counts := slices.ContainsFunc(expectations, func(other httpapi.Expectation) bool {
			return other.Name == e.Name && other.State == e.State
		})
		if counts && !e.Condition().OK() {
			add(httpapi.SourceExpect, e.Name, e.Condition())
		}
	}
	if len(n.Status.Pauses) > 0 {
		add(httpapi.SourceNode, n.Name, spool.Waiting(spool.CodePaused, "an operator has set a pause", ""))
	}
	for _, q := range n.Queues {
		isPaused := q.Status == httpapi.StatusWaiting && slices.ContainsFunc(n.Status.Pauses, func(p httpapi.Pause) bool { return covers(p, q) })
		if affectsFiles(q) && !q.Condition().OK() && !isPaused {
			add(httpapi.SourceQueue, q.Queue, q.Condition())
		}
	}
	for _, sp := range n.Spools {
		if httpapi.TotalsOf(sp).Dead > 0 {
			add(string(sp.Kind), sp.Name, spool.Stuck(spool.CodeDeadLetters, "it has dead letters", "review why the files failed, fix the cause, and then retry or remove them"))
		}
		for _, c := range ownConditions(sp) {
			if p := add(string(sp.Kind), sp.Name, c); sp.Kind == httpapi.KindOutbox {
				p.Files = sp.Queued + sp.InFlight
				p.OldestS = sp.OldestS
			}
		}
	}
	return all
}

// repeatsSpool reports whether the node's condition equals the condition of one of its spools or queues.
func (n NodeReport) repeatsSpool() bool {
	st := n.Status
	if st.Source == httpapi.SourceNode {
		return st.Code == spool.CodeUnregistered && st.Status == httpapi.StatusStuck
	}
	return st.Source != ""
}

// networkProblems returns the problems of sites and clusters, as the node that serves the page lists them.
func (s *fakeNetwork) networkProblems() (all []httpapi.ListedProblem) {
	add := func(kind, name string, c spool.Condition) {
		p := httpapi.ListedProblem{ID: kind + name, Severity: c.Severity(), Kind: kind, Name: name}
		p.SetCondition(c)
		all = append(all, p)
	}
	rows := &survey{nodes: s.nodes, clusters: s.table, rights: s.rights, sites: newSiteRows(s.sites, s.table, time.Now())}
	rows.names = rows.collectorNames()
	rows.queues = rows.queueRows()
	for _, c := range rows.newClusterRows() {
		if c.NoWorker {
			add(httpapi.SourceCluster, c.Name, spool.NoWorker(spool.CodeUnavailable, c.Name))
		} else if c.Reachable < c.Collectors || (c.Mode != "" && isTroubled(c.availability().Status)) {
			add(httpapi.SourceCluster, c.Name, spool.Waiting(spool.CodeUnavailable, "cluster "+c.Name+" lacks collectors", "check the nodes of the collectors"))
		}
	}
	for _, site := range slices.SortedFunc(slices.Values(s.sites), func(a, b httpapi.Site) int { return httpapi.CompareNames(a.Name, b.Name) }) {
		if !site.Condition().OK() {
			add(httpapi.SourceSite, site.Name, site.Condition())
		}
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
	if report, found := s.siteReports[id]; found {
		return report, nil
	}
	return NodeReport{
		NodeID: id, Spools: []httpapi.Spool{{Name: "positions", Kind: httpapi.KindOutbox, Path: "/srv/relay/out", Queued: 77,
			Copy:   &httpapi.Copy{Path: "/data", Files: 90, Backlog: 3, BacklogBytes: 7, Unsent: 2},
			Outbox: &httpapi.OutboxCounts{SavedBytes: 9 << 20, PreviousVersionBytes: 5 << 20}}},
		Queues: []httpapi.Queue{{Spool: "positions", Queue: "tracking@", Cluster: "tracking", Files: 77, Status: httpapi.StatusOK}},
	}, nil
}

func (s *fakeNetwork) queriedSites() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.queried)
}

func (s *fakeNetwork) Clusters(context.Context) (httpapi.Clusters, error) {
	return s.table, nil
}

func (s *fakeNetwork) At(context.Context, string, bool) (*httpapi.Client, error) { return nil, nil }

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
	if name == "daily.csv" { // 30 versions, which a stand-in has received under another epoch
		out.Steps = nil
		for epoch, step := range []string{httpapi.StepTaken, httpapi.StepReceived} {
			for i := range 30 {
				id := fmt.Sprintf("outbox.%016x.%x", epoch, 2*i+2)
				out.Steps = append(out.Steps, httpapi.Step{Step: step, Name: name, ID: id, Node: "n1", Spool: fmt.Sprint("day-", i+1)})
			}
		}
	}
	if name == "order.json" { // its collectors have acknowledge: processed
		out.Steps = []httpapi.Step{
			{Step: httpapi.StepProcessed, Name: name, CollectorName: "orders on n1"},
			{Step: httpapi.StepFailed, Name: name, CollectorName: "orders on n2", Reason: "exit code 65"},
			{Now: true, Step: httpapi.StepRetained, Outcome: httpapi.OutcomePending, Name: name, Spool: "shop", CollectorName: "orders on n3"},
		}
		out.Summary = &httpapi.TraceSummary{Delivered: 3, Processed: 1, Unprocessed: []httpapi.Recipient{
			{Name: "n2", Step: httpapi.StepFailed, Reason: "exit code 65"}, {Name: "n3", Step: httpapi.StepRetained},
		}}
	}
	if name == "prices.csv" { // a file that went to all sites
		out.Steps = append(out.Steps, httpapi.Step{Step: httpapi.StepDelivered, Name: name, CollectorName: "prices on shop-1", SavedBytes: 5 << 20})
		out.Sites, out.MoreSites = s.sites[:1], len(s.sites)-1
		out.Summary = &httpapi.TraceSummary{Delivered: 3, Missing: []httpapi.Recipient{
			{Name: "shop-2", Step: httpapi.StepWaiting, SilentSince: new(time.Now().Add(-200 * time.Minute))}, {Name: "shop-5", Step: httpapi.StepWaiting},
		}}
		for _, site := range s.sites {
			out.Nodes = append(out.Nodes, httpapi.TracedNode{Name: site.Name, Error: "not queried"})
		}
	}
	return out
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
	srv := httptest.NewServer(admin.New(s.adminConfig(authorize), s.handlers()))
	t.Cleanup(func() {
		srv.CloseClientConnections()
		srv.Close()
	})
	return srv.URL + "/"
}
