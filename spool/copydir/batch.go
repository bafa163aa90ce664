package copydir

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/retry"
	"github.com/bucket-relay/bucket-relay/spool/sidecar"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

const (
	// A batch ends at batchBytes or batchRecipients, so that sending starts early and memory is bounded.
	batchBytes      = 32 << 20
	batchRecipients = 1 << 16
	// minSyncAll is the number of entries from which a batch shares one sync of the file system.
	minSyncAll = 16
	// maxScanWait is how long a batch waits for a program that has opened its staged files, such as a virus scanner.
	maxScanWait = time.Minute
)

var errNotQueued = errors.New("cannot move copies into their queues; the node's log has the cause")

// batch performs the steps P2 to P4 for consecutive entries.
type batch struct {
	*Copier
	id          string // distinguishes its staged files from the files of a recorded batch
	free        disk.Space
	syncsAll    bool
	files       []outbox.Staged
	staged      map[targetSet][]string
	served      map[*feed]bool // the feeds that have taken an entry
	waiting     map[*feed]bool // the feeds that have stopped at an entry
	taken       []entry        // no feed wants them any more
	hasWithheld bool
	overtaken   map[string]withheld // by file; they are queued before the staged files
	obsolete    []string            // withheld files that no target needs
	bytes       int64
	recipients  int
}

// advanceFeeds gives each due feed one batch. Feeds at nearby entries share it, so a broadcast reads a file once.
func (c *Copier) advanceFeeds(ctx context.Context) error {
	if err := c.updateUsage(false); err != nil {
		return err
	}
	for due := c.dueFeeds(); len(due) > 0; {
		c.advanceCheckpoints()
		b := &batch{Copier: c, id: rand.Text()[:13], free: c.space(), staged: map[targetSet][]string{}, served: map[*feed]bool{}}
		b.overtaken = map[string]withheld{}
		b.waiting = map[*feed]bool{}
		reached, err := b.fill(ctx, due)
		if err != nil {
			return err
		}
		if err := b.queue(ctx); err != nil {
			return err
		}
		c.markQueued(b.taken)
		if b.hasWithheld {
			c.publish(nil)
		}
		c.publishProgress() // the outbox now counts the batch
		due = due[reached:]
	}
	return nil
}

// fill stages the entries from the cursor of the first feed on, and returns how many of the feeds it has reached.
func (b *batch) fill(ctx context.Context, due []*feed) (reached int, err error) {
	entries, err := b.ledger.log.entriesFrom(due[0].Cursor)
	if err != nil {
		return 0, err
	}
	if len(entries) == 0 { // a compaction has removed the last entries
		entries = []entry{{Seq: b.ledger.head - 1}}
	}
	b.syncsAll = len(entries) >= minSyncAll && b.canSyncAll()
	for _, e := range entries {
		for reached < len(due) && due[reached].Cursor <= e.Seq {
			reached++
		}
		if err := b.take(ctx, e, due[:reached]); err != nil {
			return 0, err
		}
		if b.bytes >= batchBytes || b.recipients >= batchRecipients || b.endsCheckpoint(e) {
			break
		}
	}
	for _, f := range due[:reached] {
		if f.Cursor == b.ledger.head && !f.Lane.isPermanent() {
			b.ledger.endFeed(f)
		} else if b.served[f] { // the others can skip the same entries again after a restart
			b.ledger.setFeed(f)
		}
	}
	return reached, nil
}

// take moves the feeds past an entry, except for the feeds that want it and must wait.
func (b *batch) take(ctx context.Context, e entry, feeds []*feed) error {
	r := *cmp.Or(b.ledger.recordOf(e), &record{})
	pools := b.lazyPools(e, r)
	var passed, targets []string // only the targets get a copy
	var renaming []string        // the targets that may publish it as NAME~2
	var needsDigest, isFirstCopy, isSettled bool
	for _, f := range feeds {
		if b.waiting[f] {
			continue
		}
		if r.Version == 0 || !f.wants(e, pools) {
			f.Cursor = e.Seq + 1
			continue
		}
		if len(targets) == 0 {
			e.sendsBit = b.sendsBit(f.Target, r)
		}
		v, canTake := b.verdictOn(f, e, r)
		needsCopy := !v.isSame && v.err == nil
		if canTake && needsCopy {
			canTake = b.prepare(ctx, f, e, r)
		}
		if !canTake {
			b.waiting[f] = true
			continue
		}
		b.served[f] = true
		f.Cursor = e.Seq + 1
		if f.Lane == laneSkipped {
			needsDigest = b.needsDigest(e, r)
			continue
		}
		if !needsCopy {
			r = b.settle(f, e, r, v)
			isSettled = true
			continue
		}
		passed = append(passed, f.Target)
		if b.mayRename(f, e, r) {
			renaming = append(renaming, f.Target)
		}
		if b.acceptsName(f.Target, e.Name) {
			targets = append(targets, f.Target)
			isFirstCopy = isFirstCopy || f.Lane != laneRefill
		}
	}
	b.recordUnaccepted(e.Name, &r, passed, renaming)
	if isTaken := len(passed) > 0 || isSettled; isTaken && !b.isDue(e, pools) {
		b.backlog.remove(r.Size, time.UnixMilli(e.At))
		b.taken = append(b.taken, e)
	}
	switch {
	case len(targets) > 0:
		defer b.endReadsOf(e)
		return b.copy(ctx, e, r, targets, isFirstCopy)
	case needsDigest:
		b.bytes += r.Size
		if read, err := b.digestOf(ctx, e, r); err == nil { // otherwise the provisional digest stays
			r.Digest, r.IsRead = read.digest, true
			b.ledger.setRecord(r)
		}
	}
	return ctx.Err()
}

