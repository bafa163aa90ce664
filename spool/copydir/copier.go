package copydir

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// Copier sends the files of one directory. Its methods are safe for concurrent use, and only Run accesses a disk.
//
// It takes requests from other goroutines, calls its parts in the order of a step, and shows the result. The parts make
// the decisions; parts.go connects them.
type Copier struct {
	cfg     Config
	monitor disk.Monitor  // of the copied directory
	wake    chan struct{} // causes another step
	calls   chan func()   // run between two steps
	stopped chan struct{}
	modes   modeChanges

	mu    sync.Mutex // guards the next two fields
	asked requests
	view  view

	// Run owns the remaining fields. These parts last for the whole run.
	checkpoints checkpoints
	inquiries   *inquiries
	backlog     backlog
	unwritable  unwritableDirs
	history     changeHistory
	passes      markerPasses
	lastRelease releaseCheck
	missed      missedFiles
	torn        tornFiles
	store       *store // nil until it is locked
	mounts      mountGuard

	// These parts are nil until recovery, and after an error of the outbox's disk.
	ledger   *ledger.Ledger
	feeds    *feedSet
	buffers  *buffers
	withheld *withheldSet

	// These parts are nil while the copied directory cannot be used.
	dir      *sourceDir
	pipeline *pipeline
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
	if cfg.Inputs == nil {
		cfg.Inputs = NewInputs()
	}
	c := &Copier{
		cfg:     cfg,
		wake:    make(chan struct{}, 1),
		calls:   make(chan func()),
		stopped: make(chan struct{}),
		asked:   requests{routes: &routes, inboxes: map[string]Inbox{}, accepts: map[string]spool.Acceptance{}},
		history: changeHistory{},
		passes:  markerPasses{needed: map[string]int{}},
		missed:  missedFiles{logger: cfg.Logger},
		torn:    tornFiles{},
	}
	c.checkpoints = checkpoints{
		outbox:       cfg.Outbox,
		isMarker:     c.cfg.isMarker,
		onUnpause:    c.lastRelease.allowNow,
		beforeChange: func() { c.showStatus(nil) },
	}
	c.inquiries = &inquiries{
		takeOver:      cfg.TakeOver,
		verify:        cfg.Verify,
		openSource:    c.openSource,
		checksWriters: cfg.Intake.Ready.ChecksWriters(),
		onChange:      func() { await.Signal(c.wake) },
		hashing:       make(chan struct{}, maxHashing),
		byFeed:        map[*ledger.Feed]*inquiry{},
	}
	return c
}

// SetRoutes replaces the routes. New rules apply to the versions that are found afterwards.
func (c *Copier) SetRoutes(routes Routes) { c.ask(func(r *requests) { r.routes = &routes }) }

func (c *Copier) latestRoutes() *Routes {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.asked.routes
}

// SetInbox states that a target is an inbox that replaces files. The target gets the current files that it lacks: those from
// before it joined, or all of them if the id has changed or the rollbacks have increased. The zero Inbox states
// that the target does not replace files.
func (c *Copier) SetInbox(target string, in Inbox) {
	c.ask(func(r *requests) { r.inboxes[target] = in })
}

// SetAcceptance states what the inbox of a queue accepts. In a tree, a new target waits for the first call.
func (c *Copier) SetAcceptance(queue string, accepts spool.Acceptance) {
	c.ask(func(r *requests) { r.accepts[queue] = accepts })
}

// ScanOnSchedule requests a pass over the directory. A large directory skips some requests; see scanPausePerFile.
func (c *Copier) ScanOnSchedule() { c.ask(func(r *requests) { r.scan = true }) }

// Scan requests a pass that is not skipped. [Status.IsUpToDate] reports its end.
func (c *Copier) Scan() { c.ask(func(r *requests) { r.forceScan = true }) }

// NewCheckpoint requests a pass. If a file keeps changing, every target gets its next version. The caller must close the
// result.
func (c *Copier) NewCheckpoint() *Checkpoint {
	return c.addCheckpoint(&Checkpoint{takesUnsettled: true})
}

// NewSettledCheckpoint is like NewCheckpoint, but a target that keeps its files gets no unsettled version.
func (c *Copier) NewSettledCheckpoint() *Checkpoint { return c.addCheckpoint(&Checkpoint{}) }

// SkipFailed makes a checkpoint stop waiting for the files that count as failed, now and later.
func (c *Copier) SkipFailed(p *Checkpoint) {
	p.skipsFailed.Store(true)
	await.Signal(c.wake)
}

func (c *Copier) addCheckpoint(p *Checkpoint) *Checkpoint {
	p.onClose = c.removeCheckpoint
	c.ask(func(r *requests) { r.checkpoints = append(slices.Clone(r.checkpoints), p) })
	return p
}

func (c *Copier) removeCheckpoint(p *Checkpoint) {
	c.ask(func(r *requests) {
		r.checkpoints = slices.DeleteFunc(slices.Clone(r.checkpoints), func(other *Checkpoint) bool { return other == p })
	})
}

