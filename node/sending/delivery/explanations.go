package delivery

import (
	"cmp"
	"context"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// maxExplanations limits the failures that a holder remembers. Each takes up to 2 KB.
const maxExplanations = 1000

// explanation says why and when a retained file has failed.
type explanation struct {
	spool.Failure
	at      time.Time // by the sender's clock
	hasText bool      // the holder has stated the cause
}

// explanations has the failures of a holder's files, so that they can be listed when the holder is gone. The queue's
// mutex guards it, and a restart forgets it.
type explanations map[*retainedFile]explanation

// explain asks why the files of a batch have failed. It returns the files that are still dead letters, or that were at
// the last response.
func (b *jobBatch) explain(ctx context.Context, at *jobsAt) (failed []*retainedFile, whys []explanation) {
	jobs := at.act(ctx, spool.JobExplain, b.idsOf(b.files))
	now := time.Now()
	h := b.holder
	b.queue.mu.Lock()
	defer b.queue.mu.Unlock()
	for i, f := range b.files {
		if f.state().State != spool.ProcessingFailed || !h.has(f) {
			continue
		}
		if jobs != nil && jobs[i].State != spool.ProcessingFailed { // an operator has acted at the inbox
			h.queryAt = now
			await.Signal(b.queue.wake)
			continue
		}
		why := h.explanations[f]
		if jobs != nil && jobs[i].Failure.Code != "" {
			why = explanation{Failure: jobs[i].Failure, at: now.Add(-jobs[i].Age), hasText: jobs[i].Failure.Cause != ""}
			h.remember(f, why)
		}
		why.Code = cmp.Or(why.Code, string(spool.ProcessingUnknown))
		why.Cause = cmp.Or(why.Cause, f.state().Reason)
		failed = append(failed, f)
		whys = append(whys, why)
	}
	return failed, whys
}

// remember keeps the failure of a file, if there is room.
func (h *holder) remember(f *retainedFile, why explanation) {
	if h.explanations == nil {
		h.explanations = explanations{}
	}
	if _, isKnown := h.explanations[f]; isKnown || len(h.explanations) < maxExplanations {
		h.explanations[f] = why
	}
}

// rememberFailures asks a worker why the files that a query has just found failed have failed, because the worker may vanish.
func rememberFailures(q *queue, qu *query, changes []stateChange) {
	if !qu.target.isWorker {
		return
	}
	isNew := map[*retainedFile]bool{}
	for _, c := range changes {
		if c.to.State == spool.ProcessingFailed {
			isNew[c.file] = true
		}
	}
	if len(isNew) == 0 {
		return
	}
	at := &jobsAt{collector: qu.holder.to, target: qu.target}
	fits := func(h *holder, f *retainedFile) bool { return len(h.explanations) < maxExplanations && isNew[f] }
	for _, b := range selectBatches(q, fits) {
		b.explain(q.env.ctx, at) // after a failure, the list asks again
	}
}
