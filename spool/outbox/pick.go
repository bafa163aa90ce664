package outbox

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// claiming is the state that persists between batches of claims.
type claiming struct {
	mu sync.Mutex // held throughout Pick, Adopt and Reroute; guards all fields below
	// unfinished is a batch that failed partway. It must complete before another batch starts.
	unfinished *claims
	// recordsLeft reports that done/ holds records that must be recovered first.
	recordsLeft bool
	olds        []*Queue // directories of version 1
	countsLinks bool     // the file system is known to count hard links
	needsCopies bool     // the file system does not support markers; see copies.go
}

// Pick claims up to max ready files and makes them available in their queues. It does not wait for
// files to become ready. See [intake.Finder.Find] for the use of admit.
//
// more reports that another Pick would find work now. If it is false, wait for Wake. An error means
// that nothing was claimed or that the claims are not durable yet; a later Pick resumes them. A
// file that cannot be claimed causes no error. It is counted in Stats with its reason.
func (o *Outbox) Pick(ctx context.Context, max int, admit func(intake.File) intake.File) (more bool, err error) {
	if err := o.enter(); err != nil {
		return false, err
	}
	defer o.leave()
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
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

// Quiet reports whether every unclaimed file has been checked since its last change.
func (o *Outbox) Quiet() bool {
	o.claiming.mu.Lock()
	defer o.claiming.mu.Unlock()
	return o.finder.Quiet()
}

// writers holds the queued files that are withheld until their writers are done.
type writers struct {
	mu    sync.Mutex
	files []heldFile // guarded by mu
}

type heldFile struct {
	Item
	quiet time.Time // when the file was last seen open or changed; zero before the first check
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

// due returns the time of the next check, or zero if there are no files.
func (w *writers) due(grace time.Duration) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.files) == 0 {
		return time.Time{}
	}
	return time.Now().Add(grace)
}

// holdForWriter withholds a file until a later Pick finds that its writer is done.
func (o *Outbox) holdForWriter(it Item) {
	o.writers.add(heldFile{Item: it})
	o.finder.Signal()
}

// releaseWritten makes the files available whose writers are done.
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
		return true // the sender reports why the file cannot be read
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
