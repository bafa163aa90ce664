package site

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// sampled is a Source whose samples become outdated after five seconds.
type sampled func() httpapi.SiteReport

func (s sampled) Sampled() (httpapi.SiteReport, <-chan struct{}) {
	outdated := make(chan struct{})
	time.AfterFunc(5*time.Second, func() { close(outdated) })
	return s(), outdated
}

func (sampled) Refresh() {}

func pollOf(r *Reporter) httpapi.Watch {
	w := httpapi.Watch{Wait: httpapi.MaxWait}
	r.Attach(&w)
	return w
}

func TestReportIsSentOnlyAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := httpapi.SiteState{Status: httpapi.StatusOK}
		r := NewReporter(time.Minute, sampled(func() httpapi.SiteReport { return httpapi.SiteReport{SiteState: state} }))
		serial := ""
		for _, step := range []struct {
			name   string
			change func()
			want   bool
		}{
			{"the start", func() {}, true},
			{"nothing", func() {}, false},
			{"a backlog", func() { state.Files, state.OldestS = 5, 10 }, true},
			{"the same files are older", func() { state.OldestS += 60 }, false},
			{"as many other files", func() { state.OldestS = 3 }, true},
			{"the status", func() { state.Status, state.OldestS = httpapi.StatusStuck, 63 }, true},
			{"a request of the member", func() { r.Resend(); state.OldestS += 60 }, true},
		} {
			time.Sleep(time.Minute)
			step.change()
			w := pollOf(r)
			if (w.Report != nil) != step.want || (w.Serial != serial) != step.want || w.Wait != time.Minute {
				t.Errorf("after %s: %+v", step.name, w)
			}
			serial = w.Serial
		}
	})
}

// day is the result of simulateDay.
type day struct {
	bytes   int // of all reports, with their headers
	longest int // the most minutes for which the members had outdated counts or an outdated status
	last    httpapi.SiteReport
}

// simulateDay polls once a minute for a day. spools returns the site's spools in a given minute.
func simulateDay(t *testing.T, spools func(minute int) []httpapi.Spool) (d day) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var current httpapi.SiteReport
		r, outdated := NewReporter(time.Minute, sampled(func() httpapi.SiteReport { return current })), 0
		for minute := range 24 * 60 {
			all, st := spools(minute), httpapi.Status{Name: "truck-17", Version: "0.13.0"}
			st.SetCondition(all[0].Condition())
			current = ReportOf(st, all)
			if w := pollOf(r); w.Report != nil {
				body, err := json.Marshal(w.Report)
				if err != nil {
					t.Fatal(err)
				}
				d.bytes, d.last = d.bytes+len(body)+100, *w.Report
			}
			if outdated++; d.last.Files == current.Files && d.last.Status == current.Status {
				outdated = 0
			}
			d.longest = max(d.longest, outdated)
			time.Sleep(time.Minute)
		}
	})
	t.Logf("%d bytes of reports; outdated for at most %d minutes", d.bytes, d.longest)
	return d
}

// outboxOf returns an outbox. Unless it is ok, it has a long reason that changes with the age.
func outboxOf(status string, files, ageInMinutes int) httpapi.Spool {
	age := time.Duration(ageInMinutes) * time.Minute
	out := httpapi.Spool{
		Name: "out", Kind: httpapi.KindOutbox, Queued: files, OldestS: age.Seconds(), Status: status,
		Targets: []httpapi.Target{{Cluster: "tracking", Queued: files}},
	}
	if status != httpapi.StatusOK {
		out.Reason, out.Remedy = fmt.Sprintf("unreachable for %v%s", age, strings.Repeat(".", 200)), strings.Repeat(".", 200)
	}
	return out
}

