package outbox

import (
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// writers checks claimed files for writers, and withholds a file until its writer is done. A withheld
// file counts as dequeued in its queue, so no watermark passes it. It is safe for concurrent use.
type writers struct {
	finder              *intake.Finder
	grace, settleUnseen time.Duration // as in intake.Config

	mu    sync.Mutex
	files []busyFile // guarded by mu
}

// busyFile is a claimed file that had a writer at its last check.
type busyFile struct {
	Item
	lastActive time.Time // when the file was last seen open or changed; zero before the first check
}

// find reports whether a process has a claimed file open for writing. If none has, no writer
// can appear except as described at Item.exclusive.
func (w *writers) find(f disk.File, it Item) (_ Item, busy bool, err error) {
	busy, err = f.Writer()
	if errors.Is(err, disk.ErrNoLease) {
		w.finder.ReportNoLease(err)
		return it, false, nil
	}
	if err == nil && !busy && it.stat.Links == 1 {
		it.exclusive = true
	}
	return it, busy, err
}

func (w *writers) add(files ...busyFile) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.files = append(w.files, files...)
}

func (w *writers) takeAll() []busyFile {
	w.mu.Lock()
	defer w.mu.Unlock()
	files := w.files
	w.files = nil
	return files
}

// due returns the time of the next check, or zero if there are no files.
func (w *writers) due() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.files) == 0 {
		return time.Time{}
	}
	return time.Now().Add(w.grace)
}

// waitFor withholds a file until a later Pick finds that its writer is done.
func (w *writers) waitFor(it Item) {
	w.add(busyFile{Item: it})
	w.finder.Signal()
}

// releaseDone makes the files available whose writers are done.
func (w *writers) releaseDone() {
	for _, h := range w.takeAll() {
		if !w.isDone(&h) {
			w.add(h)
			continue
		}
		h.queue.Return(h.Item)
	}
}

// isDone reports whether a file that had a writer is now closed and has been unchanged for Grace,
// or for SettleUnseen where leases do not work.
func (w *writers) isDone(h *busyFile) bool {
	f, st, err := h.queue.open(h.Item)
	if errors.Is(err, spool.ErrInUse) {
		h.lastActive = time.Time{}
		return false
	}
	if err != nil {
		return true // the sender reports why the file cannot be read
	}
	defer func() { _ = f.Close() }()
	now := time.Now()
	busy, err := f.Writer()
	if busy || h.lastActive.IsZero() || h.checkUnchanged(st) != nil {
		h.Item = h.withStat(st)
		h.lastActive = now
		return false
	}
	need := w.grace
	if errors.Is(err, disk.ErrNoLease) {
		need = w.settleUnseen
	}
	return now.Sub(h.lastActive) >= need
}
