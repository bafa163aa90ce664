package sending

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// flushPoll is the interval at which a stopping node checks its outboxes.
	flushPoll = 20 * time.Millisecond
	// flushRetry replaces the backoff of the queues during Flush, which could outlast the deadline.
	flushRetry = time.Second
	// flushQuiet is how long Flush waits for a further file, because the application may be stopping at the same time.
	flushQuiet = 2 * time.Second
	// countTime limits how long Close scans the outboxes to count the files that stay.
	countTime = time.Second
)

// Backlog counts the files that an outbox holds. Only LeftOut has the files that stay there on purpose.
type Backlog struct {
	Name, Path string
	Unsent     int    // queued, in flight or not claimed yet; during a flush, also hidden and unfinished
	Failed     int    // dead letters, and entries that cannot be sent
	Retained   int    // delivered and not processed
	Partial    bool   // the outbox may hold more files
	Reason     string // the outbox's first problem; may be empty
	// LeftOut has the entries that are not meant to be sent. It is set only after a flush, when the outbox is closed.
	LeftOut []httpapi.LeftOut
}

// IsDelivered reports whether every file is known to be delivered.
func (b Backlog) IsDelivered() bool { return !b.isWaiting() && b.Failed == 0 }

// isWaiting reports whether more time could deliver more files.
func (b Backlog) isWaiting() bool { return b.Partial || b.Unsent > 0 }

// Flusher empties the outboxes of a stopping node, and counts the files that stay. Safe for concurrent use.
type Flusher struct {
	dirs         *outboxDirs
	log          *slog.Logger
	quiet        atomic.Pointer[time.Duration] // how long Flush waits for a further file; nil before Flush
	hasNoWriters atomic.Bool                   // FlushFinished was called
	flushed      atomic.Bool                   // Flush has left nothing to send
}

// WarnIfFlushIsShort logs each outbox in which a closed file can wait for longer than a flush of the given length.
func (f *Flusher) WarnIfFlushIsShort(flush time.Duration) {
	for _, r := range f.dirs.roles() {
		if wait := r.outbox.FlushWait(flush); wait > 0 && wait+flushQuiet > flush {
			r.log.Warn("--flush-timeout is too short for a file whose writers the node cannot see", "flush_timeout", flush, "wait", wait,
				"remedy", "raise --flush-timeout above the wait, or rename complete files into the outbox and set `ready: rename`")
		}
	}
}

// Flush waits until the outboxes have nothing left to send and have had no new file for a moment, or until the deadline
// or the end of ctx. It also waits for hidden files that a program is still writing. It scans scheduled outboxes at once, and
// observes pauses and send windows. It tries unwritable directories once, and does not wait for other dead letters or
// retained files. Only Close may follow it.
func (f *Flusher) Flush(ctx context.Context, deadline time.Time) {
	f.flush(ctx, deadline, flushQuiet)
}

// FlushFinished is like Flush for outboxes whose writers have ended. It does not wait for a further file.
func (f *Flusher) FlushFinished(ctx context.Context, deadline time.Time) {
	f.hasNoWriters.Store(true)
	f.flush(ctx, deadline, flushPoll)
}

func (f *Flusher) flush(ctx context.Context, deadline time.Time, maxQuiet time.Duration) {
	var retrying sync.WaitGroup
	defer retrying.Wait()
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	retrying.Go(func() {
		pollUntil(ctx, flushRetry, func() bool {
			for _, r := range f.dirs.roles() {
				r.uploader.EndBackoff()
			}
			return false
		})
	})
	length := time.Until(deadline)
	quiet := min(maxQuiet, length/4)
	f.quiet.Store(&quiet)
	var retries []func() bool
	for _, r := range f.dirs.roles() {
		r.outbox.BeginFlush(length)
		retries = append(retries, r.uploader.RetryUnwritable())
	}
	for f.awaitIdle(ctx) {
		for _, isRetried := range retries {
			pollUntil(ctx, flushPoll, isRetried)
		}
		before := f.countFinished()
		if !await.Sleep(ctx, quiet) {
			return
		}
		f.scan(ctx)
		if f.isIdle() && f.countFinished() == before {
			f.flushed.Store(true)
			return
		}
	}
}

// awaitIdle reports whether a scan has found nothing left to send before ctx ended.
func (f *Flusher) awaitIdle(ctx context.Context) bool {
	for ctx.Err() == nil {
		// A scan comes last, because files may arrive during the deliveries.
		f.scan(ctx)
		if f.isIdle() {
			return true
		}
		round, cancel := context.WithTimeout(ctx, flushRetry)
		pollUntil(round, flushPoll, f.isIdle)
		cancel()
	}
	return false
}

func (f *Flusher) isIdle() bool { return !slices.ContainsFunc(f.Backlogs(), Backlog.isWaiting) }

// countFinished returns a number that grows whenever a file leaves a queue.
func (f *Flusher) countFinished() (n uint64) {
	for _, r := range f.dirs.roles() {
		totals := r.uploader.Totals()
		n += totals.Delivered + totals.DeadLetters
	}
	return n
}

// Count brings the backlogs up to date, unless ctx ends first.
func (f *Flusher) Count(ctx context.Context) { f.scan(ctx) }

