package history

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// maxWaiting and maxBatches limit the events and batches that are queued for writing.
	maxWaiting = 1 << 16
	maxBatches = 1 << 12
	// gatherTime is how long the writer waits for more events after the first.
	gatherTime = 100 * time.Millisecond
	// retryInterval is how long the writer waits after a failed write before it tries again to
	// record the number of dropped events.
	retryInterval = 10 * time.Second
	// chunk is the approximate size of each write, in bytes.
	chunk = 64 << 10
)

// Log is the history of one node. It is safe for concurrent use. A nil Log keeps no history, and
// its methods do nothing.
type Log struct {
	files   segments      // modified only by the writer
	keep    time.Duration // how long events are kept; 0 for no limit
	lines   []byte        // the writer's reusable buffer
	log     *slog.Logger
	batches chan []Event
	waiting atomic.Int64 // events in batches
	missed  atomic.Int64 // dropped events not yet recorded on disk
	dropped atomic.Int64 // all dropped events
	flushes chan chan struct{}
	finding chan struct{} // semaphore that allows one read buffer at a time
	fault   atomic.Pointer[string]

	stop context.CancelFunc
	ctx  context.Context
	work sync.WaitGroup
}

// Open opens the history in dir, creating the directory if necessary, and keeps at most limit
// bytes. Events older than keep are removed, unless keep is 0.
// If limit is 0, Open removes any existing history and returns a nil Log. freeBytes returns the
// free space available, in bytes. The history stops growing when that is too low.
func Open(dir string, limit int64, keep time.Duration, freeBytes func() int64, log *slog.Logger) (*Log, error) {
	if limit <= 0 {
		return nil, removeAll(dir)
	}
	files, err := openSegments(dir, limit, freeBytes)
	if err != nil {
		return nil, err
	}
	l := &Log{
		files: files, keep: keep, log: log, batches: make(chan []Event, maxBatches), flushes: make(chan chan struct{}), finding: make(chan struct{}, 1),
	}
	l.expire()
	l.ctx, l.stop = context.WithCancel(context.Background())
	l.work.Go(l.writeLoop)
	return l, nil
}

// Add queues events for writing and takes ownership of the slice. It never blocks. If the queue is
// full, the events are dropped and counted, and Find reports the count.
func (l *Log) Add(events []Event) {
	if l == nil || len(events) == 0 {
		return
	}
	n := int64(len(events))
	if l.waiting.Add(n) <= maxWaiting {
		select {
		case l.batches <- events:
			return
		default:
		}
	}
	l.waiting.Add(-n)
	l.missed.Add(n)
	l.dropped.Add(n)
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
	return ""
}

// Missed returns the number of events dropped since Open.
func (l *Log) Missed() uint64 {
	if l == nil {
		return 0
	}
	return uint64(l.dropped.Load())
}

// Close writes the queued events and stops the writer.
func (l *Log) Close() error {
	if l == nil {
		return nil
	}
	l.stop()
	l.work.Wait()
	return l.files.close()
}

// writeLoop writes queued events. After the first event it waits for gatherTime, so that later calls to
// Add do not have to wake it.
func (l *Log) writeLoop() {
	timer := time.NewTimer(gatherTime)
	defer timer.Stop()
	var expiry <-chan time.Time
	if l.keep > 0 {
		expiry = time.Tick(expiryInterval)
	}
	for {
		var first []Event
		var flushed chan struct{}
		var retry <-chan time.Time
		if l.fault.Load() != nil {
			retry = time.After(retryInterval)
		}
		select {
		case <-retry:
		case <-expiry:
			l.expire()
		case <-l.ctx.Done():
			l.write(nil)
			return
		case first = <-l.batches:
			timer.Reset(gatherTime)
			select {
			case <-timer.C:
			case <-l.ctx.Done():
			case flushed = <-l.flushes:
			}
		case flushed = <-l.flushes:
		}
		l.write(first)
		if flushed != nil {
			close(flushed)
		}
	}
}

// write writes a batch and all other queued batches.
func (l *Log) write(batch []Event) {
	lines := l.lines[:0]
	old := l.missed.Swap(0) // events dropped earlier
	if old > 0 {
		lines = (&Event{At: time.Now(), Kind: missed, Size: old}).appendTo(lines)
	}
	events := int64(0) // new events in lines
	for more := true; more; {
		for i := range batch {
			lines = batch[i].appendTo(lines)
			events++
			if len(lines) >= chunk {
				l.put(lines, old, events)
				lines, old, events = lines[:0], 0, 0
			}
		}
		l.waiting.Add(-int64(len(batch)))
		select {
		case batch = <-l.batches:
		default:
			more = false
		}
	}
	if len(lines) > 0 {
		l.put(lines, old, events)
	}
	l.lines = lines
}

// put writes encoded lines to the segments. events is the number of new events among them. old is
// the number of events that were dropped earlier, which one of the lines records. If the write
// fails, both numbers are added to l.missed. Only the first of consecutive failures is logged.
func (l *Log) put(lines []byte, old, events int64) {
	err := l.files.write(lines)
	switch had := l.fault.Load() != nil; {
	case err == nil && had:
		l.fault.Store(nil)
		l.log.Info("writing the file history has resumed")
	case err != nil:
		l.missed.Add(old + events)
		l.dropped.Add(events)
		reason := err.Error()
		l.fault.Store(&reason)
		if !had {
			l.log.Warn("cannot write the file history, so trace will miss events; files are still relayed; check the disk of data_dir", "err", err)
		}
	}
}

// flush waits until all events added before the call are written.
func (l *Log) flush(ctx context.Context) error {
	done := make(chan struct{})
	select {
	case l.flushes <- done:
	case <-l.ctx.Done():
		return errClosed
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errClosed = errors.New("the history is closed")
