package page

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
	"github.com/bucket-relay/bucket-relay/spool"
)

// newFarmNetwork returns a network in which n workers of the invitation gpu-farm take the jobs of the cluster videos, and
// send their results to the cluster done. Each worker has two unfinished jobs.
func newFarmNetwork(n int) *fakeNetwork {
	s := newHealthyNetwork()
	s.addInbox(0, "done@results", 0)
	s.table.Clusters["videos"] = httpapi.Cluster{Mode: fsm.ModeOne}
	s.rights.Grants = []fsm.Grant{{Token: "farm-token", Site: "gpu-farm", Scopes: []string{fsm.ScopeWork, "collect:videos", "send:done"}, LifetimeMS: 1000}}
	for i := 1; i <= n; i++ {
		id := fmt.Sprint(1000 + i)
		inbox := httpapi.Spool{Name: "videos-" + id, Kind: httpapi.KindInbox}
		inbox.Work = &httpapi.Work{State: httpapi.WorkOK, Files: 2, OldestS: 20, FilesPerS: 0.1, Outbox: "/tmp/" + id}
		outbox := httpapi.Spool{Name: "/tmp/" + id, Kind: httpapi.KindOutbox, Path: "/tmp/" + id, Clusters: []string{"done"}}
		outbox.Account = &httpapi.Account{Delivered: 10, DeliveredBytes: 1e7, LeftOut: 1}
		outbox.LeftOut = []httpapi.LeftOut{{Kind: "empty-directory", Entries: 1}}
		s.addCollector("videos@"+inbox.Name, id, true)
		s.addRoute(1, "library", "videos@"+inbox.Name, 0.1)
		s.sites = append(s.sites, httpapi.Site{
			Name:         fsm.WorkerName("gpu-farm", id),
			NodeID:       id,
			WorkerOf:     "gpu-farm",
			Verified:     true,
			Version:      "v0.11.0",
			Status:       httpapi.StatusOK,
			LastContact:  time.Now(),
			Token:        "farm-token",
			TokenExpires: new(time.Now().Add(90 * 24 * time.Hour)),
			Collectors:   []string{inbox.Name},
			Sends:        []httpapi.SiteQueue{{Cluster: "done"}},
			Spools:       []httpapi.Spool{inbox, outbox},
		})
	}
	return s
}

// vanish silences the worker with the given index.
func (s *fakeNetwork) vanish(worker int) {
	s.sites[worker].Silent = true
	s.table.Clusters["videos"].Collectors[worker].Alive = false
}

// newTroubledFarm returns 100 workers, of which the first three have vanished, and gpu-farm-1050 is stuck.
func newTroubledFarm() *fakeNetwork {
	s := newFarmNetwork(100)
	for i := range 3 {
		s.vanish(i)
	}
	full := spool.Stuck(spool.CodeDisk, "the disk <b>scratch</b> is full", "free some space")
	s.sites[49].SetCondition(full)
	s.sites[49].Spools[1].SetCondition(full)
	return s
}

// pageWithInvitations returns a page that knows the network's invitations.
func (s *fakeNetwork) pageWithInvitations() http.Handler { return s.adminConfig(nil).Page }

func TestDiagramFoldsWorkers(t *testing.T) {
	t.Parallel()
	s := newTroubledFarm()
	wantSketch(t, viewOf(t, s, "filter=gpu-farm").Flow,
		"library@n2×1:ok 10.0/0 > videos:ok pool 0 > gpu-farm-*@×99:ok 9.9/0, videos on gpu-farm-1050@gpu-farm-1050×1:stuck 0.1/0",
		"gpu-farm-*@×99:ok 0.0/0, gpu-farm-1050@×1:stuck 0.0/0 > done:ok pool 0 > done on n1@n1×1:ok 0.0/0")
	lane := viewOf(t, s, `filter="videos"`).Flow.Lanes[0]
	if workers := lane.To[0]; workers.Vanished != 3 || workers.Work.Files != 192 || lane.Collectors != 97 || lane.Next != "done" {
		t.Errorf("want 3 vanished workers, 192 jobs in the box, 97 inboxes and the next stage: %+v", lane)
	}
}

func TestListOfSitesFoldsWorkersUnlessAsked(t *testing.T) {
	t.Parallel()
	h := newTroubledFarm().pageWithInvitations()
	var list SiteList
	get(t, h, "/page/sites.json", &list)
	if got := names(list.Rows, func(r SiteRow) string { return r.Name }); !slices.Equal(got, []string{"gpu-farm-1050", "gpu-farm-*"}) {
		t.Fatalf("rows %q", got)
	}
	sum := list.Rows[1]
	if !maps.Equal(sum.Workers, WorkerCounts{workerOK: 96, workerVanished: 3}) || sum.Work.Files != 192 || list.Sites != 100 {
		t.Errorf("%d sites, and the sum %+v", list.Sites, sum)
	}
	for query, want := range map[string]int{"workers=gpu-farm": 99, "workers=gpu-farm&filter=101": 10, "filter=gpu-farm-1007": 1, "filter=vanished": 3} {
		var list SiteList
		get(t, h, "/page/sites.json?"+query, &list)
		if list.Total != want || list.Rows[0].Workers != nil {
			t.Errorf("%s: got %d rows, want %d single workers", query, list.Total, want)
		}
	}
}

