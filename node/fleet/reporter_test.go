package fleet

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func pollOf(r *Reporter) httpapi.Watch {
	w := httpapi.Watch{Wait: httpapi.MaxWait}
	r.Attach(&w)
	return w
}

func TestReportIsSentOnlyAfterAChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := httpapi.SiteState{Status: httpapi.StatusOK}
		r := NewReporter(time.Minute, func() httpapi.SiteReport { return httpapi.SiteReport{SiteState: state} })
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

// The polls of an idle site take about 0.7 of the budget of 1 MB a day.
func TestStuckSiteReportsWithinTheIdleBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		r := NewReporter(time.Minute, func() httpapi.SiteReport {
			age := time.Since(began)
			out := httpapi.Spool{
				Name: "out", Kind: httpapi.KindOutbox, Queued: 9, OldestS: age.Seconds(), Status: httpapi.StatusStuck,
				Reason: fmt.Sprintf("unreachable for %v%s", age, strings.Repeat(".", 200)), Remedy: strings.Repeat(".", 200),
			}
			st := httpapi.Status{Name: "truck-17"}
			st.SetCondition(out.Condition())
			return ReportOf(st, []httpapi.Spool{out})
		})
		bytes, last := 0, ""
		for range 24 * 60 {
			if w := pollOf(r); w.Report != nil {
				body, err := json.Marshal(w.Report)
				if err != nil {
					t.Fatal(err)
				}
				bytes, last = bytes+len(body), w.Report.Reason
			}
			time.Sleep(time.Minute)
		}
		if bytes > 200_000 || !strings.Contains(last, "for 23h") {
			t.Errorf("%d bytes of reports a day; the last reason is %q", bytes, last)
		}
	})
}

func TestPollsAreShortWhileANewConnectionSettles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewReporter(time.Minute, func() httpapi.SiteReport {
			return httpapi.SiteReport{SiteState: httpapi.SiteState{Status: httpapi.StatusWaiting}}
		})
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
		state := httpapi.SiteState{Status: httpapi.StatusOK}
		r := NewReporter(time.Minute, func() httpapi.SiteReport { return httpapi.SiteReport{SiteState: state} })
		endsEarly := func(status string) bool {
			end := time.Now().Add(pollOf(r).Wait)
			state.Status = status
			state.Files++
			return r.AwaitUrgent(t.Context(), end)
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
