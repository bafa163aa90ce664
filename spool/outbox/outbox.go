package outbox

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Outbox is the sender's side of the spool: it puts finished files into the queues of
// their recipients under ids that are never used again, and removes them when they are
// delivered. The directories are the journal.
//
// All methods may be called at the same time; a second Pick waits for the first.
// After Close they return spool.ErrClosed.
type Outbox struct {
	cfg Config
	log *slog.Logger
	id  spool.SpoolID
	dirs
	archive *archive // nil: finished files are removed
	reserve reserve
	finder  *intake.Finder // used with picking held, but for what is safe for concurrent use
	ids     ids
	claiming
	queueTable
	writers writers
	sealing sealing
	counts  struct {
		queues  atomic.Int64
		shared  atomic.Int64 // files in shared/
		claims  atomic.Int64 // files on their way from the outbox into queues
		preread atomic.Int64 // bytes
	}
	retries  sync.Mutex          // one change of dead letters at a time
	asides   sync.RWMutex        // held for reading from the time that a dead letter has until it is there
	removers *semaphore.Weighted // of files that are removed beside others of their call
	removing sync.Mutex          // held while a queue finds out whether its marker is needed, and removes it

	// calls is held for reading by every method, so that Close, which takes it
	// for writing, never closes a directory under one.
	calls  sync.RWMutex
	closed bool // guarded by calls
}

// queueTable are the queues that there are.
type queueTable struct {
	mu        sync.Mutex
	queues    map[string]*Queue       // guarded by mu, like all below
	deads     map[string]*Queue       // directories of dead letters, opened when they are needed
	deadCount map[string]int          // dead letters by queue; "": those of version 1
	unsynced  []*move                 // that are not durable yet
	foreign   map[string]struct{}     // names below .relay that are not ours
	oldClaims map[string]intake.Count // claims of version 1 that wait, by reason
	orphans   intake.Count            // shared files without a marker; set by Open
	oldLeft   bool                    // there may be more of them
}

// String says which directories the outbox needs, for a person.
func (o *Outbox) String() string {
	if o.cfg.Archive == "" {
		return "outbox " + o.cfg.Dir
	}
	return "outbox " + o.cfg.Dir + " and its archive " + o.cfg.Archive
}

// SpoolID returns the id of this outbox, the first part of each item's id.
func (o *Outbox) SpoolID() spool.SpoolID { return o.id }

// Wake returns a channel of capacity one. A value says that something may have
// become ready: call Pick. Nothing is sent while nothing happens; there are no
// timers in an idle outbox.
func (o *Outbox) Wake() <-chan struct{} { return o.finder.Wake() }

// Rescan makes the next Pick begin a pass over the whole directory, and wakes.
// During a pass it asks for one more after it.
func (o *Outbox) Rescan() { o.finder.Rescan() }

// signalLater has Pick called again after a failure: it goes on with what is not durable.
func (o *Outbox) signalLater() { time.AfterFunc(o.cfg.Settle, o.finder.Signal) }

// enter begins a method; leave ends it.
func (o *Outbox) enter() error {
	o.calls.RLock()
	if o.closed {
		o.calls.RUnlock()
		return spool.ErrClosed
	}
	return nil
}

func (o *Outbox) leave() { o.calls.RUnlock() }

// Close waits for the calls under way, stops watching and releases the directory.
// What is in the queues stays there. Files opened with Open stay open.
func (o *Outbox) Close() error {
	o.calls.Lock()
	defer o.calls.Unlock()
	if o.closed {
		return nil
	}
	o.closed = true
	return o.release()
}

// release gives back whatever open got hold of, the lock last.
func (o *Outbox) release() error {
	var errs []error
	if o.finder != nil {
		errs = append(errs, o.finder.Close())
	}
	for _, q := range append(o.Queues(), o.olds...) {
		errs = append(errs, q.close())
	}
	for _, q := range o.deads {
		errs = append(errs, q.close())
	}
	if o.archive != nil {
		errs = append(errs, o.archive.dir.Close())
	}
	for _, d := range []disk.Dir{o.shared.Dir, o.queuesDir, o.done, o.dead, o.relay} {
		if d != nil {
			errs = append(errs, d.Close())
		}
	}
	if o.root != nil {
		errs = append(errs, o.root.Close())
	}
	if o.lock != nil {
		errs = append(errs, o.lock.Close())
	}
	return errors.Join(errs...)
}
