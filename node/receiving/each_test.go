package receiving

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
	"github.com/bucket-relay/bucket-relay/spool/remote"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

func TestFilesThatWaitForEachAreBacklogAndBecomeStuck(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	old, down := now.Add(-sidecar.StuckAfter), sidecar.Blocker{Condition: spool.Waiting("down", ""), Cause: remote.Unreachable}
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
		s := c.each.withBacklog(c.unread)
		worst := health.Worst(s.issues(health.Subject{}, "in"))
		if s.Backlog != c.files || !s.BacklogSince.Equal(c.since) || worst.Status != c.want || worst.Files != c.files {
			t.Errorf("%s: got %d files since %s, and %+v", name, s.Backlog, s.BacklogSince, worst)
		}
	}
}
