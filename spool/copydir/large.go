package copydir

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/sidecar/remote"
)

// A file of more than batchBytes is read in slices, one in each step, so that other files are noticed and pass it. Each
// lane reads one such file at a time, and its feeds wait at that entry.

// largePrefix begins the names of the copies that are being written in the state directory.
const largePrefix = "large."

var (
	errAbandoned = errors.New("the read was abandoned")
	errComparing = errors.New("the file is being compared with its record")
)

// largeRead is the read of one large file. It runs as a coroutine of Run.
type largeRead struct {
	entry    entry
	feeds    []*feed      // they had space when the read began
	file     *intake.File // replaces entry and feeds in laneCompared
	copyName string       // "" if only the digest is needed

	unwritten int64 // the space that the copy will still take
	resume    func() (struct{}, bool)
	stop      func()
	isDone    bool
	content   content // valid if isDone, like err
	err       error
}

// start prepares a read. read calls pause after each slice, and ends if that returns false.
func (l *largeRead) start(read func(pause func() bool) (content, error)) {
	l.resume, l.stop = iter.Pull(func(yield func(struct{}) bool) {
		l.content, l.err = read(func() bool { return yield(struct{}{}) })
		l.isDone = true
		l.unwritten = 0
	})
}

// requestRead reports whether a feed may take a large entry, because it has been read. Otherwise the feed waits.
func (b *batch) requestRead(ctx context.Context, f *feed, e entry, r record) (isRead bool) {
	l := b.reads[f.Lane]
	if l == nil {
		l = &largeRead{entry: e}
		if f.Lane != laneSkipped {
			l.copyName = largePrefix + string(f.Lane) + ".copy" // Windows drops a final dot
		}
		c := b.Copier
		l.start(func(pause func() bool) (content, error) {
			if l.copyName == "" {
				return c.read(ctx, r.versionOf(e), &stagedWriter{pause: pause})
			}
			to := copyTarget{dir: c.store.Parent, name: l.copyName, free: c.space(), syncs: true, pause: pause}
			l.unwritten = r.Size
			return c.writeCopy(ctx, e, r, to)
		})
		b.reads[f.Lane] = l
	}
	isThisEntry := l.entry.Seq == e.Seq && l.entry.sendsBit == e.sendsBit
	if isThisEntry && !slices.Contains(l.feeds, f) {
		l.feeds = append(l.feeds, f)
	}
	f.awaitsRead = !isThisEntry || !l.isDone
	return !f.awaitsRead
}

// hasReserved reports whether a large file has been read for a feed. The feed then takes it even if small files have
// filled the buffer meanwhile.
func (c *Copier) hasReserved(f *feed, e entry) bool {
	l := c.reads[f.Lane]
	return l != nil && l.entry.Seq == e.Seq && slices.Contains(l.feeds, f)
}

// finishedRead returns the complete read of an entry, with or without a copy. It returns nil for a small file.
func (c *Copier) finishedRead(e entry, hasCopy bool) *largeRead {
	for _, l := range c.reads {
		isSuitable := hasCopy == (l.copyName != "") && (!hasCopy || l.entry.sendsBit == e.sendsBit)
		if l.isDone && l.entry.Seq == e.Seq && isSuitable {
			return l
		}
	}
	return nil
}

// compare returns the digest of a ready file. For a large file, it returns errComparing until advanceReads has read it.
func (c *Copier) compare(ctx context.Context, f *intake.File) (content, error) {
	if f.Stat.Size <= batchBytes {
		return c.read(ctx, versionOf(f.Name, f.Stat), &stagedWriter{})
	}
	if l := c.reads[laneCompared]; l != nil && l.isDone && l.file == f {
		return l.content, l.err
	}
	if waiting := c.dir.compared[f.Name]; waiting == nil || !waiting.Stat.Same(f.Stat) {
		c.dir.compared[f.Name] = f
	}
	return content{}, errComparing
}

// advanceReads reads one slice of each large file that is still needed.
func (c *Copier) advanceReads(ctx context.Context) error {
	c.startComparison(ctx)
	for lane, l := range c.reads {
		if !c.needs(l) {
			c.endRead(lane)
			continue
		}
		l.resume()
		l.unwritten = max(0, l.unwritten-batchBytes)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.isDone && lane == laneCompared:
			l.file.To = c.routes.Route(*l.file).To // the rules may have changed meanwhile
			if len(l.file.To) == 0 {
				l.err = remote.ErrChanged
			}
			if err := cmp.Or(c.admitReady(ctx, l.file), c.ledger.commit()); err != nil {
				return err
			}
		case l.isDone:
			c.wakeFeeds(lane)
		}
	}
	return nil
}

func (c *Copier) startComparison(ctx context.Context) {
	for _, f := range c.dir.compared {
		if c.reads[laneCompared] != nil {
			return
		}
		l := &largeRead{file: f}
		l.start(func(pause func() bool) (content, error) {
			return c.read(ctx, versionOf(f.Name, f.Stat), &stagedWriter{pause: pause})
		})
		c.reads[laneCompared] = l
	}
}

// needs reports whether a read concerns the present version of its file, and its result is still awaited.
func (c *Copier) needs(l *largeRead) bool {
	if l.file != nil {
		return c.dir.compared[l.file.Name] == l.file
	}
	r := c.ledger.recordOf(l.entry)
	isWaiting := func(f *feed) bool {
		isActive := c.ledger.feeds[f.feedID] == f && !f.isUnlisted
		return isActive && f.Cursor <= l.entry.Seq && c.sendsBit(f.Target, *r) == l.entry.sendsBit
	}
	return r != nil && !c.dir.isEmpty && slices.ContainsFunc(l.feeds, isWaiting)
}

func (c *Copier) endRead(lane lane) {
	l := c.reads[lane]
	l.stop()
	if l.copyName != "" {
		_ = disk.RemoveIfExists(c.store.Parent, l.copyName) // or the next recovery does
	}
	delete(c.reads, lane)
	c.wakeFeeds(lane)
}

// endReadsOf ends the complete reads of an entry that a batch has taken.
func (c *Copier) endReadsOf(e entry) {
	for lane, l := range c.reads {
		if l.isDone && l.entry.Seq == e.Seq {
			c.endRead(lane)
		}
	}
}

func (c *Copier) wakeFeeds(lane lane) {
	for _, f := range c.ledger.feeds {
		if f.Lane == lane {
			f.awaitsRead = false
		}
	}
}

// removeLargeCopies removes the copies of interrupted reads.
func removeLargeCopies(state disk.Dir) error {
	return disk.Each(state, func(e disk.Entry) error {
		if !strings.HasPrefix(e.Name, largePrefix) {
			return nil
		}
		return state.Remove(e.Name)
	})
}

func (c *Copier) isBeingRead(e entry) bool {
	l := c.reads[e.Lane]
	return l != nil && l.copyName != "" && l.entry.Seq == e.Seq
}
