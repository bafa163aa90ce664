package sending

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// A lasting worker keeps a rejected result as a dead letter, which its operator can retry. An inbox with the option
// results rejects a whole run instead, so that job fails at its sender, like a job of the command work.

const (
	// rejectedPause is the interval at which the number of dead letters is checked.
	rejectedPause = 5 * time.Second
	// rejectedRescan is the interval at which the dead letters are read although their number is the same.
	rejectedRescan = 10 * time.Minute
)

// LastingJobs is the inboxes with the option worker on any other node than that of the command work.
type LastingJobs interface {
	Jobs
	// HasWorker reports whether the node has such an inbox now.
	HasWorker() bool
}

// FailRejectedLoop fails the jobs whose runs an inbox has rejected, until ctx ends.
func (o *Outboxes) FailRejectedLoop(ctx context.Context, jobs LastingJobs) {
	rs := &Results{outboxes: o, jobs: jobs, log: o.node.Logger.With("component", "uploader"), kept: map[spool.TrackingID]bool{}}
	checked := map[*role]int{} // the number of dead letters at the last check
	rescan := time.Now().Add(rejectedRescan)
	for await.Sleep(ctx, max(rejectedPause, rs.pause)) {
		if time.Now().After(rescan) {
			clear(checked)
			rescan = time.Now().Add(rejectedRescan)
		}
		if !jobs.HasWorker() {
			continue
		}
		began := time.Now()
		for _, r := range o.dirs.roles() {
			dead := r.outbox.Stats().Dead
			if dead == checked[r] {
				continue
			}
			checked[r] = dead
			if err := rs.failRejected(ctx, r); err != nil && ctx.Err() == nil {
				rs.log.Warn("cannot fail the jobs of rejected results, so the results stay dead letters", "outbox", r.name, "err", err)
			}
		}
		rs.pause = resultsPauseFactor * time.Since(began)
	}
}

// failRejected fails the jobs of an outbox's rejected runs, and drops their results. It drops nothing of a job that no
// inbox of this node awaits, because no sender may have that job.
func (rs *Results) failRejected(ctx context.Context, r *role) error {
	all, err := r.scanResults(ctx, false)
	if err != nil {
		return err
	}
	rejected := slices.DeleteFunc(all, func(res outbox.Result) bool {
		return res.Dead == nil || (res.Dead.Code != link.CodeResultNameTaken && res.Dead.Code != link.CodeRunLost)
	})
	failed, failErr := rs.fail(rs.failuresOf(rejected))
	return errors.Join(failErr, rs.dropNeedless(ctx, r, failed))
}
