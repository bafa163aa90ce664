package outbox

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Outbox is the sender's side of the spool. It puts complete files into the queues of their
// recipients under unique ids, and removes them after delivery. The directories are its journal.
//
// All methods are safe for concurrent use. Calls of Pick are serialized. After Close, methods
// return spool.ErrClosed.
type Outbox struct {
	cfg      Config
	log      *slog.Logger
	id       spool.SpoolID
	dirs     dirs
	archive  *archive // nil if delivered files are removed
	reserve  reserve
	finder   *intake.Finder // guarded by claiming.mu, except for its concurrency-safe methods
	ids      idAllocator
	ages     ageLog
	urgent   atomic.Pointer[func(name string) bool] // nil if no name is urgent
	claiming claiming
	registry registry
	writers  writers
	sealing  sealing
	resendMu sync.Mutex // held throughout Resend, and while resent/ is removed
	counts   struct {
		queues  atomic.Int64
		shared  atomic.Int64 // files in shared/
		claims  atomic.Int64 // files that are being claimed from the outbox
		preread atomic.Int64 // bytes that were read ahead
	}
	lacksLinks bool // Open has found that the file system does not support markers
	// positionsFail reports that the last attempt to record a position has failed.
	positionsFail atomic.Bool
	damaged       sync.Map // the last *CorruptError of shared files, by the name of the body; see repair.go

	deadMu     sync.Mutex          // serializes retries and removals of dead letters
	setAsideMu sync.RWMutex        // read-locked from a dead letter's timestamp until it is stored
	removers   *semaphore.Weighted // limits the extra goroutines of forEachConcurrently
	markerMu   sync.Mutex          // held while a queue checks and removes a marker

	// calls is read-locked by every method and write-locked by Close, so that Close never closes a
	// directory that is in use.
	calls  sync.RWMutex
	closed bool // guarded by calls
}

// String describes the outbox and its archive for use in messages.
func (o *Outbox) String() string {
	if o.cfg.Archive == "" {
		return "outbox " + o.cfg.Dir
	}
	return "outbox " + o.cfg.Dir + " and its archive " + o.cfg.Archive
}

// SpoolID returns the id of this outbox, the first part of each item's id.
func (o *Outbox) SpoolID() spool.SpoolID { return o.id }

// Wake returns a channel of capacity one that receives a value when a file may have become ready.
// The caller should then call Pick. An idle outbox sends nothing and runs no timers.
func (o *Outbox) Wake() <-chan struct{} { return o.finder.Wake() }

// Rescan makes the next Pick start a pass over the whole directory, and signals Wake. During a
// pass, it requests another pass after the current one.
func (o *Outbox) Rescan() { o.finder.Rescan() }

// signalLater signals Wake after a delay, so that Pick retries a failed step.
func (o *Outbox) signalLater() { time.AfterFunc(o.cfg.Settle, o.finder.Signal) }

// beginCall registers a call, or returns spool.ErrClosed. After a nil error, the caller must call
// endCall.
func (o *Outbox) beginCall() error {
	o.calls.RLock()
	if o.closed {
		o.calls.RUnlock()
		return spool.ErrClosed
	}
	return nil
}

func (o *Outbox) endCall() { o.calls.RUnlock() }

// Close waits for calls in progress, stops watching and unlocks the outbox. Queued files stay on
// disk. Files returned by Queue.Open stay open.
func (o *Outbox) Close() error {
	o.calls.Lock()
	defer o.calls.Unlock()
	if o.closed {
		return nil
	}
	o.closed = true
	return o.release()
}

// release closes everything that open acquired, and releases the lock last.
func (o *Outbox) release() error {
	var errs []error
	if o.finder != nil {
		errs = append(errs, o.finder.Close())
	}
	for _, q := range append(o.Queues(), o.claiming.v1Queues...) {
		errs = append(errs, q.close())
	}
	for _, q := range o.registry.deadDirs {
		errs = append(errs, q.close())
	}
	if o.archive != nil {
		errs = append(errs, o.archive.dir.Close())
	}
	return errors.Join(append(errs, o.dirs.close())...)
}
