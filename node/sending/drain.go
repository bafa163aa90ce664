package sending

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool/copydir"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// drain follows the files that a role has at one moment, until each has its receipts or is left out. It serves the command
// wait and the flush of a stopping node. It never waits for a disk, and is not safe for concurrent use.
type drain struct {
	role      *role
	discarded int                 // by the outbox before the drain began
	found     *intake.Checkpoint  // of the outbox's own directory
	queued    *outbox.Barrier     // nil until found is reached
	copied    *copydir.Checkpoint // nil without a copied directory
	leftOut   []httpapi.LeftOut   // each kind as it was first seen after the scan
	// hasSkipped reports that the drain may have passed files that were never sent.
	hasSkipped bool
}

// drainState is the progress of a drain.
type drainState struct {
	isScanned bool
	isPassed  bool // no file is to go; a later account shows whether any has failed
	lost      int  // files that were deleted or discarded without a receipt
}

// beginDrain scans the directories, also outside their schedule. The caller must close the result.
func (r *role) beginDrain() *drain { return r.newDrain((*copydir.Copier).NewCheckpoint) }

// beginSettledDrain is beginDrain for a flush, which must not publish a part of a file that a job is still writing.
func (r *role) beginSettledDrain() *drain { return r.newDrain((*copydir.Copier).NewSettledCheckpoint) }

func (r *role) newDrain(newCheckpoint func(*copydir.Copier) *copydir.Checkpoint) *drain {
	d := &drain{role: r, discarded: r.outbox.Stats().Discarded, found: r.outbox.NewCheckpoint()}
	if r.copying != nil {
		d.copied = newCheckpoint(r.copying.Copier)
	}
	return d
}

func (d *drain) state() drainState {
	isScanned, isFound := d.found.State()
	if isFound && d.queued == nil {
		d.queued = d.role.outbox.NewBarrier()
	}
	s := drainState{isScanned: isScanned, isPassed: isFound && d.queued.IsPassed()}
	if d.copied != nil {
		copied := d.copied.State()
		s.isScanned = s.isScanned && copied.IsScanned
		s.isPassed = s.isPassed && copied.Barrier != nil && copied.Barrier.IsPassed()
		s.lost = copied.Lost
	}
	s.lost += d.role.outbox.Stats().Discarded - d.discarded
	return s
}

// skipFailed stops waiting for the entries that cannot be sent.
func (d *drain) skipFailed() {
	if d.queued == nil {
		d.found.SkipFailed()
	}
	if d.copied != nil && !d.hasSkipped {
		d.role.copying.SkipFailed(d.copied)
	}
	d.hasSkipped = true
}

// keepLeftOut returns the entries that the drain has not awaited. A temporary name stays listed after its rename.
func (d *drain) keepLeftOut(now []httpapi.LeftOut) []httpapi.LeftOut {
	// During the drain, a later version may end a conflict, and a recheck may find that an inbox accepts a tree.
	mayEnd := func(l httpapi.LeftOut) bool {
		return l.Kind == string(copydir.CodeConflict) || l.Kind == string(copydir.Unaccepted.Code)
	}
	d.leftOut = slices.DeleteFunc(d.leftOut, mayEnd)
	for _, l := range now {
		if !slices.ContainsFunc(d.leftOut, func(kept httpapi.LeftOut) bool { return kept.Reason == l.Reason }) {
			d.leftOut = append(d.leftOut, l)
		}
	}
	return d.leftOut
}

// forgetDiscarded is called after a repair, which may have sent the discarded files. The next status lists the rest.
func (d *drain) forgetDiscarded() {
	d.leftOut = slices.DeleteFunc(d.leftOut, func(l httpapi.LeftOut) bool { return l.Kind == string(copydir.CodeDiscarded) })
}

func (d *drain) close() {
	d.found.Close()
	if d.queued != nil {
		d.queued.Close()
	}
	if d.copied != nil {
		d.copied.Close()
	}
}
