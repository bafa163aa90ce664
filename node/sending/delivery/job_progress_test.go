package delivery

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
)

// A job may kill its machine before any query. Only a cache announces such a run.
func TestJobThatIsNeverSeenRunningFailsInTheEnd(t *testing.T) {
	oldest := &leavingJob{jobChange: jobChange{file: &retainedFile{}}}
	behind := &leavingJob{jobChange: jobChange{file: &retainedFile{}}}
	r := &recall{recallPlan: departedPlan(balance.Worker{}), oldest: oldest.file}
	for n := 1; n <= job.MaxRuns; n++ {
		for _, j := range []*leavingJob{oldest, behind} {
			j.from = j.from.Assign()
			j.from = r.afterReturn(j)
		}
		if oldest.from.HasEnded() != (n == job.MaxRuns) || behind.from.HasEnded() {
			t.Fatalf("after %d lost workers, the jobs are %+v and %+v", n, oldest.from, behind.from)
		}
	}
}