// needsDigest reports whether a skipped file must be read. An excluded file keeps its provisional digest.
func (b *batch) needsDigest(e entry, r record) bool { return !r.IsRead && !b.cfg.excludes(e.Name) }

// prepare reports whether a feed can take an entry that it wants. Otherwise the feed waits for space or for a read.
func (b *batch) prepare(ctx context.Context, f *feed, e entry, r record) bool {
	switch {
	case f.Lane == laneSkipped && !b.needsDigest(e, r), !b.acceptsName(f.Target, e.Name):
		return true
	case e.sendsBit != b.sendsBit(f.Target, r): // the next batch makes a copy with the other mode
		return false
	case f.Lane != laneSkipped && !b.hasReserved(f, e) && !b.accepts(f, b.free, r.Size):
		f.isFull, f.nextSize = true, r.Size
		return false
	case r.Size > batchBytes:
		return b.requestRead(ctx, f, e, r)
	}
	return true
}

// copy stages a file for its targets, or records that it is owed to them.
func (b *batch) copy(ctx context.Context, e entry, r record, targets []string, isFirstCopy bool) error {
	name := stagedName(b.id, e, r)
	b.publishStaging(e.Name)
	read, err := b.stage(ctx, name, e, r)
	if err != nil {
		if !b.postpone(e.Name, time.UnixMilli(e.At), err) {
			return err
		}
		b.owe(e, r, targets, isFirstCopy, err)
		return disk.RemoveIfExists(b.store.Stage, name)
	}
	delete(b.torn, e.Name)
	if !r.IsRead {
		r.Digest, r.IsRead = read.digest, true
		b.ledger.setRecord(r)
	}
	targets = targetSet{}.with(targets).list()
	for _, target := range targets {
		b.usage[target].add(r.Size)
	}
	now, err := b.withhold(name, e, r, read, targets)
	if err != nil {
		return err
	}
	if set := (targetSet{}).with(now); !set.isEmpty() {
		b.files = append(b.files, stagedFor(name, e.Name, set))
		b.staged[set] = append(b.staged[set], name)
		b.recordQueued(r.Key)
	}
	b.bytes, b.recipients = b.bytes+r.Size, b.recipients+len(targets)
	b.free.FreeBytes, b.free.FreeInodes = b.free.FreeBytes-max(r.Size, minCost), b.free.FreeInodes-1
	return nil
}

// owe records that some targets have passed a file that could not be read, and returns the changed record.
func (b *batch) owe(e entry, r record, targets []string, isFirstCopy bool, err error) record {
	if errors.Is(err, remote.ErrGone) {
		r.AbsentAt = cmp.Or(r.AbsentAt, uint32(time.Now().Unix()))
		b.markGone(b.ledger.recordOf(e))
		if isFirstCopy && !r.IsMissed && !r.isDirectory() {
			b.markMissed(e.Name, &r)
		}
	}
	r.owe(targets)
	b.ledger.setRecord(r)
	return r
}

func stagedFor(entry, name string, targets targetSet) outbox.Staged {
	file := outbox.Staged{Entry: entry, Name: name}
	for _, target := range targets.list() {
		file.To = append(file.To, intake.Recipient{Queue: target, Fixed: target != poolOf(target)})
	}
	return file
}

// queue completes step P2, and performs P3 and P4.
func (b *batch) queue(ctx context.Context) error {
	if len(b.files) == 0 && !b.hasWithheld {
		return b.ledger.commit()
	}
	if b.syncsAll {
		if err := b.store.Stage.SyncAll(); err != nil {
			return err
		}
	}
	if b.hasWithheld {
		if err := b.store.withheld.Sync(); err != nil {
			return err
		}
	}
	if err := b.store.Stage.Sync(); err != nil { // a recorded name without its file would count as queued
		return err
	}
	disk.Crash(disk.PointCopyStaged)
	b.ledger.staged, b.ledger.pending.Staged = b.staged, b.staged
	if err := b.ledger.commit(); err != nil {
		return err
	}
	disk.Crash(disk.PointCopyRecorded)
	overtaken := slices.SortedFunc(maps.Values(b.overtaken), func(x, y withheld) int { return cmp.Compare(x.Version, y.Version) })
	if err := b.queueWithheld(ctx, overtaken); err != nil {
		return err
	}
	if err := b.enqueue(ctx, b.store.Stage, b.files); err != nil {
		return err
	}
	for _, name := range b.obsolete {
		if err := b.store.withheld.Remove(name); err != nil {
			return err
		}
	}
	disk.Crash(disk.PointCopyQueued)
	left, err := b.clearStage()
	if err == nil && left > 0 {
		return errNotQueued
	}
	return err
}

// enqueue performs step P4. It waits for the files that are in use, because a scanner would hold their next copies as long.
func (c *Copier) enqueue(ctx context.Context, from disk.Dir, files []outbox.Staged) error {
	stage := disk.NewTree(from)
	var backoff retry.Backoff
	for end := time.Now().Add(maxScanWait); ; sidecar.Sleep(ctx, backoff.Next(retry.Poll)) {
		if err := c.cfg.Enqueue(disk.WithLongNames(from), files); err != nil {
			return err
		}
		files = slices.DeleteFunc(files, func(f outbox.Staged) bool { return !stage.IsInUse(f.Entry) })
		if len(files) == 0 || ctx.Err() != nil || time.Now().After(end) {
			return nil
		}
	}
}
