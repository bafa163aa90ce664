package copydir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
)

// Copier sends the files of one directory. Its methods are safe for concurrent use, and only Run accesses a disk.
type Copier struct {
	cfg     Config
	monitor disk.Monitor // of the copied directory
	wake    chan struct{}
	calls   chan func() // run between two steps
	stopped chan struct{}

	inquirers sync.WaitGroup
	hashing   chan struct{} // semaphore

	mu    sync.Mutex // guards the next two fields
	asked requests
	view  view

	// Run owns the remaining fields.
	store        *store            // nil until it is locked
	ledger       *ledger           // nil until recovery, and after an error
	dir          *directory        // nil while the copied directory cannot be used
	routes       *Routes           // as applied to the feeds
	usage        map[string]*usage // by target
	backlog      backlog
	checkpoints  []*Checkpoint
	reads        map[lane]*largeRead
	inquiries    map[*feed]*inquiry
	changing     map[sum]changes
	markers      markerState
	release      releaseState
	missed       intake.Count
	torn         map[string]time.Time // since when each file has changed during every read
	checkedModes map[fs.FileMode]bool // see checkStagedMode

	hasReviewedMissed bool
}

// requests holds the input of the next step.
type requests struct {
	routes          *Routes
	inboxes         map[string]Inbox            // see SetInbox
	accepts         map[string]spool.Acceptance // see SetAcceptance
	scan, forceScan bool
	checkpoints     []*Checkpoint // the open ones; replaced at each change
}

// New returns a Copier, which does nothing until Run is called.
func New(cfg Config, routes Routes) *Copier {
	cfg.Intake = cfg.Intake.Defaults()
	return &Copier{
		checkedModes: map[fs.FileMode]bool{},
		cfg:          cfg, wake: make(chan struct{}, 1), calls: make(chan func()), stopped: make(chan struct{}),
		asked: requests{routes: &routes, inboxes: map[string]Inbox{}, accepts: map[string]spool.Acceptance{}}, torn: map[string]time.Time{},
		inquiries: map[*feed]*inquiry{}, hashing: make(chan struct{}, maxHashing),
		reads: map[lane]*largeRead{}, changing: map[sum]changes{}, markers: markerState{needsPass: map[string]int{}},
	}
}

// SetRoutes replaces the routes. New rules apply to the versions that are found afterwards.
func (c *Copier) SetRoutes(routes Routes) { c.ask(func(r *requests) { r.routes = &routes }) }

// ScanOnSchedule requests a pass over the directory. A large directory skips some requests; see scanPausePerFile.
func (c *Copier) ScanOnSchedule() { c.ask(func(r *requests) { r.scan = true }) }

// Scan requests a pass that is not skipped. [Status.IsUpToDate] reports its end.
func (c *Copier) Scan() { c.ask(func(r *requests) { r.forceScan = true }) }

// Monitor returns the monitor of the operations on the copied directory.
func (c *Copier) Monitor() *disk.Monitor { return &c.monitor }

func (c *Copier) ask(change func(*requests)) {
	c.mu.Lock()
	change(&c.asked)
	c.mu.Unlock()
	c.signal()
}

// signal causes another step.
func (c *Copier) signal() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

func (c *Copier) takeRequests() requests {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.asked
	taken.accepts = maps.Clone(taken.accepts)
	taken.inboxes = maps.Clone(taken.inboxes)
	c.view.IsUpToDate = c.view.IsUpToDate && !taken.forceScan
	c.asked.scan, c.asked.forceScan = false, false
	return taken
}