// A site that cannot deliver may use 10 MB a day. Its polls, its tunnels and its queues need most of that.
func TestDailyBytesOfReports(t *testing.T) {
	const ok, waiting, stuck = httpapi.StatusOK, httpapi.StatusWaiting, httpapi.StatusStuck
	for name, c := range map[string]struct {
		outbox            func(minute int) httpapi.Spool
		outboxes, longest int
	}{
		"idle":                        {func(int) httpapi.Spool { return outboxOf(ok, 0, 0) }, 1, 0},
		"stuck":                       {func(m int) httpapi.Spool { return outboxOf(stuck, 9, m) }, 1, 0},
		"stuck with a growing queue":  {func(m int) httpapi.Spool { return outboxOf(stuck, m+1, m) }, 1, 1},
		"waiting with growing queues": {func(m int) httpapi.Spool { return outboxOf(waiting, m+1, m) }, 16, 15},
		"flapping":                    {func(m int) httpapi.Spool { return outboxOf([]string{ok, stuck}[m%2], m+1, m) }, 1, 1},
		"a reading a minute":          {func(m int) httpapi.Spool { return outboxOf(ok, m%2, 0) }, 1, 0},
	} {
		t.Run(name, func(t *testing.T) {
			d := simulateDay(t, func(m int) []httpapi.Spool { return slices.Repeat([]httpapi.Spool{c.outbox(m)}, c.outboxes) })
			if d.bytes > 1_700_000 || d.longest > c.longest {
				t.Errorf("want at most 1.7 MB and %d minutes", c.longest)
			}
			if name == "stuck" && !strings.Contains(d.last.Reason, "for 23h") {
				t.Errorf("the last reason is %q", d.last.Reason)
			}
		})
	}
}

func TestPollsAreShortWhileANewConnectionSettles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReporter(time.Minute, sampled(func() httpapi.SiteReport {
			return httpapi.SiteReport{SiteState: httpapi.SiteState{Status: httpapi.StatusWaiting}}
		}))
		r.Connected()
		var waits []time.Duration
		for range 7 {
			w := pollOf(r)
			waits = append(waits, w.Wait)
			time.Sleep(w.Wait)
		}
		if got := fmt.Sprint(waits); got != "[1s 1s 2s 4s 8s 16s 1m0s]" {
			t.Errorf("the polls wait for %s", got)
		}
	})
}

func TestReportSumsAllSpoolsAndKeepsTheWorst(t *testing.T) {
	spools := []httpapi.Spool{{Name: "in", Kind: httpapi.KindInbox, Queued: 100, OldestS: 900, Each: &httpapi.EachCounts{Dead: 1}}}
	for i := range 20 {
		spools = append(spools, httpapi.Spool{
			Name: fmt.Sprint("out", i), Kind: httpapi.KindOutbox, Queued: 2, InFlight: 1, Dead: 1, OldestS: float64(i),
			Targets: []httpapi.Target{{Cluster: "c", Queued: 1, InFlight: 1}}, Pools: []httpapi.Queue{{Cluster: "c", Files: 1}},
		})
	}
	spools[20].Status = httpapi.StatusStuck
	r := ReportOf(httpapi.Status{}, spools)
	if r.Files != 60 || r.OldestS != 19 || r.Dead != 21 || fmt.Sprint(r.Sends) != "[{c 60}]" || len(r.Spools) != 16 || r.Spools[0].Name != "out19" {
		t.Errorf("got %+v", r)
	}
}

func TestOnlyStuckAndRecoveredEndAPollEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := httpapi.SiteState{Status: httpapi.StatusOK, Reason: strings.Repeat(".", 400)}
		r := NewReporter(time.Minute, sampled(func() httpapi.SiteReport { return httpapi.SiteReport{SiteState: state} }))
		endsEarly := func(status string) bool {
			end := time.Now().Add(pollOf(r).Wait)
			state.Status = status
			state.Files++
			urgent := r.AwaitUrgent(t.Context(), end)
			if urgent && pollOf(r).Report == nil {
				t.Error("a poll was ended for a report that was not sent")
			}
			return urgent
		}
		if endsEarly(httpapi.StatusOK) || endsEarly(httpapi.StatusWaiting) || !endsEarly(httpapi.StatusStuck) || !endsEarly(httpapi.StatusOK) {
			t.Fatalf("wrong result for the status %s", state.Status)
		}
		early := 0
		for i, end := 0, time.Now().Add(24*time.Hour); time.Now().Before(end); i++ {
			if endsEarly([]string{httpapi.StatusStuck, httpapi.StatusOK}[i%2]) {
				early++
			}
		}
		if early > 16 {
			t.Errorf("a flapping site ended %d polls in a day", early)
		}
	})
}

// reconnected is a Source whose last sample is from an outage that has ended.
type reconnected struct{ refreshes int }

func (s *reconnected) Sampled() (httpapi.SiteReport, <-chan struct{}) {
	if s.refreshes == 0 {
		return httpapi.SiteReport{SiteState: httpapi.SiteState{Status: httpapi.StatusWaiting}}, nil
	}
	return httpapi.SiteReport{SiteState: httpapi.SiteState{Status: httpapi.StatusOK}}, nil
}

func (s *reconnected) Refresh() { s.refreshes++ }

