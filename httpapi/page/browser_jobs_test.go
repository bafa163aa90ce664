package page

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
)

func TestPageShowsRunningJobsBesideTheBar(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	outbox := &s.nodes[0].Spools[0]
	outbox.Account = &httpapi.Account{Delivered: 53, Jobs: httpapi.Jobs{Done: 13, ToGo: 40, PerS: 0.003, LeftS: 14400}}
	at := func(worker, host string) httpapi.JobWorker {
		return httpapi.JobWorker{Spool: outbox.Name, Worker: worker, Host: host}
	}
	s.jobs.Running = []httpapi.RunningJob{
		{Name: "other.mkv", JobWorker: httpapi.JobWorker{Spool: "another outbox"}},
		{Name: "Films/Alien.mkv", JobWorker: at("farm-7263717b", "desk"), Attempt: 1, RunningS: 728, LastOutput: "frame=18211 fps=25"},
		{Name: "<img src=x>", JobWorker: at("farm-518f09f0", "laptop"), Attempt: 2, RunningS: 40, LastOutput: strings.Repeat("<b>x</b>", 25)},
	}
	for i := range 5 {
		s.jobs.Running = append(s.jobs.Running, httpapi.RunningJob{Name: fmt.Sprint("old-", i), JobWorker: at("farm-0a1b2c3d", "10.0.0.5")})
	}
	s.jobs.Unknown = []httpapi.UnknownJobs{{JobWorker: at("farm-99999999", "attic"), Jobs: 2, Reason: "does not respond within 1.5s"}}
	s.jobs.WaitingIn = map[string]int{outbox.Name: 31}
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the list beside the bar", `document.querySelector('.directory .progress + .jobs')`)
	b.Want("the running job", text(".jobs", `^7 running, 31 waiting\s+Films.Alien.mkv\s+on farm-7263717b .host desk., running for 12\smin\s+frame=18211 fps=25`))
	b.Want("texts as text", text(".jobs", `<img src=x>.*attempt 2\s+<b>x`))
	b.Want("the rest", text(".jobs", `old-2\s+on farm-0a1b2c3d .host 10.0.0.5.\s+farm-99999999 .host attic. has 2 jobs.*and 2 more`))
	for device, width := range map[string]int64{"desktop": 1280, "phone": 360} {
		b.Run(chromedp.EmulateViewport(width, 800))
		b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
		b.Shot("jobs-" + device)
	}

	s.mu.Lock()
	s.jobs = httpapi.JobList{}
	s.mu.Unlock()
	b.Want("no jobs after their end", `!document.querySelector('.jobs')`)
	b.WantClean(addr)
}

func TestPageDrawsTheStagesFromLeftToRight(t *testing.T) {
	b, s := pagetest.Open(t), newHealthyNetwork()
	workers := []string{"n2", "n3"}
	s.stages = httpapi.StageList{
		Stages: []httpapi.StageJobs{
			{Name: "orders", To: []string{"checked"}, Commands: []string{"<b>check</b>"}, Workers: workers, Running: 1, PerMinute: 310},
			{Name: "checked", To: []string{"archive"}, Commands: []string{"enrich"}, Workers: workers, Waiting: 412, Failed: 58, IsSlowest: true},
		},
		Gaps: []httpapi.StageGap{{Node: "shop-3", Reason: "does not respond"}},
	}
	addr := s.serve(t, nil)
	b.Visit(addr, 1280, 800)
	b.Want("the first stage", text("#stages", `orders\s+<b>check<.b>.*on n2, n3\s+0 waiting\s*1 running\s*0 failed\s*310 done per minute`))
	b.Want("the second stage", text("#stages", `checked\s*slowest\s+enrich.*\s+412 waiting\s*0 running\s*58 failed`))
	b.Want("the silent site", text("#stages", `shop-3 does not respond`))
	b.Want("one row from left to right", `[...document.querySelectorAll('#stages li')].map((li) => li.getBoundingClientRect())
		.every((box, i, all) => all.length === 3 && (i === 0 || (box.left >= all[i - 1].right && box.top < all[0].bottom)))`)
	for device, width := range map[string]int64{"desktop": 1280, "phone": 360} {
		b.Run(chromedp.EmulateViewport(width, 800))
		b.Want("no horizontal overflow", `document.documentElement.scrollWidth <= innerWidth`)
		b.Shot("stages-" + device)
	}

	s.mu.Lock()
	s.stages = httpapi.StageList{}
	s.mu.Unlock()
	b.Want("no section without stages", `document.querySelector('#stages').hidden`)
	b.WantClean(addr)
}

// A site's link may be metered, and a node without unfinished jobs has nothing to report.
func TestPageAsksOnlySurveyedNodesWithUnfinishedJobs(t *testing.T) {
	t.Parallel()
	s := newCopyingNetwork()
	s.sites[0].Spools[0].Account.Jobs.ToGo = 1
	s.nodes[0].Spools[0].Account = &httpapi.Account{Jobs: httpapi.Jobs{ToGo: 1}}
	s.nodes[2].Spools[0].Account = &httpapi.Account{Jobs: httpapi.Jobs{Done: 1}}
	var list List[DirectoryRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=directories", &list)
	if got := strings.Join(names(list.Rows, func(d DirectoryRow) string { return d.JobsAt }), ""); got != "n1" {
		t.Errorf("the page asks %q", got)
	}
}