// Run copies files until ctx ends. It retries after every error, which Status reports. If the directory hangs, Run returns
// only when it responds again, and changes nothing then. Run may be called once.
func (c *Copier) Run(ctx context.Context) {
	defer close(c.stopped)
	defer c.inquirers.Wait()
	var backoff retry.Backoff
	for ctx.Err() == nil {
		more, err := c.step(ctx)
		if ctx.Err() != nil {
			break
		}
		if _, isSource := errors.AsType[SourceError](err); isSource {
			err = cmp.Or(c.queuePaused(ctx), err)
		}
		if err != nil {
			c.reset(err)
			c.publish(err)
			policy := retry.Work
			if errors.Is(err, ErrLogLost) { // the check is cheap, and an operator waits for it
				policy = retry.Control
			}
			sidecar.Sleep(ctx, backoff.Next(policy))
			continue
		}
		c.publish(nil)
		if !more && c.dir.finder.Stats().Waiting[intake.Settling].N == 0 {
			backoff.Reset() // no earlier, because the steps after a recovery may lead to the same error
		}
		c.await(ctx, more)
		if ctx.Err() != nil {
			_ = c.queuePaused(ctx) // so that a closed outbox reports them; after an error they stay withheld
		}
	}
	c.reset(nil)
	if c.store != nil {
		c.saveDiscarded()
		_ = c.store.close() // everything is synced
	}
}

// step does a bounded amount of each kind of work, and reports whether more is due.
func (c *Copier) step(ctx context.Context) (more bool, err error) {
	if c.ledger == nil {
		if err := c.recover(); err != nil {
			return false, err
		}
	}
	if err := c.finishDiscards(); err != nil {
		return false, err
	}
	if err := c.openDirectory(); err != nil || ctx.Err() != nil {
		return false, cmp.Or(ctx.Err(), error(SourceError{err}))
	}
	defer c.dir.release()
	defer func() { c.dir.finder.ScheduleWake(c.release.next) }()
	asked := c.takeRequests()
	c.followCheckpoints(asked.checkpoints)
	c.dir.schedule(asked, asked.routes != c.routes)
	if err := c.updateFeeds(ctx, asked); err != nil {
		return false, err
	}
	if err := c.countBacklog(ctx); err != nil { // the first step must not read a large file with an empty count
		return false, err
	}
	if more, err = c.discover(ctx); err != nil {
		return false, err
	}
	if err := c.advanceReads(ctx); err != nil {
		return false, err
	}
	c.collectInquiries()
	if err := c.advanceFeeds(ctx); err != nil {
		return false, err
	}
	if err := c.startInquiries(ctx); err != nil {
		return false, err
	}
	if c.ledger.isBloated() {
		if err := c.ledger.compact(ctx); err != nil {
			return false, err
		}
	}
	if err := c.countBacklog(ctx); err != nil {
		return false, err
	}
	c.advanceCheckpoints()
	if err := c.releaseDue(ctx); err != nil {
		return false, err
	}
	c.advanceCheckpoints() // a checkpoint may have ended a pause
	isReading := len(c.reads)+len(c.dir.compared) > 0
	return more || isReading || len(c.dueFeeds()) > 0, nil
}

// await returns when the next step may have work. It serves at most one call.
func (c *Copier) await(ctx context.Context, more bool) {
	if more {
		c.dir.finder.Signal()
	}
	var backoff retry.Backoff
	for {
		var poll <-chan time.Time
		if len(c.fullTargets()) > 0 {
			poll = time.After(backoff.Next(retry.Poll))
		}
		select {
		case <-poll:
			if !c.mayHaveSpace() {
				continue
			}
		case call := <-c.calls:
			call()
		case <-c.dir.finder.Wake():
		case <-c.wake:
		case <-c.cfg.Copies.changed:
		case <-ctx.Done():
		}
		return
	}
}

// call runs work between two steps. It fails if the copier is not working, or ctx ends before work begins.
func (c *Copier) call(ctx context.Context, work func() error) error {
	result := make(chan error, 1)
	var backoff retry.Backoff
	for {
		if err := c.Status().Err; err != nil {
			return err
		}
		select {
		case c.calls <- func() { result <- work() }:
			return <-result
		case <-time.After(backoff.Next(retry.Poll)):
		case <-c.stopped:
			return spool.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// reset makes the next step begin with a pass. Unless the cause is in the copied directory, it also recovers as after a crash.
func (c *Copier) reset(cause error) {
	c.closeDirectory()
	if _, isSource := errors.AsType[SourceError](cause); !isSource && c.ledger != nil {
		_ = c.ledger.close() // recovery trusts no unsynced line
		c.ledger = nil
	}
}
