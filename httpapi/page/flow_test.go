package page

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
)

// sketch returns one line for each lane. An end is name@node×count:status rate/backlog.
func sketch(flow Flow) []string {
	side := func(ends []End) string {
		return strings.Join(names(ends, func(e End) string {
			return fmt.Sprintf("%s@%s×%d:%s %.1f/%d", e.Name, e.Node, e.Count, e.Status, e.FilesPerS, e.Files)
		}), ", ")
	}
	return names(flow.Lanes, func(l Lane) string {
		return fmt.Sprintf("%s > %s:%s pool %d > %s", side(l.From), l.Name, l.Status, l.Pool, side(l.To))
	})
}

func wantSketch(t *testing.T, flow Flow, want ...string) {
	t.Helper()
	if got := sketch(flow); !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestEdgesHaveRatesAndBacklogs(t *testing.T) {
	t.Parallel()
	wantSketch(t, viewOf(t, newStuckNetwork(), "").Flow,
		"exports@n1×1:ok 0.0/0 > archive:ok pool 0 > archive on n3@n3×1:ok 0.0/0",
		"camera@n1×1:stuck 7.0/231, camera@n2×1:stuck 2.5/12 > images:stuck pool 0 > images on n1@n1×1:ok 9.5/0, images on n3@n3×1:stuck 0.0/243",
		"checkout@n3×1:waiting 0.0/38 > orders:down pool 38 > orders on n2@n2×1:down 0.0/0")
}

func TestFileInFlightIsCountedAndDrawn(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	exports := &s.nodes[0].Spools[1]
	exports.InFlight, exports.Targets[0].InFlight, s.nodes[2].Spools[2].InFlight = 1, 1, 1
	v := viewOf(t, s, "filter=archive")
	if lane := v.Flow.Lanes[0]; v.Summary.Files != 1 || !lane.From[0].Sending || !lane.To[0].Sending {
		t.Errorf("%d files in the summary, and the lane %+v", v.Summary.Files, lane)
	}
}

func TestOutboxWithoutAClusterIsDrawn(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	s.nodes[0].Spools = append(s.nodes[0].Spools, httpapi.Spool{Name: "lost", Kind: httpapi.KindOutbox, Queued: 4, Status: httpapi.StatusStuck, Reason: "cluster typo is unknown"})
	wantSketch(t, viewOf(t, s, "filter=lost").Flow, "lost@n1×1:stuck 0.0/4 > :stuck pool 0 > ")
}

func TestDiagramGroupsAndFiltersSites(t *testing.T) {
	t.Parallel()
	s := newFleetNetwork(1000)
	all := viewOf(t, s, "").Flow
	if len(all.Lanes) != maxLanes || all.Hidden != 0 {
		t.Fatalf("%d lanes and %d hidden clusters", len(all.Lanes), all.Hidden)
	}
	wantSketch(t, Flow{Lanes: all.Lanes[4:]},
		"truck-*@×600:stuck 40.0/2748 > tracking:ok pool 0 > tracking on n1@n1×1:ok 21.0/0, tracking on n2@n2×1:ok 19.0/0",
		"dispatch@n3×1:ok 5.0/0 > truck-*:down pool 0 > @×16:down 0.0/0, @×584:ok 4.9/0")
	wantSketch(t, viewOf(t, s, "filter=truck-404").Flow,
		"truck-404@×1:stuck 0.0/1212 > tracking:ok pool 0 > tracking on n1@n1×1:ok 21.0/0, tracking on n2@n2×1:ok 19.0/0",
		"dispatch@n3×1:ok 0.0/0 > truck-404:ok pool 0 > truck-404@truck-404×1:ok 0.0/0")
}

// The outboxes of a node that is down stay in the diagram, and its samples stay in the chart.
func TestNodeThatIsDownStaysVisible(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork()
	h := New(Config{Network: s, CacheTime: time.Nanosecond})
	var before, after View
	get(t, h, "/page/network.json", &before)
	s.nodes[0] = NodeReport{Name: "n1", NodeID: "id0", Error: "timeout"}
	get(t, h, "/page/network.json?filter=archive", &after)
	wantSketch(t, after.Flow, "exports@n1×1:down 0.0/0 > archive:ok pool 0 > archive on n3@n3×1:ok 0.0/0")
	if last := before.Chart.Points[len(before.Chart.Points)-1]; !slices.Contains(after.Chart.Points, last) {
		t.Errorf("the chart has lost the point %+v", last)
	}
}

func TestChartAddsNodesWithDifferentClocks(t *testing.T) {
	t.Parallel()
	now := time.Unix(3e9, 0).Add(15 * time.Second)
	s := survey{at: now, lastSeen: map[string]seenReport{"without samples": {at: now}}}
	for id, skew := range map[string]time.Duration{"exact": 0, "ahead": 10 * time.Minute} {
		start := now.Add(skew).Truncate(30 * time.Second)
		s.lastSeen[id] = seenReport{at: now, NodeReport: NodeReport{Activity: httpapi.Activity{Time: now.Add(skew), StepS: 30, Samples: []httpapi.ActivitySample{
			{Start: start.Add(-2 * time.Hour), Seconds: 30, Sent: 1},
			{Start: start, Seconds: 15, Sent: 5, Received: 10, Queued: 3, SitesQueued: 7},
		}}}}
	}
	if got, want := s.newChart().Points, []Point{{Start: 3e9, Sent: 40, Received: 80, Queued: 6, AtSites: 7}}; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// addWorker gives a node an inbox of a cluster, whose worker writes to an outbox for the next clusters.
func (s *fakeNetwork) addWorker(node int, cluster string, next ...string) *httpapi.Work {
	work := &httpapi.Work{State: httpapi.WorkOK, FilesPerS: 1}
	s.addInbox(node, fmt.Sprintf("%s@%[1]s%d", cluster, node), 1)
	spools := s.nodes[node].Spools
	spools[len(spools)-1].Work = work
	for _, name := range next {
		work.Outbox = cluster + "-out"
		s.addRoute(node, work.Outbox, name+"@"+name+"1", 1)
	}
	return work
}

// newChainNetwork returns a network whose files enter at the cluster scan. A stage is a cluster, followed by the
// clusters that get its output.
func newChainNetwork(stages ...string) (*fakeNetwork, map[string]*httpapi.Work) {
	s, workers := newHealthyNetwork(), map[string]*httpapi.Work{}
	clear(s.table.Clusters)
	for i := range s.nodes {
		s.nodes[i].Spools = nil
	}
	s.addRoute(0, "scanner", "scan@scan1", 1)
	for _, stage := range stages {
		clusters := strings.Fields(stage)
		workers[clusters[0]] = s.addWorker(1, clusters[0], clusters[1:]...)
	}
	return s, workers
}

// addWorkerSites adds 300 sites that send their output to archive, and other files to logs. shop-7 is behind.
func (s *fakeNetwork) addWorkerSites(cluster func(site string) string) {
	for i := range 300 {
		name := fmt.Sprint("shop-", i)
		work := &httpapi.Work{State: httpapi.WorkOK, Outbox: "done"}
		if i == 7 {
			holdUp(work, httpapi.WorkBehind)
		}
		s.addCollector(cluster(name)+"@in-"+name, name, true)
		s.addRoute(1, "scan-out", cluster(name)+"@in-"+name, 0.1)
		s.sites = append(s.sites, httpapi.Site{
			Name: name, NodeID: name, Status: httpapi.StatusOK, LastContact: time.Now(),
			Sends: []httpapi.SiteQueue{{Cluster: "archive"}, {Cluster: "logs"}},
			Spools: []httpapi.Spool{
				{Name: "in-" + name, Kind: httpapi.KindInbox, Work: work},
				{Name: "done", Kind: httpapi.KindOutbox, Clusters: []string{"archive"}}, {Name: "logs", Kind: httpapi.KindOutbox},
			},
		})
	}
}

func holdUp(w *httpapi.Work, state httpapi.WorkState) {
	w.State = state
	w.Files, w.OldestS = 62, 200
	w.FilesPerS = 0.2
}

// wantChain compares the order of the lanes. ">" is a line from the lane above, and "^" closes a loop.
func wantChain(t *testing.T, flow Flow, want string) {
	t.Helper()
	var words []string
	for _, l := range flow.Lanes {
		if slices.ContainsFunc(l.From, func(e End) bool { return e.Linked }) {
			words = append(words, ">")
		}
		words = append(words, l.Name)
		if l.Back != "" {
			words = append(words, "^"+l.Back)
		}
	}
	if got := strings.Join(words, " "); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestStagesAreInTheOrderOfTheirFiles(t *testing.T) {
	t.Parallel()
	for stages, want := range map[string]string{
		"scan read, read archive, archive, mail, video": "mail scan > read > archive video",
		"scan read, read check, check scan":             "scan > read > check ^scan",
		"scan read, read check, check read done, done":  "scan > read > check ^read > done",
		"scan scan":                  "scan ^scan",
		"b a, a b":                   "a > b ^a",
		"scan b c, b a, c a, a":      "scan > b c > a",
		"scan end, b end, mail, end": "scan b > end mail",
		"scan s6, s6 s5, s5 s4, s4 s3, s3 s2, s2 s1, s1": "scan > s6 > s5 > s4 > s3 > s2 > s1",
		"a, b, c, d, e, f, g, y x, x":                    "a b c d e y > x",
	} {
		s, _ := newChainNetwork(strings.Split(stages, ",")...)
		wantChain(t, viewOf(t, s, "").Flow, want)
	}
}

func TestLongChainKeepsItsSlowStage(t *testing.T) {
	t.Parallel()
	s, _ := newChainNetwork()
	for i := range 99 {
		s.addWorker(1, fmt.Sprint("s", i), fmt.Sprint("s", i+1))
	}
	holdUp(s.addWorker(1, "s99"), httpapi.WorkBehind)
	wantChain(t, viewOf(t, s, "").Flow, "s1 > s2 > s3 > s4 > s5 > s6 > s7 > s8 > s9 > s10 > s11 s99")
}

func TestChainPassesThroughAFamilyOfClusters(t *testing.T) {
	t.Parallel()
	s, _ := newChainNetwork("scan shop-0", "archive", "logs")
	s.addWorkerSites(func(site string) string { return site })
	flow := viewOf(t, s, "").Flow
	wantChain(t, flow, "logs scan > shop-* > archive")
	if shops := flow.Lanes[2]; shops.Work.Files != 62 || shops.Work.Delayed != 1 || shops.Next != "archive" {
		t.Errorf("got %+v", shops)
	}
}

func TestChainKeepsItsOrderWhileAWorkerIsDown(t *testing.T) {
	t.Parallel()
	s, _ := newChainNetwork("scan read", "read archive", "archive")
	h := New(Config{Network: s, CacheTime: time.Nanosecond})
	var before, after View
	get(t, h, "/page/network.json", &before)
	s.nodes[1] = NodeReport{Name: "n2", NodeID: "id1", Error: "timeout"}
	get(t, h, "/page/network.json", &after)
	wantChain(t, after.Flow, "scan > read > archive")
	if work := after.Flow.Lanes[0].Work; work != (httpapi.Workload{}) {
		t.Errorf("outdated figures: %+v", work)
	}
}

func TestSlowestStageHasTheWorstStateAndFiles(t *testing.T) {
	t.Parallel()
	s, workers := newChainNetwork("scan read", "read archive", "archive")
	holdUp(workers["read"], httpapi.WorkBehind)
	holdUp(workers["scan"], httpapi.WorkFailing)
	workers["archive"].State = httpapi.WorkStopped
	if got := viewOf(t, s, "filter=archive").Summary.Slowest; got == nil || got.Name != "scan" {
		t.Errorf("got %+v", got)
	}
}

// wantReadableChain checks the diagram on a desktop and a phone.
func wantReadableChain(b *pagetest.Browser, name string) {
	for device, width := range map[string]int64{"desktop": 1280, "phone": 360} {
		b.Run(chromedp.EmulateViewport(width, 800))
		b.Shot(name + "-" + device)
		b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
		b.Want("whole figures", `[...document.querySelectorAll('.workers small, .delay')].every((e) => e.scrollWidth <= e.clientWidth)`)
	}
}

func TestPageMarksTheSlowStage(t *testing.T) {
	b := pagetest.Open(t)
	s, workers := newChainNetwork("scan read", "read archive", "archive")
	holdUp(workers["read"], httpapi.WorkBehind)
	s.addWorker(2, "scan", "read")
	s.nodes[1].Problems = []httpapi.ListedProblem{{ID: "slow", Kind: "inbox", Name: "read1", Status: httpapi.StatusWaiting, Files: 62, OldestS: 200}}
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	const figures = `62 waiting or running, oldest\s3\smin`
	b.Want("the banner", text(".waiting .verdict", `Stage read is falling behind\s+`+figures))
	b.Want("the problem", text(".problem", figures))
	b.Want("the total", text("#summary", `none in outboxes\s+At workers\s+62`))
	b.Want("the stage", text(`.follows[data-id="read"]`, `from scan.*falling behind.*`+figures+`\s+behind · 12\/min done.*each --out to archive`))
	b.Want("one mark", `document.querySelectorAll('.delay').length === 1`)
	b.Want("the cluster's backlog", text("#clusters summary", `waiting\s+read.*`+figures))
	wantReadableChain(b, "chain")
	click(b, "#clusters summary")
	b.Want("the inbox's backlog", text("#clusters .row", figures))
	click(b, "#tab-nodes")
	b.Want("the node's backlog", text(`#nodes [data-name="n2"]`, figures))
	b.WantClean(addr)
}

func TestPageDrawsALoop(t *testing.T) {
	b := pagetest.Open(t)
	s, workers := newChainNetwork("scan read", "read check", "check scan")
	workers["read"].Files = 3
	s.addWorker(2, "read", "check").State = httpapi.WorkStopped
	addr := s.serve(t, nil)
	b.Scheme("dark", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("no alarm for recent files", text(".ok .verdict", `Workers have 3 jobs waiting or running`))
	b.Want("the loop", text("#diagram", `from check.*to read.*stopped · 0\/min done.*to check.*loops back to scan`))
	wantReadableChain(b, "loop")
	b.WantClean(addr)
}

func TestPageDrawsAStageOf300Sites(t *testing.T) {
	b := pagetest.Open(t)
	s, _ := newChainNetwork("scan read", "archive", "logs")
	s.addWorkerSites(func(string) string { return "read" })
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("the banner", text("#verdict", `Stage read has 1 of 300 workers behind`))
	b.Want("the slow site and a group", text(`.follows[data-id="read"]`, `on shop-7\s+62 waiting or running.*299 inboxes\s+keeping up\s+1,794`))
	b.Want("their output", text(`.follows[data-id="archive"]`, `300 sites · from read`))
	wantReadableChain(b, "chain-sites")
	click(b, "#view-sites")
	press(b, "#sites", "Backlog")
	b.Want("the largest backlog first", text("#sites details", `shop-7\s.*62 waiting or running`))
	b.WantClean(addr)
}
