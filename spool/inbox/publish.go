package inbox

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

const (
	// maxGroupFiles is the maximum number of files in one transaction.
	maxGroupFiles = 1024
	// syncFailureInterval is the period in which two failed syncs stop the inbox. It then rejects
	// files until a disk test succeeds.
	syncFailureInterval = time.Minute
)

// publisher implements group commit. One goroutine takes all waiting items through the steps
// together, and items that arrive meanwhile form the next group. There is no timer. Under low load
// a group has one item and no delay, and under high load the groups grow.
type publisher struct {
	in     *Inbox
	wake   chan struct{}   // capacity 1: there is work, or the inbox failed
	ctx    context.Context // canceled by stop
	cancel context.CancelFunc
	wg     sync.WaitGroup
	flush  atomic.Bool // commit the pending watermarks even if no file waits

	mu              sync.Mutex
	waiting         []*staging // bounded by the number of stagings in PublishAll
	lastSyncFailure time.Time  // time of the last failed sync

	// workMu is held by the goroutine while it works, and by calls that must run between two groups.
	// It guards the fields below. It is not needed while the inbox is being opened or after it has stopped.
	workMu      sync.Mutex
	published   []row      // rows of published files that await S9; Follow imports them too
	sweeps      []epochKey // epochs that still have settled rows to drop
	hadConflict bool       // the last group had a name conflict, so the next checks its names first

	ledgerUnusable bool // see reopenLedger
}