func TestQueuesAndDirectoriesFoldWorkers(t *testing.T) {
	t.Parallel()
	s := newTroubledFarm()
	s.table.Clusters["videos"].Collectors[9].State = fsm.StateDraining
	h := s.pageWithInvitations()
	var queues, opened List[QueueRow]
	get(t, h, "/page/rows.json?list=queues&of=videos", &queues)
	get(t, h, "/page/rows.json?list=queues&of=videos&workers=gpu-farm", &opened)
	want := WorkerCounts{workerOK: 95, workerDraining: 1, workerVanished: 3}
	if queues.Total != 2 || opened.Total != 99 || !maps.Equal(queues.Rows[0].Workers, want) || queues.Rows[1].Node != "gpu-farm-1050" {
		t.Errorf("%d queues behind %+v", opened.Total, queues.Rows)
	}

	var directories List[DirectoryRow]
	get(t, h, "/page/rows.json?list=directories&filter=gpu-farm", &directories)
	got := names(directories.Rows, func(d DirectoryRow) string {
		return fmt.Sprintf("%s %s: %d workers, %d delivered, %d left out", d.Node, d.Status, d.Workers, d.Account.Delivered, d.Account.LeftOut)
	})
	if !slices.Equal(got, []string{"gpu-farm-1050 stuck: 0 workers, 10 delivered, 0 left out", "gpu-farm-* ok: 96 workers, 960 delivered, 0 left out"}) {
		t.Errorf("directories %q", got)
	}
}

func TestVanishedWorkerIsNoFault(t *testing.T) {
	t.Parallel()
	s := newFarmNetwork(2)
	s.vanish(0)
	s.sites[0].Backlog = 4
	s.sites[0].Sends[0].Queued = 4
	s.sites[0].Spools[0].Work.State = httpapi.WorkStopped
	v := viewOf(t, s, "filter=gpu-farm")
	wantSketch(t, v.Flow,
		"library@n2×1:ok 0.2/0 > videos:ok pool 0 > videos on gpu-farm-1001@gpu-farm-1001×1:vanished 0.1/0, videos on gpu-farm-1002@gpu-farm-1002×1:ok 0.1/0",
		"gpu-farm-1001@×1:vanished 0.0/0, gpu-farm-1002@×1:ok 0.0/0 > done:ok pool 0 > done on n1@n1×1:ok 0.0/0")
	if sum := v.Summary; v.Problems.Total != 0 || sum.SitesOK != 2 || sum.Vanished != 1 || sum.Files != 0 || sum.Slowest != nil {
		t.Errorf("problems %q, and the summary %+v", titles(v.Problems.Rows), sum)
	}

	s.addQueue(1, "videos@videos-1001", 1, 10, spool.Waiting(spool.CodeRetrying, "its node is unreachable", "start that node"))
	v = viewOf(t, s, `filter="videos"`)
	if v.Problems.Total != 1 || v.Problems.Rows[0].Status != statusVanished || v.Flow.Lanes[0].Status != spool.StatusOK {
		t.Errorf("with a job in doubt: problems %+v, and the lane %+v", v.Problems.Rows, v.Flow.Lanes[0])
	}
}

// The worker is not silent yet. If it still has contact, the failure has another cause.
func TestWorkerThatStopsRespondingHasVanishedUnlessItHasContact(t *testing.T) {
	t.Parallel()
	for contactAge, want := range map[time.Duration]spool.Status{20 * time.Second: statusVanished, time.Second: spool.StatusWaiting} {
		s := newFarmNetwork(2)
		s.sites[0].LastContact = time.Now().Add(-contactAge)
		failure := spool.Waiting(spool.CodeRetrying, "the site has no open tunnel", "check the inbox")
		failure.Since = time.Now().Add(-10 * time.Second)
		s.addQueue(1, "videos@videos-1001", 1, 10, failure)
		if problems := viewOf(t, s, "").Problems.Rows; len(problems) != 1 || problems[0].Status != want {
			t.Errorf("last contact %v ago: want the status %s, got %+v", contactAge, want, problems)
		}
	}
}

func TestUnclaimedJobsAreDrawnAtTheirCluster(t *testing.T) {
	t.Parallel()
	s := newFarmNetwork(0)
	library := httpapi.Spool{Name: "library", Kind: httpapi.KindOutbox, Clusters: []string{"videos"}, Queued: 400}
	library.Waiting = []httpapi.Waiting{{Files: 400, Code: spool.CodeUnclaimed}}
	library.SetCondition(spool.NoWorker(spool.CodeUnclaimed, "videos"))
	s.nodes[2].Spools = append(s.nodes[2].Spools, library)
	var v View
	get(t, s.pageWithInvitations(), "/page/network.json?filter=library", &v)
	wantSketch(t, v.Flow, "library@n3×1:waiting 0.0/400 > videos:waiting pool 0 > ")
}