// Resend durably adds files to the backlog again, including skipped files. After an error, it may have added some of them.
func (c *Copier) Resend(ctx context.Context, req Resend) error {
	if err := c.call(ctx, func() error { return nil }); err != nil { // the step after it applies the latest routes
		return err
	}
	return c.call(ctx, func() error {
		err := c.feeds.resend(ctx, req, c.cfg.excludes, c.cfg.Outbox.Conflicts())
		if err != nil {
			c.reset(err)
		}
		return err
	})
}

// checkOriginal lets the records follow what a verification has read, and reports whether the file is damaged.
func (c *Copier) checkOriginal(ctx context.Context, f *comparedFile) (isDamaged bool, _ error) {
	err := c.call(ctx, func() error {
		if err := c.openDirectory(); err != nil {
			return err
		}
		defer c.dir.release()
		isDamaged = errors.Is(c.pipeline.outcomes.applyCompared(f), errDamaged)
		err := c.ledger.Commit()
		if err != nil {
			c.reset(err)
		}
		return err
	})
	return isDamaged, err
}

// Monitor returns the monitor of the operations on the copied directory.
func (c *Copier) Monitor() *disk.Monitor { return &c.monitor }

func (c *Copier) ask(change func(*requests)) {
	c.mu.Lock()
	change(&c.asked)
	c.mu.Unlock()
	await.Signal(c.wake)
}

func (c *Copier) takeRequests() requests {
	c.mu.Lock()
	defer c.mu.Unlock()
	taken := c.asked
	taken.accepts = maps.Clone(taken.accepts)
	taken.inboxes = maps.Clone(taken.inboxes)
	c.view.IsUpToDate = c.view.IsUpToDate && !taken.forceScan
	c.asked.scan = false
	c.asked.forceScan = false
	return taken
}

// Run copies files until ctx ends. It retries after every error, which Status reports. If the directory hangs, Run returns
// only when it responds again, and changes nothing then. Run may be called once.
func (c *Copier) Run(ctx context.Context) {
	defer close(c.stopped)
	defer c.inquiries.wait()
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
			c.showStatus(err)
			policy := retry.Work
			if errors.Is(err, ErrLogLost) { // the check is cheap, and an operator waits for it
				policy = retry.Control
			}
			await.Sleep(ctx, backoff.Next(policy))
			continue
		}
		c.showStatus(nil)
		if !more && c.dir.finder.Stats().Waiting[intake.Settling].N == 0 {
			backoff.Reset() // no earlier, because the steps after a recovery may lead to the same error
		}
		c.awaitWork(ctx, more)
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
	if err := c.load(ctx); err != nil {
		return false, err
	}
	if err := c.cfg.Copies.finishDiscards(c.store.Parent, c.ledger); err != nil {
		return false, err
	}
	if err := c.openDirectory(); err != nil || ctx.Err() != nil {
		return false, cmp.Or(ctx.Err(), error(SourceError{err}))
	}
	defer c.dir.release()
	defer func() { c.dir.finder.ScheduleWake(c.lastRelease.next) }()

	if err := c.applyRequests(ctx); err != nil {
		return false, err
	}
	if err := c.pipeline.lender.review(ctx); err != nil {
		return false, err
	}
	more, err = c.findVersions(ctx)
	if err != nil {
		return false, err
	}
	if err := c.copyVersions(ctx); err != nil {
		return false, err
	}
	if c.ledger.IsBloated() {
		if err := c.ledger.Compact(ctx); err != nil {
			return false, err
		}
	}
	if err := c.backlog.recount(ctx, c.ledger, c.feeds.isDue); err != nil {
		return false, err
	}
	c.checkpoints.advance(c.ledger)
	if err := c.pipeline.releaser.releaseDue(ctx); err != nil {
		return false, err
	}
	c.checkpoints.advance(c.ledger) // a checkpoint may have ended a pause
	return more || c.pipeline.reads.isBusy() || len(c.dueFeeds()) > 0, nil
}

// load loads the log if necessary. It does not access the copied directory, which may hang.
func (c *Copier) load(ctx context.Context) error {
	defer c.cfg.Inputs.markLoaded()
	if c.ledger == nil {
		if err := c.recover(ctx); err != nil {
			return err
		}
	}
	return c.indexInputs(ctx)
}

// applyRequests brings the checkpoints, the finder and the feeds up to date with the calls of other goroutines.
func (c *Copier) applyRequests(ctx context.Context) error {
	asked := c.takeRequests()
	c.checkpoints.follow(asked.checkpoints, c.dir.finder)
	if hasOpened := c.unwritable.update(c.cfg.Outbox.DeadLetters().Obstacles(), c.cfg.BufferBytes); hasOpened {
		c.dir.finder.Rescan()
	}
	c.dir.schedule(asked, asked.routes != c.feeds.routes)
	if err := c.pipeline.updater.update(ctx, asked); err != nil {
		return err
	}
	if err := c.indexInputs(ctx); err != nil { // the routes may have a new pool
		return err
	}
	return c.backlog.recount(ctx, c.ledger, c.feeds.isDue) // the first step must not read a large file with an empty count
}

