package delivery

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
)

// A job may kill its machine before any query. Only a cache announces such a run.
func TestJobThatIsNeverSeenRunningFailsInTheEnd(t *testing.T) {
	h := &holder{holding: holding{files: []*retainedFile{{}, {}}}}
	oldest, behind := &movingFile{retained: h.files[0]}, &movingFile{retained: h.files[1]}
	m := &move{movePlan: movePlan{from: balance.Worker{State: balance.Lost, Limit: 2}}, presumed: h.presumedRunning()}
	for n := 1; n <= job.MaxRuns; n++ {
		for _, f := range []*movingFile{oldest, behind} {
			f.job = f.job.Assign()
			f.job = f.job.Return(m.lastRunOf(f, spool.Job{}, spool.Load{}))
		}
		if oldest.job.HasEnded() != (n == job.MaxRuns) || behind.job.HasEnded() {
			t.Fatalf("after %d lost workers, the jobs are %+v and %+v", n, oldest.job, behind.job)
		}
	}
}
