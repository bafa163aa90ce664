package copydir

import (
	"context"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

const (
	// A batch ends at batchBytes or batchRecipients, so that sending starts early and memory is bounded.
	batchBytes      = 32 << 20
	batchRecipients = 1 << 16
)

// batch moves feeds over consecutive entries, and decides which targets get a copy of each file. Its staging makes the
// copies.
type batch struct {
	ledger         *ledger.Ledger
	feeds          *feedSet
	dir            *sourceDir
	buffers        *buffers
	unwritable     *unwritableDirs
	unsettled      *unsettledFiles
	backlog        *backlog
	reads          *largeReads
	takeover       *takeover
	outcomes       *readOutcomes
	staging        *staging
	endsCheckpoint func(ledger.Entry) bool

	served      map[*ledger.Feed]bool // the feeds that have taken an entry
	waiting     map[*ledger.Feed]bool // the feeds that have stopped at an entry
	taken       []ledger.Entry        // no feed wants them any more
	hashedBytes int64                 // of the files that were read only for their digests
	takers      []*ledger.Feed        // the memory that each turn reuses
}

// turn is one entry of a batch, with the responses of the feeds.
type turn struct {
	entry    ledger.Entry
	record   ledger.Record // zero if a later version has superseded the entry
	clusters func() []string

	takers      []*ledger.Feed // the feeds that have taken the entry for a target that lacks the version
	recipients  []string       // the targets of the takers that accept the name; only they get a copy
	hasVerdict  bool           // a feed has taken the entry without a copy, after an inquiry or because it is blocked
	isLent      bool           // the only recipient has a loan instead of a copy
	needsDigest bool           // the feed of the skipped files has taken the entry, and the file must be read
}

// fill takes the entries from the cursor of the first feed on, and returns how many of the feeds it has reached. due is
// sorted by cursor.
func (b *batch) fill(ctx context.Context, due []*ledger.Feed) (reached int, err error) {
	entries, err := b.ledger.EntriesFrom(due[0].Cursor)
	if err != nil {
		return 0, err
	}
	if len(entries) == 0 { // a compaction has removed the last entries
		entries = []ledger.Entry{{Seq: b.ledger.Head() - 1}}
	}
	b.staging.expect(len(entries))
	b.takers = make([]*ledger.Feed, 0, len(due))
	for _, e := range entries {
		for reached < len(due) && due[reached].Cursor <= e.Seq {
			reached++
		}
		if err := b.take(ctx, e, due[:reached]); err != nil {
			return 0, err
		}
		if b.isFull() || b.endsCheckpoint(e) {
			break
		}
	}
	b.storeCursors(due[:reached])
	return reached, nil
}

func (b *batch) isFull() bool {
	return b.hashedBytes+b.staging.bytes >= batchBytes || b.staging.recipients >= batchRecipients
}

// storeCursors adds the feeds to the transaction of step P3.
func (b *batch) storeCursors(feeds []*ledger.Feed) {
	for _, f := range feeds {
		if f.Cursor == b.ledger.Head() && !f.Lane.IsPermanent() {
			b.ledger.EndFeed(f)
		} else if b.served[f] { // the others can skip the same entries again after a restart
			b.ledger.SetFeed(f)
		}
	}
}

// take moves the feeds past an entry, except for the feeds that want it and must wait.
func (b *batch) take(ctx context.Context, e ledger.Entry, feeds []*ledger.Feed) error {
	r := b.ledger.RecordOf(e)
	t := &turn{entry: e, record: r, clusters: b.feeds.lazyClusterQueues(e, r), takers: b.takers}

	// 1. Each feed passes the entry, takes it, or stops before it.
	for _, f := range feeds {
		b.offer(ctx, t, f)
	}

	// 2. The record lists the targets that have taken the entry but cannot get it completely.
	b.recordUnaccepted(t)

	// 3. The entry leaves the backlog when the last feed that wants it has taken it.
	isTaken := len(t.takers) > 0 || t.hasVerdict
	if isTaken && !b.ledger.IsDue(e, t.clusters) {
		b.backlog.remove(r.Size, time.UnixMilli(e.At))
		b.taken = append(b.taken, e)
	}

	// 4. The file is read at most once, however many feeds have taken it.
	switch {
	case t.isLent:
	case len(t.recipients) > 0:
		defer b.reads.endFinished(e)
		return b.staging.add(ctx, t.entry, t.record, t.recipients, b.isFirstCopy(t))
	case t.needsDigest:
		b.recordDigest(ctx, t.entry, t.record)
	}
	return ctx.Err()
}

// offer lets one feed respond to an entry. A feed that stops ignores the rest of the batch, so it keeps its order.
func (b *batch) offer(ctx context.Context, t *turn, f *ledger.Feed) {
	if b.waiting[f] {
		return
	}
	if isSuperseded := !t.record.Exists(); isSuperseded || !f.Wants(t.entry, t.clusters) {
		f.Cursor = t.entry.Seq + 1
		return
	}
	if len(t.recipients) == 0 { // the first recipient decides the mode of the copy
		t.entry.SendsBit = b.feeds.sendsBit(f.Target, t.record)
	}
	v, canTake := b.takeover.verdictOn(f, t.entry, t.record)
	isBlocked := b.isBlocked(f, t.entry)
	if canTake && v.needsCopy() && !isBlocked {
		canTake = b.prepare(ctx, t, f)
	}
	if !canTake {
		b.waiting[f] = true
		return
	}

	b.served[f] = true
	f.Cursor = t.entry.Seq + 1
	switch {
	case f.Lane == ledger.LaneSkipped:
		t.needsDigest = b.needsDigest(t.entry, t.record)
	case !v.needsCopy():
		t.record = b.outcomes.applyVerdict(f, t.entry, t.record, v)
		t.hasVerdict = true
	case isBlocked:
		t.record = b.ledger.Owe(t.record.Key, []string{f.Target})
		t.hasVerdict = true
	default:
		t.takers = append(t.takers, f)
		if b.feeds.acceptsName(f.Target, t.entry.Name) {
			t.recipients = append(t.recipients, f.Target)
		}
	}
}

// isBlocked reports whether a feed passes over an entry because its directory is unwritable, or because the version
// has not settled. A read that has begun still ends in a copy.
func (b *batch) isBlocked(f *ledger.Feed, e ledger.Entry) bool {
	mustWait := b.unwritable.blocks(f.Target, e.Name) || b.unsettled.isDeclinedBy(f.Target, e.Name)
	return mustWait && b.feeds.acceptsName(f.Target, e.Name) && !b.reads.hasReserved(f, e)
}

// prepare reports whether a feed can take an entry that it wants. Otherwise it makes the feed wait for space or for a read.
func (b *batch) prepare(ctx context.Context, t *turn, f *ledger.Feed) bool {
	e, r := t.entry, t.record
	isSkipped := f.Lane == ledger.LaneSkipped
	switch {
	case isSkipped && !b.needsDigest(e, r), !b.feeds.acceptsName(f.Target, e.Name): // the feed reads nothing
		return true
	case e.SendsBit != b.feeds.sendsBit(f.Target, r): // the next batch makes a copy with the other mode
		return false
	case !isSkipped && !b.reads.hasReserved(f, e) && !b.buffers.hasRoom(f, b.staging.free, r.Size):
		f.IsFull = true
		f.NextSize = r.Size
		return false
	case r.Size > batchBytes:
		t.isLent = b.isOnlyRecipient(t, f) && b.staging.lend(e, r, f.Target)
		return t.isLent || b.reads.request(ctx, f, e, r)
	}
	return true
}

// isOnlyRecipient reports whether a feed takes the first copy of a version, no other feed needs that copy, and no read
// has begun for it.
func (b *batch) isOnlyRecipient(t *turn, f *ledger.Feed) bool {
	if !f.Lane.IsPermanent() || len(t.takers) > 0 || b.reads.hasReserved(f, t.entry) {
		return false
	}
	for other := range b.ledger.Feeds() {
		if other != f && other.Wants(t.entry, t.clusters) {
			return false
		}
	}
	return true
}

func (b *batch) recordUnaccepted(t *turn) {
	var targets, renaming []string
	for _, f := range t.takers {
		targets = append(targets, f.Target)
		if b.feeds.mayRename(f, t.entry, t.record) {
			renaming = append(renaming, f.Target)
		}
	}
	if isLacking := b.feeds.recordUnaccepted(t.entry.Name, t.record, targets, renaming); isLacking {
		b.dir.sampleUnaccepted(t.entry.Name)
	}
}

// isFirstCopy reports whether some recipient needs the file for another reason than a refill.
func (b *batch) isFirstCopy(t *turn) bool {
	return slices.ContainsFunc(t.takers, func(f *ledger.Feed) bool {
		return f.Lane != ledger.LaneRefill && b.feeds.acceptsName(f.Target, t.entry.Name)
	})
}

// needsDigest reports whether a skipped file must be read. An excluded file keeps its provisional digest.
func (b *batch) needsDigest(e ledger.Entry, r ledger.Record) bool {
	return !r.IsRead && !b.dir.excludes(e.Name)
}

// recordDigest reads a skipped file without copying it. After an error, the provisional digest stays.
func (b *batch) recordDigest(ctx context.Context, e ledger.Entry, r ledger.Record) {
	b.hashedBytes += r.Size
	read, err := b.reads.digestOf(ctx, e, r)
	if err != nil {
		return
	}
	b.ledger.FinishRead(r.Key, read.digest)
}
