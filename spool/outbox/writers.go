package outbox

import (
	"errors"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// writers holds the queued files that are withheld until their writers are done.
type writers struct {
	mu    sync.Mutex
	files []heldFile // guarded by mu
}

type heldFile struct {
	Item
	lastActive time.Time // when the file was last seen open or changed; zero before the first check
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

// releaseHeldFiles makes the files available whose writers are done.
func (o *Outbox) releaseHeldFiles() {
	for _, h := range o.writers.takeAll() {
		if !o.isWriterDone(&h) {
			o.writers.add(h)
			continue
		}
		h.queue.Return(h.Item)
		if h.queue.kind == v1Claims {
			o.finder.Signal() // Adopt takes it
		}
	}
}

// isWriterDone reports whether a file that had a writer is now closed and has been unchanged for Grace,
// or for SettleUnseen where leases do not work.
func (o *Outbox) isWriterDone(h *heldFile) bool {
	f, st, err := h.queue.open(h.Item)
	if err != nil {
		return true // the sender reports why the file cannot be read
	}
	defer func() { _ = f.Close() }()
	now := time.Now()
	busy, err := f.Writer()
	if busy || h.lastActive.IsZero() || h.checkUnchanged(st) != nil {
		h.Item, h.lastActive = h.withStat(st), now
		return false
	}
	need := o.cfg.Grace
	if errors.Is(err, disk.ErrNoLease) {
		need = o.cfg.SettleUnseen
	}
	return now.Sub(h.lastActive) >= need
}