// findVersions performs step P1, and updates the parts if that has ended a pass.
func (c *Copier) findVersions(ctx context.Context) (more bool, err error) {
	if err := c.pipeline.signals.recognize(ctx); err != nil {
		return false, err
	}
	more, err = c.pipeline.scanner.discover(ctx)
	if err != nil {
		return false, err
	}
	pass := c.dir.takeEndedPass()
	if pass == nil {
		return more, nil
	}
	c.backlog.endPass()
	c.passes.endPass()
	c.pipeline.signals.endPass(pass.newest)
	c.history.forgetQuiet(c.ledger.Records())
	c.ledger.RecordSetUp(c.cfg.scope(), latest(time.Now(), pass.newest))
	c.dir.forgetFinished()
	forgetLosses(c.ledger, c.cfg.Outbox.Conflicts(), c.cfg.Copies)
	absenceErr := c.pipeline.absences.applyPass(ctx, *pass)
	originErr := c.dir.updateOrigin(c.mounts, *pass)
	return more, cmp.Or(absenceErr, originErr)
}

// copyVersions advances the feeds, and the reads and inquiries for which feeds wait.
func (c *Copier) copyVersions(ctx context.Context) error {
	p := c.pipeline
	if err := p.reads.advance(ctx, p.scanner.admit); err != nil {
		return err
	}
	p.takeover.collect()
	if err := c.advanceFeeds(ctx); err != nil {
		return err
	}
	p.obsolete.drop(ctx)
	p.doubts.endRestore()
	return p.takeover.ask(ctx)
}

// advanceFeeds gives each due feed one batch. Feeds at nearby entries share it, so a broadcast reads a file once.
func (c *Copier) advanceFeeds(ctx context.Context) error {
	if err := c.buffers.update(c.pipeline.reads.freeSpace, false); err != nil {
		return err
	}
	for due := c.dueFeeds(); len(due) > 0; {
		c.checkpoints.advance(c.ledger)
		b, staged := c.newBatch()
		reached, err := b.fill(ctx, due)
		if err != nil {
			return err
		}
		if err := staged.queue(ctx); err != nil {
			return err
		}
		c.backlog.markQueued(c.ledger, b.taken)
		if staged.hasWithheld() {
			c.showStatus(nil)
		}
		c.showProgress() // the outbox now counts the batch
		due = due[reached:]
	}
	return nil
}

// dueFeeds returns no feed while the directory is empty, because its files may only be unmounted.
func (c *Copier) dueFeeds() []*ledger.Feed {
	if c.dir.isEmpty {
		return nil
	}
	return c.feeds.due()
}

// queuePaused ends the pauses of withheld versions. It is for a copier that will not see their next versions soon.
func (c *Copier) queuePaused(ctx context.Context) error {
	if c.ledger == nil {
		return nil
	}
	return c.withheld.queuePaused(ctx)
}

// awaitWork returns when the next step may have work. It serves at most one call.
func (c *Copier) awaitWork(ctx context.Context, more bool) {
	if more {
		c.dir.finder.Signal()
	}
	var review <-chan time.Time
	if len(c.pipeline.lender.open) > 0 {
		review = time.After(reviewInterval)
	}
	var backoff retry.Backoff
	for {
		var poll <-chan time.Time
		if len(c.buffers.fullTargets()) > 0 {
			poll = time.After(backoff.Next(retry.Poll))
		}
		select {
		case <-poll:
			if !c.buffers.mayHaveRoom(c.pipeline.reads.freeSpace) {
				continue
			}
		case call := <-c.calls:
			call()
		case <-c.dir.finder.Wake():
		case <-c.wake:
		case <-review:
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

// AwaitStep returns when a step has applied all earlier calls. A checkpoint then includes the refills that they have started.
// It fails only if ctx ends or the copier stops.
func (c *Copier) AwaitStep(ctx context.Context) error {
	for range 2 { // a whole step runs between two calls
		select {
		case c.calls <- func() {}:
		case <-c.stopped:
			return spool.ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// reset makes the next step begin with a pass. Unless the cause is in the copied directory, it also recovers as after a crash.
func (c *Copier) reset(cause error) {
	c.closeDirectory()
	if _, isSource := errors.AsType[SourceError](cause); !isSource {
		c.closeLedger()
	}
}

// saveDiscarded is finishDiscards for a copier that stops.
func (c *Copier) saveDiscarded() {
	if err := c.cfg.Copies.finishLastDiscards(c.store.Parent); err != nil {
		c.cfg.Logger.Warn("cannot record which copies were dropped, so their files may count as delivered", "err", err, "remedy", "resend them if they are needed")
	}
}
