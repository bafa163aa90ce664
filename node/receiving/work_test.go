package receiving

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

const checkInterval = 5 * time.Second

// observe returns the status that follows last, and the severity of its worst issue or "".
func observe(last, next EachStatus, unread inbox.Unread) (EachStatus, spool.Severity) {
	s := next.following(last, unread).withWork(unread)
	if worst := health.Worst(s.issues(health.Subject{}, "in")); !worst.OK() {
		return s, worst.Severity()
	}
	return s, ""
}

func running(finished int64) EachStatus {
	return EachStatus{Serving: each.Serving{IsRunning: true, IsExpected: true, Tally: each.Tally{Finished: finished}}}
}

func TestWorkerIsRatedByItsProgress(t *testing.T) {
	const notice, warning, critical = spool.SeverityNotice, spool.SeverityWarning, spool.SeverityCritical
	ended := each.Serving{IsExpected: true, Tally: each.Tally{HasEnded: true}}
	minutes := []int{1, 16, 31, 61, 600}
	for name, c := range map[string]struct {
		status   EachStatus
		perCheck int64 // finished files
		state    httpapi.WorkState
		files    int
		want     [5]spool.Severity // after each of the minutes
	}{
		"stopped":           {status: EachStatus{Serving: each.Serving{IsExpected: true}}, state: httpapi.WorkStopped, files: 125, want: [5]spool.Severity{notice, warning, critical, critical, critical}},
		"between two runs":  {status: EachStatus{Serving: ended}, state: httpapi.WorkStopped, files: 125},
		"ended in a pool":   {status: EachStatus{Serving: ended, isWorker: true}, state: httpapi.WorkStopped, files: 125, want: [5]spool.Severity{notice, warning, critical, critical, critical}},
		"slow":              {status: running(0), perCheck: 10, state: httpapi.WorkBehind, files: 125},
		"slow in a pool":    {status: EachStatus{Serving: running(0).Serving, isWorker: true}, perCheck: 10, state: httpapi.WorkBehind, files: 125, want: [5]spool.Severity{"", notice, notice, warning, warning}},
		"slow consumer":     {status: EachStatus{isWorker: true}, perCheck: 10, state: httpapi.WorkBehind, files: 125, want: [5]spool.Severity{"", notice, notice, warning, warning}},
		"no consumer":       {status: EachStatus{isWorker: true}, state: httpapi.WorkStopped, files: 125, want: [5]spool.Severity{"", warning, warning, warning, warning}},
		"given up long ago": {},
	} {
		synctest.Test(t, func(t *testing.T) {
			unread := inbox.Unread{Files: 125, Oldest: time.Now()}
			var s EachStatus
			var got [5]spool.Severity
			for i, minute := range minutes {
				for time.Since(unread.Oldest) < time.Duration(minute)*time.Minute {
					c.status.Serving.Finished += c.perCheck
					unread.Removed += c.perCheck
					s, got[i] = observe(s, c.status, unread)
					time.Sleep(checkInterval)
				}
			}
			if w := s.Work; got != c.want || w.State != c.state || w.Files != c.files || w.FilesPerS != float64(c.perCheck)/checkInterval.Seconds() {
				t.Errorf("%s: got %q and %+v", name, got, w)
			}
			isQuiet := c.want == [5]spool.Severity{}
			if backlog, _ := s.Backlog(); s.Work.IsUrgent == isQuiet || (isQuiet && backlog > 0) {
				t.Errorf("%s: got %+v and a backlog of %d files", name, s.Work, backlog)
			}
		})
	}
}

func TestLimitedWorkerIsBehindOnlyWithAFreeSlot(t *testing.T) {
	for _, c := range []struct {
		isLimited       bool
		running, unread int
		want            httpapi.WorkState
	}{{true, 1, 9, httpapi.WorkOK}, {true, 0, 1, httpapi.WorkBehind}, {false, 1, 1, httpapi.WorkOK}, {false, 1, 9, httpapi.WorkBehind}} {
		s := running(0)
		s.isWorker = true
		s.isLimited = c.isLimited
		s.Taken = c.running
		s.Activity = connector.Activity{Started: time.Now().Add(-time.Hour), Tasks: c.running}
		if s, _ = observe(EachStatus{}, s, inbox.Unread{Files: c.unread, Oldest: time.Now().Add(-time.Minute)}); s.Work.State != c.want {
			t.Errorf("%+v: got %s", c, s.Work.State)
		}
	}
}

