package outbox

import (
	"context"
	"errors"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// claiming is the state that persists between batches of claims.
type claiming struct {
	mu sync.Mutex // held throughout Pick, Adopt and Reroute; guards all fields below
	// unfinished is a batch that failed partway. It must complete before another batch starts.
	unfinished *claimBatch
	// doneRecordsLeft reports that done/ holds records that must be recovered first.
	doneRecordsLeft bool
	v1Queues        []*Queue // directories of version 1
	countsLinks     bool     // the file system is known to count hard links
	needsCopies     bool     // the file system does not support markers; see copies.go
}

// Pick claims up to max ready files and makes them available in their queues. It does not wait for
// files to become ready. See [intake.Finder.Find] for the use of admit.
//
// more reports that another Pick would find work now. If it is false, wait for Wake. An error means
// that nothing was claimed or that the claims are not durable yet; a later Pick resumes them. A
// file that cannot be claimed causes no error. It is counted in Stats with its reason.
func (o *Outbox) Pick(ctx context.Context, max int, admit func(intake.File) intake.File) (more bool, err error) {
	if err := o.beginCall(); err != nil {
		return false, err
	}
	defer o.endCall()
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return false, err
	}
	defer func() { o.finder.ScheduleWake(o.writers.due(o.cfg.Grace)) }()
	if err := o.retryUnsyncedMoves(); err != nil {
		return false, err
	}
	if err := o.finishClaims(); err != nil {
		return false, err
	}
	if err := o.finishDoneRecords(ctx); err != nil {
		return false, err
	}
	o.releaseHeldFiles()
	if o.reserve.used.Load() {
		o.reserve.fill()
	}
	files, more, err := o.finder.Find(ctx, max, admit)
	return more, errors.Join(err, o.claim(files))
}

// ScanOnSchedule is Rescan at a scheduled time. See [intake.Finder.ScanOnSchedule].
func (o *Outbox) ScanOnSchedule() { o.finder.ScanOnSchedule() }

// IsUpToDate reports whether every unclaimed file has been checked since its last change.
func (o *Outbox) IsUpToDate() bool {
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	return o.finder.IsUpToDate()
}