func TestClusterWithoutAWorkerIsIdleUntilAJobWaits(t *testing.T) {
	t.Parallel()
	noWorker := spool.NoWorker(spool.CodeUnclaimed, "videos")
	for name, tc := range map[string]struct {
		workers int
		change  func(*fakeNetwork)
		want    spool.Status
	}{
		"no worker yet": {change: func(*fakeNetwork) {}, want: statusIdle},
		"vanished":      {workers: 1, change: func(s *fakeNetwork) { s.vanish(0) }, want: statusIdle},
		"queued job":    {change: func(s *fakeNetwork) { s.addQueue(1, "videos@", 1, 5, noWorker) }, want: spool.StatusWaiting},
		"unclaimed job": {
			change: func(s *fakeNetwork) {
				s.nodes[1].Spools[0].Clusters = []string{"videos"}
				s.nodes[1].Spools[0].Waiting = []httpapi.Waiting{{Files: 1, Code: noWorker.Code}}
			},
			want: spool.StatusWaiting,
		},
	} {
		s := newFarmNetwork(tc.workers)
		tc.change(s)
		var clusters List[ClusterRow]
		var v View
		get(t, s.pageWithInvitations(), "/page/rows.json?list=clusters&filter=videos", &clusters)
		get(t, s.pageWithInvitations(), "/page/network.json", &v)
		if c := clusters.Rows[0]; c.Status != tc.want || c.Reason != noWorker.Reason || !strings.Contains(c.Remedy, "bucket-relay work") {
			t.Errorf("%s: want the status %s and the text of the command status, got %+v", name, tc.want, c.Condition)
		}
		isListed := func(p Problem) bool { return p.Title == "Cluster videos has no worker" && p.Status == tc.want }
		if !slices.ContainsFunc(v.Problems.Rows, isListed) {
			t.Errorf("%s: problems %+v", name, v.Problems.Rows)
		}
	}
}

func TestPageWithAHundredWorkers(t *testing.T) {
	b, s := pagetest.Open(t), newTroubledFarm()
	addr := s.serve(t, nil)
	b.Scheme("light", "reduce")
	b.Visit(addr, 1280, 800)
	b.Want("one problem, as text", text("#problems", `^1 problem needs.*Worker gpu-farm-1050 is stuck.*<b>scratch<`))
	b.Want("one box", text(`.lane[data-id="videos"]`, `97 of 97 reachable.*gpu-farm-\*.*192 waiting or running.*99 workers · 3 vanished`))
	b.Want("one directory", text("#directories", `results\s+on gpu-farm-\*\s+96 workers\s+960\sof\s960\sfiles`)+` && !`+text("#directories", "left out"))
	click(b, `#clusters [data-name="videos"] summary`)
	b.Want("one row of queues", text("#clusters .folded", `videos on gpu-farm-\*\s+99 workers: 96 ok, 3 vanished · 192 waiting or running`))
	b.Want("the worker with a problem", text("#clusters .inner", `stuck\s+videos on gpu-farm-1050`))
	b.Shot("farm-overview")
	click(b, "#clusters .folded summary")
	b.Want("the workers' queues", text("#clusters .folded", `vanished\s+videos on gpu-farm-1001.*1 to 50 of 99`))

	press(b, `.lane[data-id="done"]`, "gpu-farm-*")
	const workers = `#sites [data-name="gpu-farm-*"]`
	b.Want("the opened row", text(workers, `99 workers: 96 ok, 3 vanished.*gpu-farm-1004.*1 to 50 of 99`))
	b.Shot("farm-sites-opened")
	click(b, workers+" summary")
	for _, width := range []int64{390, 1280} {
		b.Run(chromedp.EmulateViewport(width, 800))
		b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
		b.Shot(fmt.Sprint("farm-sites-", width))
	}
	fill(b, "#site-search", "1007")
	b.Want("one worker", text("#sites", `1 of 100 sites.*gpu-farm-1007`))
	click(b, "#sites summary")
	b.Want("only the actions that a worker allows", text("#sites .inner .buttons", `^Query the site\s+Revoke the invitation …$`))
	press(b, "#sites", "Revoke the invitation")
	press(b, "#dialog", "End all its workers")
	wantChange(t, b, s, "revoke [gpu-farm]")
	b.WantClean(addr)
}

func TestPageSaysHowToStartAWorker(t *testing.T) {
	b := pagetest.Open(t)
	b.Visit(newFarmNetwork(0).serve(t, nil), 1280, 800)
	b.Want("no fault", text("#problems", `^Everything is working.*idle\s+Cluster videos has no worker.*bucket-relay work`)+` && !document.title.startsWith('(')`)
	b.Want("the same in the diagram", text(`.lane[data-id="videos"] .hub.idle`, `no worker`)+` && !document.querySelector('#diagram .alert')`)
	click(b, `#clusters [data-name="videos"] summary`)
	b.Want("the same in the list", text(`#clusters [data-name="videos"]`, `idle.*cluster videos has no worker.*bucket-relay work`))
	b.Shot("farm-idle")
	click(b, "#view-sites")
	b.Want("the invitation", text("#invitations", `gpu-farm\s+No worker uses this invitation.*sites revoke gpu-farm`))
}