func TestNewConnectionTakesExtraSamplesOnlyUntilTheSiteIsOK(t *testing.T) {
	source := &reconnected{}
	r := NewReporter(time.Minute, source)
	r.Connected()
	if first := pollOf(r).Report; first.Status != httpapi.StatusOK {
		t.Errorf("the first report has the status %s", first.Status)
	}
	if pollOf(r); source.refreshes != 1 {
		t.Errorf("two polls took %d samples, want 1", source.refreshes)
	}
}

func TestNewInboxEndsAPollWithoutDelayingAnAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var report httpapi.SiteReport
		r := NewReporter(time.Minute, sampled(func() httpapi.SiteReport { return report }))
		endsEarly := func() bool {
			defer pollOf(r)
			return r.AwaitUrgent(t.Context(), time.Now().Add(time.Minute))
		}
		pollOf(r)
		for i := range earlyBurst + 1 {
			report.Spools = []httpapi.SiteSpool{{Name: fmt.Sprint("in", i), Kind: httpapi.KindInbox}}
			if got := endsEarly(); got != (i < earlyBurst) {
				t.Errorf("change %d ended the poll: %v", i+1, got)
			}
		}
		if report.Status = httpapi.StatusStuck; !endsEarly() {
			t.Error("the changes have delayed an alarm")
		}
	})
}

func TestOnlyAWorkerThatIsBehindCausesReports(t *testing.T) {
	simulate := func(state httpapi.WorkState) day {
		return simulateDay(t, func(minute int) []httpapi.Spool {
			return []httpapi.Spool{{Name: "in", Kind: httpapi.KindInbox, Work: &httpapi.Work{State: state, Files: minute, OldestS: 20}}}
		})
	}
	if d := simulate(httpapi.WorkOK); d.bytes > 500 {
		t.Errorf("a worker that keeps up has cost %d bytes", d.bytes)
	}
	if w := simulate(httpapi.WorkBehind).last.Spools[0].Work; w.Files != 24*60-1 {
		t.Errorf("the last report has %+v", w)
	}
}

func outboxWithJobs(unfinished int) []httpapi.Spool {
	out := outboxOf(httpapi.StatusOK, 0, 0)
	out.Stages = []httpapi.Stage{{Cluster: "work", Unfinished: unfinished}}
	return []httpapi.Spool{out}
}

func TestTrickleOfJobsCostsASiteNoByte(t *testing.T) {
	idle := simulateDay(t, func(int) []httpapi.Spool { return outboxWithJobs(0) })
	busy := simulateDay(t, func(minute int) []httpapi.Spool { return outboxWithJobs(minute % minJobChange) })
	if busy.bytes != idle.bytes || idle.bytes > 1000 {
		t.Errorf("%d bytes with jobs, and %d without", busy.bytes, idle.bytes)
	}
}

func TestLargeChangesOfJobsAreReported(t *testing.T) {
	for _, tc := range []struct{ first, then, want int }{{0, 10, 10}, {1, 0, 0}, {1000, 901, 1000}, {1000, 900, 900}} {
		d := simulateDay(t, func(minute int) []httpapi.Spool {
			if minute == 0 {
				return outboxWithJobs(tc.first)
			}
			return outboxWithJobs(tc.then)
		})
		if got := d.last.Jobs.List()[0].Unfinished; got != tc.want {
			t.Errorf("%+v: reported %d", tc, got)
		}
	}
}

func TestOtherClusterAndEndOfCountingAreNews(t *testing.T) {
	reported := httpapi.Stage{Cluster: "a", AtLeast: true}
	for _, next := range []httpapi.Stage{{Cluster: "a"}, {Cluster: "b", AtLeast: true}} {
		if similarStage(reported, next) {
			t.Errorf("%+v is no news", next)
		}
	}
}

func TestReportSumsUpTheJobsOfAllOutboxes(t *testing.T) {
	report := ReportOf(httpapi.Status{}, slices.Concat(outboxWithJobs(3), outboxWithJobs(4)))
	if want := []httpapi.Stage{{Cluster: "work", Unfinished: 7}}; !slices.Equal(report.Jobs.List(), want) {
		t.Errorf("got %+v", report.Jobs.List())
	}
}

func TestPauseAndResumptionOfFewJobsAreNews(t *testing.T) {
	free := httpapi.Stage{Cluster: "a", Unfinished: 2}
	held := httpapi.Stage{Cluster: "a", Unfinished: 2, Held: 2}
	if similarStage(free, held) || similarStage(held, free) {
		t.Error("an autoscaler would not learn of the change")
	}
}
