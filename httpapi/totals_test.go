package httpapi

import (
	"testing"
	"time"
)

func TestTotalsCountEachFileOnce(t *testing.T) {
	t.Parallel()
	outbox := Spool{Kind: KindOutbox, Queued: 3, InFlight: 1, OldestS: 9, Dead: 2, Retained: Retained{Files: 6, Failed: 1}}
	// The inbox of a site has its dead letters in both fields. Its queued files are partial uploads.
	inbox := Spool{Kind: KindInbox, Queued: 7, OldestS: 99, Dead: 5, Each: &EachCounts{Dead: 5}}
	inbox.Work = &Work{Files: 6, Running: 2, Slots: 2, State: WorkBehind}
	want := Totals{
		Files:    4,
		OldestS:  9,
		Dead:     7,
		Retained: outbox.Retained,
		Work:     Workload{Workers: 1, Files: 6, Running: 2, Waiting: 4, Delay: WorkBehind, Delayed: 1},
	}
	if got := TotalsOf(outbox, inbox); got != want {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}

func TestSilentSiteFinishesNoJobs(t *testing.T) {
	t.Parallel()
	now := time.Now()
	site := Site{Silent: true, Backlog: 40, Oldest: new(now.Add(-time.Minute))}
	site.Spools = []Spool{{Kind: KindInbox, Work: &Work{State: WorkOK, FilesPerS: 3}}}
	want := Totals{Files: 40, OldestS: 60, Work: Workload{Workers: 1, Partial: true}}
	if got := TotalsOfSite(site, now); got != want {
		t.Errorf("got %+v\nwant %+v", got, want)
	}
}
