package delivery

import (
	"net/http"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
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

// failWithoutDetails lets a job fail at the worker a, which responds to queries, and fails the request for the details with err.
func (b *retainFixture) failWithoutDetails(err *link.Error) {
	b.deliver("bad")
	b.change("a", func(in *fakeInbox) {
		in.worker.offers = spool.JobExplain
		in.worker.rejects[spool.JobExplain] = err
	})
	b.consume("a", spool.ProcessingFailed)
	b.advance(2 * time.Second)
}

func (b *retainFixture) wantFailedJobs(want int) {
	b.t.Helper()
	if entries, _ := b.up.FailedFiles(func(outbox.DeadEntry) bool { return true }).Entries(); len(entries) != want {
		b.t.Errorf("the failed jobs are %v, want %d", entries, want)
	}
}

func TestJobRunsAgainIfItsWorkerVanishesBeforeItHasExplainedTheFailure(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.failWithoutDetails(&link.Error{Outcome: link.Refused, Code: link.CodeCut})
		b.change("a", func(in *fakeInbox) { in.down = true })
		b.drain()
		b.advance(time.Minute)
		b.wantFailedJobs(0)
		b.wantPublished("b", "bad?")
	})
}

func TestFailureIsRecordedOnceItsWorkerExplainsIt(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.failWithoutDetails(&link.Error{Outcome: link.Refused, Code: link.CodeCut})
		b.wantFailedJobs(0)
		b.reject("a", spool.JobExplain, nil)
		b.advance(time.Minute)
		b.wantFailedJobs(1)
	})
}

// An unreadable dead letter must not hide the outcomes of the worker's jobs.
func TestFailureIsRecordedIfItsWorkerCannotExplainIt(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.failWithoutDetails(&link.Error{Outcome: link.Refused, Status: http.StatusServiceUnavailable, Code: "unavailable"})
		b.wantFailedJobs(1)
	})
}
