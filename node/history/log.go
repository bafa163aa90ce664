package history

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxWaiting and maxBatches limit the events and batches that are queued for writing.
	maxWaiting = 1 << 16
	maxBatches = 1 << 12
	// writeTimeout is how long a delivery waits for the writer. A write goes to the page cache, so only
	// a disk that hangs takes that long.
	writeTimeout = 250 * time.Millisecond
	// closeTimeout is how long Close waits for the writer.
	closeTimeout = 5 * time.Second
)

// Config configures a Log.
type Config struct {
	Dir        string
	LimitBytes int64         // 0 removes any existing history
	Keep       time.Duration // older events are removed; 0 means no limit
	// FreeBytes returns the free space that the history may use. The history stops growing when that is too low.
	FreeBytes func() int64
	// FirstStart reports that the node has never run before, so that no delivery precedes a new history.
	FirstStart bool
	Logger     *slog.Logger // required
	// Observe is called by the writer with the events of each batch, even if they cannot be written. It misses the
	// events that are dropped because the queue is full. It may be nil, and must not wait for a disk or modify the events.
	Observe func([]Event)
	// OnRemoval is called by the writer when it has removed the events up to a time. It may be nil, and must not block.
	OnRemoval func(until time.Time)

	bootID func() string // nil except in tests
}

// Log is the history of one node. It is safe for concurrent use. A nil Log keeps no history, and
// its methods do nothing.
type Log struct {
	files   *segments     // modified only by the writer
	keep    time.Duration // how long events are kept; 0 for no limit
	running string        // the flag file of this run
	lines   []byte        // the writer's reusable buffer
	lastRun time.Time     // where the history ended at Open, or zero; used only by the writer
	log     *slog.Logger
	observe func([]Event) // may be nil

	batches chan batch
	waiting atomic.Int64  // events in batches
	behind  atomic.Bool   // a caller has timed out, and the writer has not caught up since
	dropped atomic.Int64  // all dropped events
	isFirst atomic.Bool   // the node had no deliveries before segment 1
	finding chan struct{} // semaphore that allows one read buffer at a time
	fault   atomic.Pointer[string]
	damage  atomic.Pointer[string]

	mu      sync.Mutex
	pending Gap // guarded by mu: a gap that is not on disk yet

	stop    context.CancelFunc
	ctx     context.Context
	stopped chan struct{} // closed when the writer has ended
	err     error         // the writer's final error; valid after stopped
}

// batch is one job of the writer. If prepare is not nil, the writer calls it and writes its result instead of events.
type batch struct {
	events  []Event
	prepare func() []Event
	done    chan struct{} // if not nil, it is closed when the events are written or dropped
}

// Open opens the history. If cfg.LimitBytes is 0, it removes any existing history and returns a nil Log.
// A disk that is full or hangs is no error: the Log then reports a fault, and records a gap when it can
// write again.
func Open(cfg Config) (*Log, error) {
	if cfg.LimitBytes <= 0 {
		return nil, removeAll(cfg.Dir)
	}
	files, err := openSegments(cfg.Dir, cfg.LimitBytes, cfg.FreeBytes)
	if err != nil {
		return nil, err
	}
	files.onRemoval = cfg.OnRemoval
	boot := disk.BootID()
	if cfg.bootID != nil {
		boot = cfg.bootID()
	}
	l := &Log{
		files:   files,
		keep:    cfg.Keep,
		running: runningPrefix + boot,
		log:     cfg.Logger,
		observe: cfg.Observe,
		batches: make(chan batch, maxBatches),
		finding: make(chan struct{}, 1),
		stopped: make(chan struct{}),
	}
	if files.count() == 0 {
		l.isFirst.Store(cfg.FirstStart)
	} else {
		l.isFirst.Store(slices.Contains(files.flags(), firstFlag))
	}
	l.ctx, l.stop = context.WithCancel(context.Background())
	go l.writeLoop()
	l.await(batch{prepare: func() []Event {
		l.start(files.lossOfLastRun(boot))
		return nil
	}})
	return l, nil
}

