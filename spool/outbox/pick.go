package outbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// claiming is what the claims of one call leave to the next.
type claiming struct {
	picking sync.Mutex // held by Pick, Adopt and Reroute from end to end; guards all below
	// unfinished are claims that failed half-way; nothing else is claimed before them.
	unfinished *claims
	// recordsLeft says that done/ holds records to be tidied first.
	recordsLeft bool
	olds        []*Queue // directories of version 1
	countsLinks bool     // the file system was seen to do so
	needsCopies bool     // it can't have markers; see copies.go
	viewer      Viewer   // nil: nobody
}

// Pick finds up to max files that are ready and puts them into their queues, which
// hand them out from then on. It returns early rather than wait for a file, see
// [intake.Finder.Find], which also calls admit.
//
// More says that a Pick right now would find work; when it is false, wait for Wake.
// An error means that nothing was claimed, or that what was is not durable yet; a
// later Pick goes on with it. A file that can't be taken is never an error: it is
// counted, with the reason, in Stats.
func (o *Outbox) Pick(ctx context.Context, max int, admit func(intake.File) intake.File) (more bool, err error) {
	if err := o.enter(); err != nil {
		return false, err
	}
	defer o.leave()
	o.picking.Lock()
	defer o.picking.Unlock()
	if err := ctx.Err(); err != nil {
		return false, err
	}
	defer func() { o.finder.Arm(o.writers.due(o.cfg.Grace)) }()
	if err := o.syncMoves(); err != nil {
		return false, err
	}
	if err := o.finishClaims(); err != nil {
		return false, err
	}
	if err := o.finishRecords(ctx); err != nil {
		return false, err
	}
	o.releaseWritten()
	if o.reserve.used.Load() {
		o.reserve.fill()
	}
	files, more, err := o.finder.Find(ctx, max, admit)
	return more, errors.Join(err, o.claim(files))
}

// ScanOnSchedule is Rescan at a scheduled time. See [intake.Finder.ScanOnSchedule].
func (o *Outbox) ScanOnSchedule() { o.finder.ScanOnSchedule() }

// Quiet reports whether every file in the outbox itself was looked at since it changed.
func (o *Outbox) Quiet() bool {
	o.picking.Lock()
	defer o.picking.Unlock()
	return o.finder.Quiet()
}

// writers are the files in queues that are not handed out before their writers are done.
type writers struct {
	mu    sync.Mutex
	files []heldFile // guarded by mu
}

type heldFile struct {
	Item
	quiet time.Time // since when; zero: it is not
}

func (w *writers) add(files ...heldFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files = append(w.files, files...)
}

func (w *writers) takeAll() []heldFile {
	w.mu.Lock()
	defer w.mu.Unlock()
	files := w.files
	w.files = nil
	return files
}

// due returns when to look at the files again; zero when there are none.
func (w *writers) due(grace time.Duration) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.files) == 0 {
		return time.Time{}
	}
	return time.Now().Add(grace)
}

// holdForWriter leaves a file to the next Pick, which looks whether its writer is done.
func (o *Outbox) holdForWriter(it Item) {
	o.writers.add(heldFile{Item: it})
	o.finder.Signal()
}

// releaseWritten hands out the files whose writers are done.
func (o *Outbox) releaseWritten() {
	for _, h := range o.writers.takeAll() {
		if !o.isCalm(&h) {
			o.writers.add(h)
			continue
		}
		h.queue.Return(h.Item)
		if h.queue.kind == oldClaims {
			o.finder.Signal() // Adopt takes it
		}
	}
}

// isCalm reports whether a file that had a writer is now closed and has been unchanged for Grace,
// or for SettleUnseen where leases do not work.
func (o *Outbox) isCalm(h *heldFile) bool {
	f, st, err := h.queue.open(h.Item)
	if err != nil {
		return true // whoever sends it says why it can't be read
	}
	defer func() { _ = f.Close() }()
	now := time.Now()
	busy, err := f.Writer()
	if busy || h.quiet.IsZero() || h.isStill(st) != nil {
		h.Item, h.quiet = h.with(st), now
		return false
	}
	need := o.cfg.Grace
	if errors.Is(err, disk.ErrNoLease) {
		need = o.cfg.SettleUnseen
	}
	return now.Sub(h.quiet) >= need
}
