package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Version 0.12.0 gave a job to another worker as to a stand-in, and left it in the first worker's queue. This file finds
// the workers that have such jobs, which would otherwise run twice.

// findMoved asks the cluster's other collectors for files that the caller owns. For some time after the start, it waits
// for the silent ones, because they may have lost power together with the sender.
func (q *queue) findMoved(files []*file) {
	unasked := slices.DeleteFunc(slices.Clone(q.uploader.clusterView(q.cluster).listed), func(w *queue) bool { return w == q })
	var backoff retry.Backoff
	for {
		unasked = slices.DeleteFunc(unasked, func(w *queue) (hasResponded bool) {
			files, hasResponded = q.resumeMoved(w, files)
			return hasResponded
		})
		isLate := time.Since(q.env.started) >= fsm.DefaultFailoverAfter
		if len(unasked) == 0 || isLate || !await.Sleep(q.env.ctx, backoff.Next(retry.Poll)) {
			break
		}
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule.Requeue(files)
	await.Signal(q.wake)
}

// resumeMoved retains the files that a worker has, and returns the others.
func (q *queue) resumeMoved(w *queue, files []*file) (others []*file, hasResponded bool) {
	if len(files) == 0 {
		return nil, true
	}
	r := w.newRequest(schedule.Request[*file]{Files: files}, q.dir)
	r.results = r.lookUpReceipts()
	r.storeReceipts()
	var found []spool.ID
	for i, f := range files {
		if r.results[i].Err == nil {
			found = append(found, f.item.ID)
		} else {
			others = append(others, f)
		}
	}
	q.followUps.add(spool.WorkerRemove, found) // the move may not have ended
	now := time.Now()
	q.env.events.delivered(r, now)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.retainLocked(r, &triage{now: now})
	return others, !slices.ContainsFunc(r.results, isUnanswered)
}

// isUnanswered reports whether the query of a lookup has failed, although the collector may acknowledge processed files.
func isUnanswered(result spool.Result) bool {
	if result.Err == nil {
		return false
	}
	code := link.ErrorOf(result.Err).Code
	return code != link.CodeBehind && code != link.CodeNotAcknowledged
}