// scan waits until all outboxes have examined their whole directory or ctx ends. Without a flush, it only counts.
func (f *Flusher) scan(ctx context.Context) {
	var scans []chan struct{}
	for _, r := range f.dirs.roles() {
		r.scanned.Store(false)
		scans = append(scans, diskguard.Background(func() { // a claim on a hung disk blocks ContinueScan
			// Hidden files come first, because a rename moves them to the part that the pass finds.
			if quiet := f.quiet.Load(); quiet != nil {
				names, err := r.outbox.UnfinishedHidden(ctx, *quiet)
				if err != nil {
					return // the backlog stays partial
				}
				r.unfinished.Store(&names)
				if isScanned := r.awaitScan(ctx); !isScanned {
					return
				}
			} else {
				r.outbox.Rescan()
			}
			if pollUntil(ctx, flushPoll, r.outbox.ContinueScan) {
				r.scanned.Store(true)
			}
		}))
	}
	for _, done := range scans {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// awaitScan reports whether a drain has scanned the directories before ctx ended. Unlike the command wait, a flush also
// covers later files, so it begins a drain in each round.
func (r *role) awaitScan(ctx context.Context) bool {
	d := r.beginSettledDrain()
	defer d.close()
	return pollUntil(ctx, flushPoll, func() bool {
		return d.state().isScanned && (r.copying == nil || r.copying.Status().IsUpToDate)
	})
}

// pollUntil reports whether done returned true before ctx ended.
func pollUntil(ctx context.Context, interval time.Duration, done func() bool) bool {
	for !done() {
		if !await.Sleep(ctx, interval) {
			return false
		}
	}
	return true
}

// countBeforeClose finds the files that have arrived since the last scan, unless Flush has done so.
func (f *Flusher) countBeforeClose(ctx context.Context) {
	if !f.flushed.Load() {
		ctx, cancel := context.WithTimeout(ctx, countTime)
		defer cancel()
		f.scan(ctx)
	}
}

// Backlogs returns the backlog of every outbox. After Close it describes the files that stay. It never waits for a disk.
func (f *Flusher) Backlogs() (all []Backlog) {
	for _, v := range f.dirs.views() {
		switch {
		case v.state == statePending:
			all = append(all, Backlog{Name: v.cfg.Name, Path: v.path, Partial: true, Reason: v.pendingStatus().State})
		case v.state == stateWaiting && !v.isDrained:
			all = append(all, Backlog{Name: v.cfg.Name, Path: v.path, Partial: true, Reason: "the former outbox is not open"})
		case v.state == stateAway:
			b := v.role.backlog()
			b.Partial = true
			b.Reason = v.claimCondition().Reason
			all = append(all, b)
		case v.role != nil:
			all = append(all, v.role.backlog())
		}
	}
	return all
}

func (r *role) backlog() Backlog {
	if final := r.final.Load(); final != nil {
		return *final
	}
	claims := r.uploader.Condition()
	b := Backlog{Name: r.name, Path: r.path(), Partial: !r.scanned.Load() || !claims.OK(), Reason: claims.Reason}
	for _, q := range r.uploader.Status() { // before Stats, which is exact only when every queue is counted
		b.Partial = b.Partial || q.Depth.AtLeast
		if q.Depth.Files > 0 {
			b.Reason = cmp.Or(b.Reason, q.Condition.Reason)
		}
	}
	st, copied := r.stats()
	b.Unsent = st.Unclaimed + st.Claimed - countIntended(st)
	b.Failed = st.Dead + int(r.fetchDead.Load())
	b.Retained = st.Retained
	if names := r.unfinished.Load(); names != nil && len(*names) > 0 {
		b.Unsent += len(*names)
		b.Reason = cmp.Or(b.Reason, "a program has not finished the hidden file "+(*names)[0])
	}
	if isFlushing := r.unfinished.Load() != nil; isFlushing && copied != nil {
		if temporary := copied.LeftOut[intake.AwaitsRename]; temporary.N > 0 {
			b.Unsent += temporary.N
			b.Reason = cmp.Or(b.Reason, temporary.Sample+" "+intake.AwaitsRename.Text)
		}
	}
	for why := range st.Waiting {
		if why.Kind != intake.Intended {
			b.Reason = cmp.Or(b.Reason, why.Text)
		}
	}
	for why, c := range st.Rejected {
		b.Failed += c.N
		b.Reason = cmp.Or(b.Reason, why.Text)
	}
	if st.Dead > 0 {
		b.Reason = cmp.Or(b.Reason, "the outbox has dead letters")
	}
	return b
}

// finalBacklog is the backlog of an outbox that has stopped sending.
func (r *role) finalBacklog() Backlog {
	b := r.backlog()
	if isFlushed := r.unfinished.Load() != nil; !isFlushed {
		return b
	}
	b.LeftOut = r.account(nil, delivery.Totals{}, spool.Retained{}).Reasons
	return b
}

// logBacklogs logs the files that stay in the closed outboxes.
func (f *Flusher) logBacklogs() {
	const remedy = "keep the directory until a node runs on it again; on a temporary volume, allow time with start --flush-timeout"
	for _, b := range f.Backlogs() {
		log := f.log.With("outbox", b.Name, "path", b.Path)
		if b.Retained > 0 {
			log.Info("delivered files stay in the outbox until they are processed", "files", b.Retained)
		}
		for _, l := range b.LeftOut {
			if f.hasNoWriters.Load() && l.Reason == intake.EmptyDir.Text { // it remains from delivered files
				continue
			}
			log.Warn("the flush has left out entries", "entries", l.Entries, "example", l.Sample, "reason", l.Reason,
				"remedy", "if you need them, save them before the directory is removed")
		}
		if b.Reason != "" {
			log = log.With("reason", b.Reason)
		}
		switch files := b.Unsent + b.Failed; {
		case b.Partial:
			log.Warn("undelivered files may stay in the outbox, which was not counted completely", "files", files, "remedy", remedy)
		case files > 0:
			log.Warn("undelivered files stay in the outbox", "files", files, "remedy", remedy)
		}
	}
}