func TestFailedFileIsAgedFromItsArrival(t *testing.T) {
	s := running(0)
	s.Taken = 2
	s.Retries = each.RetryStatus{Files: 1, Since: time.Now().Unix()}
	s.Serving.Arrived = time.Now().Add(-time.Hour)
	s, _ = observe(EachStatus{}, s, inbox.Unread{Files: 3, Oldest: time.Now().Add(-time.Minute)})
	if w := s.Work; w.State != httpapi.WorkFailing || w.Files != 5 || !w.Oldest.Equal(s.Serving.Arrived) {
		t.Errorf("got %+v", w)
	}
}

// The worker finishes a file each second. It gets 600 files every half hour, and is restarted every third hour.
func TestBurstsAndArchivesRaiseNoAlarmInADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		var worker, archive EachStatus
		var unread inbox.Unread
		var finished int64
		for elapsed := time.Duration(0); elapsed < 24*time.Hour; elapsed = time.Since(start) {
			if elapsed%(30*time.Minute) == 0 {
				unread = inbox.Unread{Files: 600, Oldest: time.Now()}
			}
			isRestarting := elapsed%(3*time.Hour) < time.Minute
			if !isRestarting && unread.Files > 0 {
				unread.Files -= 5
				finished += 5
			}
			if unread.Files == 0 {
				unread = inbox.Unread{}
			}
			next := running(finished)
			next.isWorker = true
			next.Serving.IsRunning = !isRestarting
			var severity spool.Severity
			worker, severity = observe(worker, next, unread)
			isQuiet := severity == "" || (isRestarting && !severity.IsAlarm())
			if !isQuiet || connector.IsOverdue(worker.Work.Oldest) || worker.Work.Files != unread.Files {
				t.Fatalf("after %s, the worker has %+v and the severity %q", elapsed, worker.Work, severity)
			}
			kept := inbox.Unread{Files: 1_000_000 + int(finished), Oldest: start.AddDate(-1, 0, 0)}
			archive, severity = observe(archive, EachStatus{}, kept)
			if severity != "" || archive.Work != (Work{}) || new(role).lacksReader(kept, time.Now()) {
				t.Fatalf("after %s, the archive has %+v and the severity %q", elapsed, archive.Work, severity)
			}
			time.Sleep(checkInterval)
		}
	})
}

func TestFailingWorkerReportsItselfWhileItRetriesOrIsPaused(t *testing.T) {
	for streak, want := range map[each.Streak]int{
		{Files: 3}:                           0,
		{Files: 3, Reason: "exit status 75"}: 1,
		{Files: 3, TrialAt: time.Now().Add(4 * time.Minute)}: 1,
	} {
		s := running(0)
		s.isWorker = true
		s.Serving.Streak = streak
		if got := s.avoidedIssues(health.Subject{}); len(got) != want {
			t.Errorf("%+v: got %+v", streak, got)
		}
	}
}

func issuesAtWork(s EachStatus) []health.Issue {
	s.isWorker = true
	s = s.following(EachStatus{}, inbox.Unread{}).withWork(inbox.Unread{})
	var subject health.Subject
	return issuesOfWork(subject, slices.Concat(s.issues(subject, "in"), s.trackingIssues(subject, "in")), "127.0.0.1:1", "data")
}

// The node opens a moment before the runner does.
func TestResumedDirectoryOfWorkIsNoProblem(t *testing.T) {
	for _, counts := range []each.Counts{{Waiting: 1}, {Taken: 1}, {Outputs: 1}} {
		if got := issuesAtWork(EachStatus{Counts: counts, Serving: each.Serving{IsExpected: true}}); len(got) > 0 {
			t.Errorf("with %+v, the issues are %+v", counts, got)
		}
	}
}

func TestIssuesOfWorkNameItsCommands(t *testing.T) {
	s := running(0)
	s.Dead = 1
	s.Retries = each.RetryStatus{Files: 1, IsCommand: true, Oldest: "a.mov", Reason: "exit code 1"}
	var texts string
	for _, issue := range issuesAtWork(s) {
		texts += issue.Reason + ": " + issue.Remedy + "\n"
	}
	for _, want := range []string{"`bucket-relay work` will retry", "dead ls", "dead retry ID", "dead rm --all --yes --addr 127.0.0.1:1", "DATA_DIR set to data"} {
		if !strings.Contains(texts, want) || strings.Contains(texts, "each`") {
			t.Errorf("want %q and no mention of each in:\n%s", want, texts)
		}
	}
}
