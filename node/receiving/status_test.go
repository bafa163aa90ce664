package receiving

import (
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestUnreadInboxIsWaiting(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 5, 4, 10, 0, 0, 0, time.UTC)
	u := inbox.Unread{Files: 12, Oldest: now.Add(-2 * time.Hour), KeptUp: now.Add(-2 * time.Hour)}
	if !u.Behind(now) {
		t.Errorf("%+v is not behind", u)
	}
	got := readerIssue(health.Subject{Kind: health.KindInbox, Name: "c1"}, "/srv/in", u, now)
	if want := "inbox c1: 12 files are unread, the oldest since 2026-05-04 08:00 UTC"; got.ForNode().Reason != want || got.Status != spool.StatusWaiting {
		t.Errorf("%s: %s; want %s", got.Status, got.ForNode().Reason, want)
	}
	if !strings.Contains(got.Remedy, "/srv/in") || got.Oldest != 2*time.Hour {
		t.Errorf("%+v", got)
	}
}

func TestOnlyAStrandedOrInterruptedRunIsAnAlarm(t *testing.T) {
	t.Parallel()
	now := time.Now()
	waiting := inbox.IncompleteRuns{Results: 2, Input: spool.Input{Path: "a.mov"}, Since: now.Add(-runNoticeAge)}
	stranded := waiting
	stranded.Stranded = inbox.StrandedRun{Input: "a.mov", Cause: "it is idle", Files: "/in/held.*"}
	if got := new(role).runIssues(inbox.IncompleteRuns{Results: 2, Since: now}, now); len(got) > 0 {
		t.Errorf("a run that is arriving has the issues %+v", got)
	}
	for _, c := range []struct {
		runs   inbox.IncompleteRuns
		status spool.Status
		remedy string
	}{
		{waiting, spool.StatusWaiting, "nothing is needed"},
		{stranded, spool.StatusStuck, "/in/held.*"},
		{inbox.IncompleteRuns{Interrupted: "a.mov"}, spool.StatusStuck, "remove the cause"},
	} {
		got := new(role).runIssues(c.runs, now)
		if len(got) != 1 || got[0].Status != c.status || !strings.Contains(got[0].Reason, "a.mov") || !strings.Contains(got[0].Remedy, c.remedy) {
			t.Errorf("%+v has the issues %+v", c.runs, got)
		}
	}
}

func TestTreeInboxNeedsNoReader(t *testing.T) {
	now := time.Now()
	overdue := inbox.Unread{Files: 1, Oldest: now.Add(-inbox.ReaderTime), KeptUp: now.Add(-inbox.ReaderTime)}
	for _, isTree := range []bool{false, true} {
		var r role
		r.cfg.Tree = isTree
		if r.lacksReader(overdue, now) == isTree {
			t.Errorf("wrong result with tree: %t", isTree)
		}
	}
}

func TestRemedyOffersALowerReserveOnlyIfThatHelps(t *testing.T) {
	const lacksOnlyInodes = 5000
	for free, want := range map[int64]bool{0: false, 500: true, lacksOnlyInodes: false} {
		var r role
		got := r.fullRemedy(inbox.Stats{FreeBytes: free, ReserveBytes: 1000})
		if strings.Contains(got, "`reserve`") != want {
			t.Errorf("with %d free bytes: got %q", free, got)
		}
	}
}
