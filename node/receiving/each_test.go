package receiving

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

func TestFilesThatWaitForEachAreBacklogAndBecomeStuck(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	old, down := now.Add(-connector.StuckAfter), connector.Blocker{Condition: spool.Waiting("", "down", ""), Cause: remote.Unreachable}
	blocked := func(since time.Time, taken int) EachStatus {
		return EachStatus{Counts: each.Counts{Blocker: down, Taken: taken}, blockedSince: since}
	}
	retrying := func(since time.Time) EachStatus {
		return EachStatus{Counts: each.Counts{Taken: 3, Retries: each.RetryStatus{Files: 2, Since: since.Unix()}}}
	}
	oldFiles := inbox.Unread{Files: 5, Oldest: old}
	for name, c := range map[string]struct {
		each   EachStatus
		unread inbox.Unread
		files  int
		since  time.Time
		want   spool.Status
	}{
		"working":                  {EachStatus{Counts: each.Counts{Taken: 1}}, oldFiles, 0, time.Time{}, spool.StatusOK},
		"down without files":       {blocked(old, 0), inbox.Unread{Files: -1}, 0, time.Time{}, spool.StatusWaiting},
		"briefly down":             {blocked(now, 1), oldFiles, 6, old, spool.StatusWaiting},
		"down with a new file":     {blocked(old, 0), inbox.Unread{Files: 1, Oldest: now}, 1, now, spool.StatusWaiting},
		"down with unread files":   {blocked(old, 0), oldFiles, 5, old, spool.StatusStuck},
		"down with a taken file":   {blocked(old, 1), inbox.Unread{}, 1, old, spool.StatusStuck},
		"rejected a moment ago":    {retrying(now), oldFiles, 2, now, spool.StatusWaiting},
		"rejected for a long time": {retrying(old), inbox.Unread{}, 2, old, spool.StatusStuck},
	} {
		c.each.Serving.IsRunning = true
		s := c.each.withWork(c.unread)
		files, since := s.Backlog()
		worst := health.Worst(s.issues(health.Subject{}, "in"))
		if files != c.files || !since.Equal(c.since) || worst.Status != c.want || worst.Files != c.files {
			t.Errorf("%s: got %d files since %s, and %+v", name, files, since, worst)
		}
	}
}

func TestUnfinishedFilesOfEachAge(t *testing.T) {
	const period = connector.StuckAfter
	ok, waiting, stuck := spool.StatusOK, spool.StatusWaiting, spool.StatusStuck
	silent, healthy := [3]spool.Status{ok, waiting, stuck}, [3]spool.Status{ok, ok, ok}
	start := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC) // the clock of synctest
	left := inbox.Unread{Files: 2, Oldest: start.Add(-time.Hour)}
	busy := connector.Activity{Started: start, Tasks: 1, Since: start.Add(time.Hour)}
	failing := each.Counts{Retries: each.RetryStatus{Files: 1, Since: start.Unix(), IsCommand: true, Remedy: "how"}}
	busyAgain := busy
	busyAgain.CaughtUp = start
	for name, c := range map[string]struct {
		status EachStatus
		unread inbox.Unread
		want   [3]spool.Status // at once, and after one and two periods
	}{
		"an attempt hangs":           {EachStatus{Activity: connector.Activity{Started: start, Tasks: 1, Since: start}}, inbox.Unread{}, silent},
		"a command keeps failing":    {EachStatus{Counts: failing}, inbox.Unread{}, [3]spool.Status{waiting, waiting, stuck}},
		"an idle runner leaves some": {EachStatus{Activity: connector.Activity{Started: start}}, left, silent},
		"a busy runner skips some":   {EachStatus{Activity: busyAgain}, left, silent},
		"a long backlog":             {EachStatus{Activity: busy}, left, healthy},
		"an empty inbox":             {EachStatus{Activity: connector.Activity{Started: start}}, inbox.Unread{}, healthy},
		"another consumer":           {EachStatus{}, left, healthy},
		"a stopped runner's outputs": {EachStatus{Counts: each.Counts{Outputs: 2}}, inbox.Unread{}, [3]spool.Status{waiting, waiting, stuck}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s EachStatus
			for i, want := range c.want {
				c.status.Serving.IsRunning = !c.status.Activity.Started.IsZero()
				s = c.status.following(s, c.unread)
				got := s.withWork(c.unread)
				_, since := got.Backlog()
				worst := health.Worst(append(got.issues(health.Subject{}, "in"), got.trackingIssues(health.Subject{}, "in")...))
				if worst.Status != want || worst.OK() != since.IsZero() || worst.OK() != (worst.Remedy == "") {
					t.Errorf("%s, after %d periods: got %+v and a backlog since %s, want %s", name, i, worst, since, want)
				}
				<-time.After(period)
			}
		})
	}
}

func TestEachThatTakesTheOldestFilesIsHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s EachStatus
		idle := EachStatus{Activity: connector.Activity{Started: time.Now()}} // a report can be a minute old
		for range 3 {
			s = idle.following(s, inbox.Unread{Files: 1, Oldest: time.Now()})
			if issues := s.issues(health.Subject{}, "in"); len(issues) > 0 {
				t.Errorf("got %+v", issues)
			}
			<-time.After(connector.StuckAfter)
		}
	})
}

func TestChainThatWaitsIsNeverSilent(t *testing.T) {
	now := time.Now()
	ago := func(periods float64) int64 {
		return now.Add(-time.Duration(periods * float64(connector.StuckAfter))).Unix()
	}
	waiting := func(since, heldAt int64, reason string) each.ChainStatus {
		return each.ChainStatus{Waiting: each.WaitingOutputs{Files: 3, Since: since, HeldAt: heldAt, Reason: reason, Remedy: reason}}
	}
	for name, c := range map[string]struct {
		chain  each.ChainStatus
		want   spool.Status
		reason string
	}{
		"a new output":       {waiting(ago(0), ago(9), ""), spool.StatusOK, ""},
		"a slow consumer":    {waiting(ago(9), ago(0), ""), spool.StatusWaiting, "next inbox"},
		"no node":            {waiting(ago(1.1), ago(9), "no node"), spool.StatusWaiting, "no node"},
		"no node for long":   {waiting(ago(9), ago(9), "no node"), spool.StatusStuck, "no node"},
		"a frozen runner":    {waiting(ago(9), ago(2), ""), spool.StatusStuck, "stopped checking"},
		"a foreign leftover": {each.ChainStatus{Abandoned: each.AbandonedOutputs{Files: 3, Dir: "dir"}}, spool.StatusStuck, "dir has outputs"},
	} {
		worst := health.Worst(EachStatus{Counts: each.Counts{Chain: c.chain}}.issues(health.Subject{}, "in"))
		if worst.Status != c.want || !strings.Contains(worst.Reason, c.reason) || !worst.OK() && (worst.Files != 3 || worst.Remedy == "") {
			t.Errorf("%s: got %+v", name, worst)
		}
	}
}