// Add queues events for writing and takes ownership of the slice. It never blocks. If the queue is
// full, the events are dropped, and the history has a gap.
func (l *Log) Add(events []Event) {
	if l != nil && len(events) > 0 {
		l.enqueue(batch{events: events})
	}
}

// Record is like Add, and waits until the events would survive a kill of the process. If the disk hangs,
// one call waits for writeTimeout, and later calls do not wait until the writer has caught up.
func (l *Log) Record(events []Event) {
	if l != nil && len(events) > 0 {
		l.await(batch{events: events})
	}
}

// await queues a batch and waits for the writer, within the limits that [Log.Record] describes.
func (l *Log) await(b batch) {
	b.done = make(chan struct{})
	if isBehind := l.behind.Load(); !l.enqueue(b) || isBehind {
		return
	}
	timer := time.NewTimer(writeTimeout)
	defer timer.Stop()
	select {
	case <-b.done:
	case <-timer.C:
		l.behind.Store(true)
	}
}

// enqueue passes a batch to the writer, or drops it and returns false.
func (l *Log) enqueue(b batch) bool {
	n := int64(len(b.events))
	if l.waiting.Add(n) <= maxWaiting {
		select {
		case l.batches <- b:
			return true
		default:
		}
	}
	l.waiting.Add(-n)
	l.drop(b.events)
	return false
}

// drop adds events that cannot be written to the pending gap.
func (l *Log) drop(events []Event) {
	if len(events) == 0 {
		return
	}
	byTime := func(a, b Event) int { return a.At.Compare(b.At) }
	l.dropped.Add(int64(len(events)))
	l.addPending(Gap{
		From:   slices.MinFunc(events, byTime).At,
		Until:  slices.MaxFunc(events, byTime).At,
		Cause:  causeDropped,
		Events: int64(len(events)),
	})
}

func (l *Log) addPending(g Gap) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = l.pending.with(g)
}

func (l *Log) pendingGap() Gap {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.pending
}

// Keeps reports whether the Log records events.
func (l *Log) Keeps() bool { return l != nil }

// Fault returns the reason why events cannot be written, or "" if they can.
func (l *Log) Fault() string {
	if l == nil {
		return ""
	}
	if reason := l.fault.Load(); reason != nil {
		return *reason
	}
	if l.behind.Load() && l.waiting.Load() > 0 {
		return "the disk of data_dir does not respond"
	}
	return ""
}

// Damage returns why a segment could not be read when that was last tried, or "".
func (l *Log) Damage() string {
	if l == nil {
		return ""
	}
	if reason := l.damage.Load(); reason != nil {
		return *reason
	}
	return ""
}

// index returns the spans of all segments, and updates Damage.
func (l *Log) index() []span {
	all := l.files.index()
	i := slices.IndexFunc(all, func(p span) bool { return p.err != nil })
	if i < 0 {
		l.damage.Store(nil)
	} else if l.damage.Swap(new(all[i].err.Error())) == nil {
		l.log.Warn("cannot read a part of the file history; repair that file or remove it", "err", all[i].err)
	}
	return all
}

// Missed returns the number of events dropped since Open.
func (l *Log) Missed() uint64 {
	if l == nil {
		return 0
	}
	return uint64(l.dropped.Load())
}

// Close writes the queued events, syncs them and stops the writer. If the disk hangs, the writer
// continues in the background.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.stop()
	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	select {
	case <-l.stopped:
		return l.err
	case <-timer.C:
		l.log.Warn("cannot close the file history, because the disk of data_dir does not respond")
		return nil
	}
}

// flush waits until all events added before the call are written or dropped.
func (l *Log) flush(ctx context.Context) error {
	b := batch{done: make(chan struct{})}
	select {
	case l.batches <- b:
	case <-l.stopped:
		return errClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-b.done:
		return nil
	case <-l.stopped:
		return errClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errClosed = errors.New("the history is closed")