func newPublisher(in *Inbox) *publisher {
	p := &publisher{in: in, wake: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	return p
}

func (p *publisher) start() {
	p.wg.Go(func() {
		p.publishLoop()
		p.finalCommit()
	})
}

// stop ends the goroutine. No item may be waiting.
func (p *publisher) stop() {
	p.cancel()
	p.wg.Wait()
}

// add performs S3 for the items and queues them together. Items beyond maxGroupFiles go into a later
// group.
func (p *publisher) add(group []*staging) {
	if len(group) == 0 {
		return
	}
	p.in.syncer.sync(group)
	group = reportRejected(group)
	p.mu.Lock()
	p.waiting = append(p.waiting, group...)
	p.mu.Unlock()
	await.Signal(p.wake)
}

// flushWatermarks makes the publisher commit pending watermarks without waiting for a file. It does not block.
func (p *publisher) flushWatermarks() {
	if p.in.index.hasWatermarks() {
		p.flush.Store(true)
		await.Signal(p.wake)
	}
}

// forgetKeys durably deletes the rows of published items, between two groups.
func (p *publisher) forgetKeys(keys []itemKey) error {
	return p.runBetweenGroups(func() error { return p.deleteRows(keys) })
}

// runBetweenGroups calls write with workMu held. An error makes the inbox unavailable until it has recovered.
func (p *publisher) runBetweenGroups(write func() error) error {
	p.workMu.Lock()
	defer p.workMu.Unlock()
	if err := p.in.index.unavailableErr(); err != nil {
		return err
	}
	if err := write(); err != nil {
		p.fail(err)
		return fmt.Errorf("%w: %w", spool.ErrIO, err)
	}
	return nil
}

// deleteRows deletes the rows of published items. The caller holds workMu.
func (p *publisher) deleteRows(keys []itemKey) error {
	if err := p.commit(nil); err != nil { // S9 of the last group would otherwise restore its rows
		return err
	}
	return p.write(ledgerWrite{forget: keys})
}

// dequeue removes up to maxGroupFiles waiting items and returns them as the next group. It takes more
// if it would otherwise split a chain.
func (p *publisher) dequeue() []*staging {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := min(maxGroupFiles, len(p.waiting))
	for n < len(p.waiting) && p.waiting[n].follows != nil {
		n++
	}
	group := p.waiting[:n:n]
	p.waiting = append([]*staging(nil), p.waiting[n:]...)
	return group
}

// publishLoop runs until stop is called. While the inbox is unavailable, it rejects waiting items
// and tries to recover.
func (p *publisher) publishLoop() {
	for {
		if p.in.index.unavailableErr() != nil {
			if !p.awaitRecovery() {
				return
			}
			continue
		}
		if p.work() {
			continue
		}
		select {
		case <-p.wake:
		case <-p.ctx.Done():
			return
		}
	}
}

// finalCommit brings the ledger up to date at shutdown. If it fails, recovery reaches the same state.
func (p *publisher) finalCommit() {
	if p.in.index.unavailableErr() != nil {
		return // the state of the ledger is unknown until recovery has run
	}
	if err := p.write(p.pendingWrite()); err != nil {
		p.in.log.Warn("cannot update the ledger at shutdown; the next start will update it", "err", err)
		return
	}
	p.published = nil
}

// work publishes the next group. It reports whether there may be more work.
func (p *publisher) work() bool {
	p.workMu.Lock()
	defer p.workMu.Unlock()
	if p.in.index.unavailableErr() != nil { // runBetweenGroups may have failed while it held workMu
		return true
	}
	group := p.dequeue()
	flush := p.flush.Swap(false)
	maintainsRuns := p.in.runs.isDue.Swap(false)
	if hasWork := len(group) > 0 || len(p.sweeps) > 0 || flush || maintainsRuns; !hasWork {
		return false
	}
	for {
		n := distinctPrefix(group)
		if hasChain(group) && hasResult(group) { // results take other steps than the files between them
			n = 1
		}
		p.publishGroup(reportRejected(group[:n]))
		group = group[n:]
		if len(group) == 0 {
			break
		}
	}
	if maintainsRuns && p.in.index.unavailableErr() == nil {
		if err := p.in.runs.maintain(false); err != nil {
			p.fail(err)
		}
	}
	return true
}

// signal wakes the goroutine.
func (p *publisher) signal() { await.Signal(p.wake) }

// pendingWrite returns the changes that the next transaction must include: S9 for earlier groups,
// and the pending watermarks.
func (p *publisher) pendingWrite() ledgerWrite {
	return ledgerWrite{delivered: p.published, watermarks: p.in.index.takeWatermarks(), records: p.in.singles.changes()}
}

// publishGroup performs S4 to S8 for a group, and S9 for the previous group. Each step finishes for
// all items before the next step begins.
func (p *publisher) publishGroup(group []*staging) {
	in := p.in
	if err := in.dirs.checkInPlace(); err != nil {
		p.fail(err)
	}
	group = p.publishResults(group)
	if err := in.index.unavailableErr(); err != nil {
		failAll(group, err)
		return
	}
	if err := p.syncNames(group); err != nil {
		p.syncFailed(err)
		failAll(group, diskError(err))
		return
	}
	defer in.dirs.root.Hold()()
	names := newRenamer(in)
	names.checkFirst = p.hadConflict || hasChain(group) || hasDuplicateNames(group) // a conflict at the rename would end a chain
	for _, s := range group {
		in.singles.examine(s)
		s.rejection = names.choose(s)
	}
	group = reportRejected(group)
	in.index.recordPrepare(group)
	// S5: once the rows are committed, recovery would publish the items even after a crash.
	if err := p.commit(group); err != nil {
		p.resolveInDoubt(group, err)
		return
	}
	if len(group) == 0 {
		return
	}
	disk.Crash(disk.PointPrepared)
	if err := p.moveGroup(names, group); err != nil {
		p.resolveInDoubt(group, err)
	}
	p.hadConflict = names.sawConflict
}

// publishResults takes the steps of runs for the results in a group, and returns the other items.
func (p *publisher) publishResults(group []*staging) (others []*staging) {
	if !hasResult(group) || p.in.index.unavailableErr() != nil {
		return group
	}
	var results []*staging
	for _, s := range group {
		if s.isOfRun() {
			results = append(results, s)
		} else {
			others = append(others, s)
		}
	}
	if err := p.in.runs.publish(results); err != nil {
		p.fail(err)
		failAll(slices.DeleteFunc(results, (*staging).hasOutcome), err)
	}
	return others
}

// commitRecords writes changes to the records of runs, together with the changes that are due. published has the results
// that they record as published.
func (p *publisher) commitRecords(changes []recordChange, published []row) error {
	w := p.pendingWrite()
	w.records = append(append(w.records, changes...), func(tx *bbolt.Tx) error { return storeLast(tx, published) })
	if len(published) > 0 {
		p.in.counts.last.Store(p.in.cfg.seams.now().Unix())
	}
	return p.writePending(w)
}

// commit writes the PREPARED rows of a group, together with the changes that are due.
func (p *publisher) commit(group []*staging) error {
	tags, err := p.in.tags.changesFor(group)
	if err != nil {
		return err
	}
	w := p.pendingWrite()
	w.tags = tags
	if p.in.cfg.isMirror() {
		w.tallies = p.in.tallies.after(group)
	}
	w.prepare = make([]row, 0, len(group))
	for _, s := range group {
		w.prepare = append(w.prepare, s.row)
	}
	return p.writePending(w)
}

// writePending is write for a transaction that includes pendingWrite.
func (p *publisher) writePending(w ledgerWrite) error {
	if err := p.write(w); err != nil {
		return err
	}
	if len(w.delivered) > 0 {
		disk.Crash(disk.PointDelivered)
	}
	p.published = nil
	p.in.singles.recordCommit()
	if len(w.watermarks) > 0 {
		p.in.parts.dropIdle(false)
	}
	return nil
}

// write commits a transaction, which also deletes the next batch of obsolete rows. The caller holds
// workMu or is opening the inbox.
func (p *publisher) write(w ledgerWrite) error {
	in := p.in
	w.sweep = p.sweeps
	w.now = in.cfg.seams.now()
	if w.empty() {
		return nil
	}
	if len(w.prepare) > 0 {
		in.counts.last.Store(w.now.Unix())
	}
	w.times = in.counts.encodeTimes()
	w.owners = in.owners.uncommitted()
	left, err := in.ledger.Load().write(w)
	if err != nil {
		return err
	}
	p.sweeps = left
	in.index.recordCommit(w)
	in.owners.recordCommit(w.owners)
	in.tallies.recordCommit(w.tallies)
	return nil
}

// syncNames performs S4. Each file's entry in stage/ must be durable before its row. Otherwise
// recovery would treat a lost stage file as published.
func (p *publisher) syncNames(group []*staging) error {
	if slices.ContainsFunc(group, func(s *staging) bool { return !s.nameDurable }) {
		if err := p.in.dirs.stage.Sync(); err != nil {
			return err
		}
	}
	if len(group) > 0 {
		disk.Crash(disk.PointStageDir)
	}
	return nil
}

// moveGroup performs S6 to S8 for items with a PREPARED row. After an error it is unknown whether
// the items without a result are in the inbox.
func (p *publisher) moveGroup(names *renamer, group []*staging) error {
	now := p.in.cfg.seams.now()
	done, failed, err := names.rename(group, func() { disk.Crash(disk.PointPublishedSome) }) // S6
	if err != nil {
		return err
	}
	if len(done) > 0 {
		if err := p.issueReceipts(done, now); err != nil {
			return err
		}
	}
	if len(failed) == 0 {
		return nil
	}
	// Delete the rows before reporting the rejection. The sender may then send the item to another
	// collector, so a restart here must not publish it.
	var w ledgerWrite
	for _, s := range failed {
		w.undo = append(w.undo, s.row.key)
	}
	if err := p.write(w); err != nil {
		return err
	}
	reportRejected(failed)
	return nil
}

// issueReceipts performs S7 and S8 for items that were renamed at the given time.
func (p *publisher) issueReceipts(done []*staging, at time.Time) error {
	in := p.in
	disk.Crash(disk.PointPublished)
	// S7: until the inbox is synced, a power cut may undo the renames.
	if err := in.dirs.root.Sync(); err != nil {
		in.counts.syncFailures.Add(1)
		return err
	}
	disk.Crash(disk.PointInboxSynced)
	p.published = slices.Grow(p.published, len(done))
	publications := make([]Publication, 0, len(done))
	for _, s := range done {
		s.row.publishedAt(at)
		p.published = append(p.published, s.row)
		publications = append(publications, s.row.publication())
		in.counts.addPublished(s.row)
		in.singles.recordPublished(s)
		in.obstacles.recordPublished(s.row.publishedAs)
	}
	in.cfg.Published(publications)
	for _, s := range done { // S8
		s.sendResult(in.receiptOf(s.row, false), nil)
	}
	disk.Crash(disk.PointAnswered)
	return nil
}

// reportRejected sends each rejected item its error and returns the remaining items. It also rejects
// the items that follow a rejected one.
func reportRejected(group []*staging) (rest []*staging) {
	for _, s := range group {
		if s.rejection == nil && s.isBehindRejected() {
			s.rejection = spool.ErrBehind
		}
		if s.rejection != nil {
			s.sendResult(spool.Receipt{}, s.rejection)
		} else {
			rest = append(rest, s)
		}
	}
	return rest
}

func failAll(group []*staging, err error) {
	for _, s := range group {
		s.sendResult(spool.Receipt{}, err)
	}
}
