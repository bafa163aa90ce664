package outbox

import (
	"context"
	"errors"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/loan"
)

// Pick claims up to max ready files and makes them available in their queues. It does not wait for
// files to become ready. See [intake.Finder.Find] for the use of admit.
//
// more reports that another Pick would find work now. If it is false, wait for Wake. An error means
// that nothing was claimed or that the claims are not durable yet; a later Pick resumes them. A
// file that cannot be claimed causes no error. It is counted in Stats with its reason.
func (o *Outbox) Pick(ctx context.Context, max int, admit func(intake.File) intake.File) (more bool, err error) {
	if err := o.calls.enter(); err != nil {
		return false, err
	}
	defer o.calls.leave()
	o.claims.mu.Lock()
	defer o.claims.mu.Unlock()
	if err := ctx.Err(); err != nil {
		return false, err
	}
	defer func() { o.finder.ScheduleWake(o.writers.due()) }()
	if err := o.mover.retryUnsynced(); err != nil {
		return false, err
	}
	if err := o.claims.finishClaims(); err != nil {
		return false, err
	}
	if err := o.claims.done.recoverLeftOver(ctx); err != nil {
		return false, err
	}
	o.writers.releaseDone()
	if o.reserve.used.Load() {
		o.reserve.fill()
	}
	files, more, err := o.finder.Find(ctx, max, admit)
	return more, errors.Join(err, o.claims.claim(files))
}

// ScanOnSchedule is Rescan at a scheduled time. See [intake.Finder.ScanOnSchedule].
func (o *Outbox) ScanOnSchedule() { o.finder.ScanOnSchedule() }

// IsUpToDate reports whether every unclaimed file has been checked since its last change.
func (o *Outbox) IsUpToDate() bool {
	o.claims.mu.Lock()
	defer o.claims.mu.Unlock()
	return o.finder.IsUpToDate()
}

// ContinueScan resumes a pass that has paused in a large tree, and then reports the same as IsUpToDate.
func (o *Outbox) ContinueScan() (upToDate bool) {
	o.claims.mu.Lock()
	defer o.claims.mu.Unlock()
	if o.finder.PassPaused() {
		o.finder.Rescan()
	}
	return o.finder.IsUpToDate()
}

// Reroute routes items of q that the caller owns as if they were new files. It returns the number
// of rerouted files and the items that the caller still owns. Those include items without a
// recipient, and shared items, because the rules do not show which collectors lack them. A file whose
// claim fails returns to q. An ordered outbox reroutes no file after a file that stays.
func (o *Outbox) Reroute(ctx context.Context, q *Queue, items []Item, admit func(intake.File) intake.File) (int, []Item, error) {
	if err := o.calls.enter(); err != nil {
		return 0, items, err
	}
	defer o.calls.leave()
	return o.mover.reroute(ctx, q, items, admit)
}

// MayBeCopy reports whether other collectors may have the file of an item that is not shared. That applies
// to a resent file, and to every file on a file system without queue links, where a copy leaves no record.
func (o *Outbox) MayBeCopy(it Item) bool {
	if o.links.unsupported {
		return true
	}
	if o.calls.enter() != nil {
		return true
	}
	defer o.calls.leave()
	_, resent := o.resent.originalOf(it.Name, it.stat)
	return resent
}

// Staged is a complete and durable file that no process writes to.
type Staged struct {
	Entry string // its name in the directory that holds it
	Name  string // the name under which it is sent
	To    []intake.Recipient
	// Digest, if not nil, covers the bytes that were written to the file. The outbox seals the file with it.
	Digest *spool.Digest
	// Loan is set if Entry is the link of a loan. Such a file stays where it is unless it has exactly one recipient.
	Loan *loan.Loan
}

// Enqueue durably moves files into their queues. The directory "from" must be on the outbox's file system. A file that
// has no recipient or whose claim fails stays there.
//
// After an error, the outbox may still move the files, so "from" must stay open and unchanged until a later call has
// succeeded or the outbox is closed. That call needs no files.
func (o *Outbox) Enqueue(from disk.Dir, files []Staged) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	if err := o.claims.acquire(); err != nil {
		return err
	}
	defer o.claims.release()
	if len(files) == 0 {
		return nil
	}
	staged := map[*claim]Staged{} // only the files with a digest or a loan
	onQueued := func(queued []*claim) error {
		for _, f := range queued {
			if l := staged[f].Loan; l != nil {
				o.loans.Place(l, f.items[0].queue.dir, f.items[0].fileName())
			}
		}
		o.sealStaged(queued, staged)
		return from.Sync() // otherwise a power cut could keep a queued file's old name too
	}
	c := &claimBatch{alloc: o.ids.begin(), state: batchRequeued, onQueued: onQueued}
	for _, f := range files {
		if isSharedLoan := f.Loan != nil && len(f.To) > 1; len(f.To) == 0 || isSharedLoan {
			continue
		}
		one := &claim{File: &intake.File{Name: f.Name, To: f.To}, id: o.ids.next(false), from: from, fromName: f.Entry}
		if f.Digest != nil || f.Loan != nil {
			staged[one] = f
		}
		c.files = append(c.files, one)
	}
	return o.claims.enqueueSuccessors(c, func(one *claim) positionRecord { return positionRecord{first: keyOf(one.id.Epoch, one.id.Seq)} })
}

// sealStaged records the digests of staged files. After a failure, a file is hashed and sealed like any other.
func (o *Outbox) sealStaged(queued []*claim, staged map[*claim]Staged) {
	records := map[digestID]digestRecord{}
	for _, f := range queued {
		sum := staged[f].Digest
		if sum == nil {
			continue
		}
		for _, it := range f.items {
			d, name := it.queue.locate(it)
			if st, err := d.Stat(name); err == nil {
				records[it.digestID()] = digestRecord{sum: *sum, mtime: st.MTime.UnixNano()}
			}
		}
	}
	if len(records) == 0 {
		return
	}
	if err := o.digests.put(records); err != nil {
		o.log.Debug("cannot record the digests of copies", "err", err)
	}
}

// BeginFlush notifies the outbox that its node stops after the given time. See [intake.Finder.BeginFlush].
func (o *Outbox) BeginFlush(flush time.Duration) { o.finder.BeginFlush(flush) }

// FlushWait returns the longest time for which a closed file must be unchanged during a flush of the given length,
// because its writers cannot be seen. It returns 0 if the outbox never waits for that reason.
func (o *Outbox) FlushWait(flush time.Duration) time.Duration {
	if !o.finder.MayMissWriters() {
		return 0
	}
	return o.finder.FlushWait(flush)
}

// UnfinishedHidden returns the hidden files that a program may still publish. See [intake.Finder.UnfinishedHidden].
func (o *Outbox) UnfinishedHidden(ctx context.Context, quiet time.Duration) ([]string, error) {
	if err := o.calls.enter(); err != nil {
		return nil, err
	}
	defer o.calls.leave()
	return o.finder.UnfinishedHidden(ctx, quiet)
}
