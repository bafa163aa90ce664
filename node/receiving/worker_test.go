package receiving

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool"
)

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
