package copydir

import (
	"context"
	"crypto/rand"
	"errors"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// This file creates, connects and closes the parts of a Copier. No part knows the Copier. A part has one of three
// lifetimes, and refers only to parts that live at least as long:
//
//	the whole run            from New; what the copier remembers without the log
//	while the log is loaded  from recover until an error of the outbox's disk
//	while a finder runs      from watch until any error, or until the path leads to another directory

// pipeline has the parts that work on the copied directory. They live as long as its finder.
type pipeline struct {
	updater   *feedUpdater
	scanner   *scanner
	absences  *absences
	outcomes  *readOutcomes
	damage    *damageCheck
	unsettled *unsettledFiles
	writer    *copyWriter
	reads     *largeReads
	lender    *lender
	takeover  *takeover
	releaser  *releaser
	doubts    *doubts
	obsolete  *obsoleteLetters
	signals   *copiedSignals
}

// recover loads the ledger, and clears up after an interrupted batch.
func (c *Copier) recover(ctx context.Context) error {
	if c.store == nil {
		s, err := openStore(c.cfg.OpenOutbox, c.cfg.Outbox.Dir())
		if err != nil {
			return err
		}
		c.store = s
		c.mounts = mountGuard{cfg: &c.cfg, state: s.Parent}
	}
	state := c.store.Parent
	if err := c.cfg.checkStart(ctx, state); err != nil {
		return err
	}
	if err := c.cfg.Enqueue(c.store.Stage, nil); err != nil { // completes an unfinished claim
		return err
	}
	if err := c.store.SyncDirs(); err != nil {
		return err
	}
	l, err := ledger.Open(state)
	if err != nil {
		return err
	}
	c.useLedger(l)
	if err := removeFirstStart(state); err != nil {
		return err
	}
	if err := writeNeedsLogFlag(state); err != nil { // after the log, so that an interrupted first start is no loss
		return err
	}
	if _, err := c.store.clearStage(l); err != nil {
		return err
	}
	if err := errors.Join(removeLargeCopies(state), c.withheld.recover(), c.cfg.Copies.loadDiscards(state)); err != nil {
		return err
	}
	l.RecoverSetUp(c.cfg.scope())
	return c.bindToOutbox()
}

// useLedger creates the parts that live as long as a ledger.
func (c *Copier) useLedger(l *ledger.Ledger) {
	c.ledger = l
	c.backlog.invalidate()
	c.feeds = &feedSet{ledger: l, backlog: &c.backlog, isTree: c.cfg.Intake.Tree}
	c.withheld = &withheldSet{
		dir:      c.store.withheld,
		ledger:   l,
		copies:   c.cfg.Copies,
		history:  c.history,
		passes:   &c.passes,
		enqueue:  c.cfg.Enqueue,
		isMarker: c.cfg.isMarker,
	}
	c.buffers = &buffers{
		limit:       c.cfg.BufferBytes,
		outbox:      c.cfg.Outbox,
		ledger:      l,
		pausedSizes: c.withheld.pausedSizes,
		unwritable:  &c.unwritable,
		workers:     workerPools{freeSlots: c.cfg.FreeSlots, eachFailed: c.cfg.EachFailedAtWorkers},
		holds:       map[ledger.FeedID]Hold{},
		usage:       map[string]*usage{},
	}
}

func (c *Copier) closeLedger() {
	if c.ledger == nil {
		return
	}
	_ = c.ledger.Close() // recovery trusts no unsynced line
	c.ledger = nil
	c.feeds = nil
	c.withheld = nil
	c.buffers = nil
}

// bindToOutbox rewinds the feeds if the log has outlived its queues, as after the restore of a backup. The files that may
// have been queued there are sent again.
func (c *Copier) bindToOutbox() error {
	previous := c.ledger.Outbox()
	id := c.cfg.Outbox.SpoolID().String()
	if previous == id {
		return nil
	}
	hasQueues := c.cfg.IsFormerID != nil && c.cfg.IsFormerID(previous)
	if !hasQueues {
		if previous != "" {
			c.cfg.Logger.Info("the record of copied files belongs to a lost outbox; sending the files again that it does not show as delivered")
			c.ledger.BeginRestore()
		}
		c.ledger.RewindFeeds()
	}
	c.ledger.SetOutbox(id)
	return c.ledger.Commit()
}

// openDirectory opens the directory at the configured path. It starts a new finder if that is another directory than before,
// or if the mounts below it have changed.
func (c *Copier) openDirectory() error {
	return c.monitor.Run(func() error {
		opened, err := c.openSource()
		if err != nil {
			return err
		}
		st, err := opened.Self()
		if err != nil {
			return errors.Join(err, opened.Close())
		}
		mounts, err := c.mounts.checkSubmounts(opened)
		if err != nil {
			return errors.Join(err, opened.Close())
		}
		if c.dir != nil && c.dir.isWatching(st, mounts) {
			return c.dir.resume(opened)
		}
		c.closeDirectory()
		return c.watch(opened, st, mounts)
	})
}

// openSource opens the copied directory. It is safe for concurrent use.
func (c *Copier) openSource() (disk.Dir, error) { return c.monitor.Wrap(c.cfg.OpenSource)(c.cfg.Dir) }

// watch takes ownership of the opened directory, and starts a finder in it.
func (c *Copier) watch(opened disk.Dir, identity disk.Stat, mounts submounts) error {
	if err := c.mounts.checkMount(); err != nil {
		_ = opened.Close() // it was not read
		return err
	}
	c.dir = newSourceDir(&c.cfg, opened, identity, mounts, c.ledger.Records())
	c.dir.isBlocked = c.unwritable.blocksAll
	c.dir.startFinder(c.feeds.route, c.Scan)
	c.pipeline = c.newPipeline()
	c.dir.demandFor = c.pipeline.unsettled.demandFor
	return nil
}

func (c *Copier) closeDirectory() {
	if c.dir == nil {
		return
	}
	c.inquiries.endAll()
	c.pipeline.reads.endAll()
	c.pipeline.lender.close()
	c.dir.close()
	c.dir = nil
	c.pipeline = nil
}

func (c *Copier) newPipeline() *pipeline {
	p := &pipeline{}
	p.absences = &absences{
		ledger:  c.ledger,
		dir:     c.dir,
		backlog: &c.backlog,
		copies:  c.cfg.Copies,
		inputs:  c.cfg.Inputs,
		missed:  &c.missed,
		torn:    c.torn,
		onGone:  c.checkpoints.countLoss,
	}
	p.doubts = &doubts{ledger: c.ledger, dir: c.dir, isMarker: c.cfg.isMarker}
	p.obsolete = &obsoleteLetters{cfg: &c.cfg, ledger: c.ledger, feeds: c.feeds, dir: c.dir, beforeDrop: c.checkpoints.restart}
	p.signals = &copiedSignals{ledger: c.ledger, dir: c.dir, mounts: c.mounts, isMarker: c.cfg.isMarker}
	p.damage = &damageCheck{ledger: c.ledger, feeds: c.feeds, dir: c.dir, logger: c.cfg.Logger}
	p.outcomes = &readOutcomes{
		ledger:    c.ledger,
		dir:       c.dir,
		damage:    p.damage,
		absences:  p.absences,
		torn:      c.torn,
		outboxDir: c.cfg.Outbox.Dir(),
	}
	p.unsettled = &unsettledFiles{dir: c.dir, feeds: c.feeds, isAsked: c.checkpoints.askFor, byName: map[string]unsettledFile{}}
	p.writer = &copyWriter{dir: c.dir, unsettled: p.unsettled, history: c.history, checkMode: c.store.checkMode}
	p.reads = &largeReads{
		ledger: c.ledger,
		feeds:  c.feeds,
		dir:    c.dir,
		store:  c.store,
		writer: p.writer,
		byLane: map[ledger.Lane]*largeRead{},
	}
	p.lender = c.newLender(p)
	p.reads.lentBytes = p.lender.unwritten
	p.takeover = &takeover{
		ledger:    c.ledger,
		feeds:     c.feeds,
		inquiries: c.inquiries,
		outbox:    c.cfg.Outbox,
		isQueued:  c.cfg.Copies.isQueued,
		isLeftOut: c.dir.isLeftOut,
		isMarker:  c.cfg.isMarker,
	}
	p.updater = &feedUpdater{
		ledger:    c.ledger,
		feeds:     c.feeds,
		buffers:   c.buffers,
		withheld:  c.withheld,
		backlog:   &c.backlog,
		finder:    c.dir.finder,
		logger:    c.cfg.Logger,
		freeSpace: p.reads.freeSpace,
		onDue:     c.checkpoints.restart,
	}
	p.scanner = &scanner{
		signals:    p.signals,
		cfg:        &c.cfg,
		ledger:     c.ledger,
		dir:        c.dir,
		feeds:      c.feeds,
		reads:      p.reads,
		outcomes:   p.outcomes,
		absences:   p.absences,
		damage:     p.damage,
		doubts:     p.doubts,
		history:    c.history,
		backlog:    &c.backlog,
		unsettled:  p.unsettled,
		torn:       c.torn,
		modes:      &c.modes,
		onVersion:  c.checkpoints.followVersion,
		onProgress: c.showProgress,
	}
	p.releaser = &releaser{
		ledger:    c.ledger,
		feeds:     c.feeds,
		dir:       c.dir,
		withheld:  c.withheld,
		outbox:    c.cfg.Outbox,
		history:   c.history,
		passes:    &c.passes,
		last:      &c.lastRelease,
		isMarker:  c.cfg.isMarker,
		isFull:    c.buffers.isFull,
		isAwaited: c.checkpoints.hasEndedPause,
	}
	p.releaser.incomplete = &incompleteMarkers{
		ledger:   c.ledger,
		dir:      c.dir,
		withheld: c.withheld,
		passes:   &c.passes,
		outcomes: p.outcomes,
		logger:   c.cfg.Logger,
		onLost:   c.checkpoints.countLostMarker,
	}
	return p
}

func (c *Copier) newLender(p *pipeline) *lender {
	l := &lender{
		cfg:        &c.cfg,
		ledger:     c.ledger,
		dir:        c.dir,
		store:      c.store,
		reads:      p.reads,
		outcomes:   p.outcomes,
		damage:     p.damage,
		history:    c.history,
		unsettled:  p.unsettled,
		wake:       func() { await.Signal(c.wake) },
		onWithdraw: c.checkpoints.takeBack,
		paces:      map[string]*pace{},
		canClone:   map[uint64]bool{},
	}
	l.load()
	return l
}

// newBatch returns an empty batch, and the staging that takes its copies.
func (c *Copier) newBatch() (*batch, *staging) {
	p := c.pipeline
	s := &staging{
		ledger:   c.ledger,
		store:    c.store,
		buffers:  c.buffers,
		writer:   p.writer,
		reads:    p.reads,
		lender:   p.lender,
		outcomes: p.outcomes,
		enqueue:  c.cfg.Enqueue,
		damage:   p.damage,
		onFile:   c.showStaging,
		id:       rand.Text()[:13],
		free:     p.reads.freeSpace(),
		names:    map[ledger.TargetSet][]string{},
	}
	s.withholding = &withholding{
		set:       c.withheld,
		stage:     c.store.Stage,
		finder:    c.dir.finder,
		buffers:   c.buffers,
		history:   c.history,
		isMarker:  c.cfg.isMarker,
		isQueued:  c.cfg.Copies.isQueued,
		replaces:  c.feeds.replaces,
		overtaken: map[string]ledger.WithheldCopy{},
	}
	b := &batch{
		ledger:         c.ledger,
		feeds:          c.feeds,
		dir:            c.dir,
		buffers:        c.buffers,
		unwritable:     &c.unwritable,
		unsettled:      p.unsettled,
		backlog:        &c.backlog,
		reads:          p.reads,
		takeover:       p.takeover,
		outcomes:       p.outcomes,
		staging:        s,
		endsCheckpoint: c.checkpoints.endsAt,
		served:         map[*ledger.Feed]bool{},
		waiting:        map[*ledger.Feed]bool{},
	}
	return b, s
}
