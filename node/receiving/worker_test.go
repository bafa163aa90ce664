package receiving

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

// The sender needs three seconds for a refill, and the consumer would finish 100 files in each.
func TestAutomaticLimitOutgrowsASlowRefill(t *testing.T) {
	const tick = 50 * time.Millisecond
	var l unfinishedLimit
	load := spool.Load{Slots: 1}
	now := time.Now()
	for n := range int(30 * time.Second / tick) {
		limit := l.observe(load, now.Add(time.Duration(n)*tick))
		finished := min(5, load.Unread)
		load.Finished += finished
		load.Unread -= finished
		if n%int(3*time.Second/tick) == 0 {
			load.Unread = max(load.Unread, limit)
		}
	}
	if load.Finished < 2400 {
		t.Errorf("the consumer has finished %d of 3000 files", load.Finished)
	}
}

func TestAutomaticLimitFollowsThePace(t *testing.T) {
	l := unfinishedLimit{setting: config.UnfinishedAuto}
	now := time.Now()
	for _, step := range []struct {
		what           string
		after          time.Duration
		finished, want int
	}{
		{"the first count", 0, 0, 4},
		{"a file that is counted twice", 50 * time.Millisecond, -1, 4},
		{"the correction", 50 * time.Millisecond, 0, 4},
		{"tiny jobs", 50 * time.Millisecond, 10, 2 + 128},
		{"a long job", time.Minute, 10, 4},
	} {
		now = now.Add(step.after)
		if got := l.observe(spool.Load{Slots: 2, Running: 2, Finished: step.finished}, now); got != step.want {
			t.Errorf("after %s, the limit is %d, want %d", step.what, got, step.want)
		}
	}
}

func TestWaitingResultsDoNotRaiseTheLimit(t *testing.T) {
	t.Parallel()
	limitAfterIdleSlots := func(held int) (limit int) {
		var l unfinishedLimit
		now := time.Now()
		for step := range 8 {
			load := spool.Load{Slots: 1, Finished: step, Receiving: held}
			if isFull := step%2 == 0; isFull {
				load.Running = 1
				load.Unread = max(1, limit)
			}
			limit = l.observe(load, now.Add(time.Duration(step)*time.Second/2))
		}
		return limit
	}
	if free, held := limitAfterIdleSlots(0), limitAfterIdleSlots(2); held != 3 || free <= held {
		t.Errorf("the limit is %d with waiting results, and %d without", held, free)
	}
}
