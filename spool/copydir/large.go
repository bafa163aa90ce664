package copydir

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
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
	entry    ledger.Entry
	feeds    []*ledger.Feed // they had space when the read began
	file     *intake.File   // replaces entry and feeds in ledger.LaneCompared
	lent     *lentFile      // replaces feeds in ledger.LaneLent
	copyName string         // "" if only the digest is needed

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

// hasRead reports whether the read is complete, and a batch may take it for an entry.
func (l *largeRead) hasRead(e ledger.Entry) bool {
	return l.isDone && l.lent == nil && l.entry.Seq == e.Seq
}

// largeReads has the running and the finished reads of large files.
type largeReads struct {
	ledger *ledger.Ledger
	feeds  *feedSet
	dir    *sourceDir
	store  *store
	writer *copyWriter
	// lentBytes returns the space that is kept free for the loans that are not being filled.
	lentBytes func() int64

	byLane map[ledger.Lane]*largeRead
}

// request reports whether a feed may take a large entry, because it has been read. Otherwise it makes the feed wait.
func (s *largeReads) request(ctx context.Context, f *ledger.Feed, e ledger.Entry, r ledger.Record) (isRead bool) {
	l := s.byLane[f.Lane]
	if l == nil {
		l = s.startEntry(ctx, f.Lane, e, r)
	}
	isThisEntry := l.entry.Seq == e.Seq && l.entry.SendsBit == e.SendsBit
	if isThisEntry && !slices.Contains(l.feeds, f) {
		l.feeds = append(l.feeds, f)
	}
	f.AwaitsRead = !isThisEntry || !l.isDone
	return !f.AwaitsRead
}

func (s *largeReads) startEntry(ctx context.Context, lane ledger.Lane, e ledger.Entry, r ledger.Record) *largeRead {
	l := &largeRead{entry: e}
	if lane != ledger.LaneSkipped {
		l.copyName = largePrefix + string(lane) + ".copy" // Windows drops a final dot
	}
	l.start(func(pause func() bool) (content, error) {
		if l.copyName == "" {
			return s.dir.readInto(ctx, recordedVersion(e, r), &stagedWriter{pause: pause})
		}
		to := copyPlace{dir: s.store.Parent, name: l.copyName, free: s.freeSpace(), syncs: true, pause: pause}
		if l.lent != nil {
			to.original = l.lent.original
		}
		l.unwritten = r.Size
		return s.writer.write(ctx, e, r, to)
	})
	s.byLane[lane] = l
	return l
}

// startFill begins the copy for a loan, unless another loan is being filled.
func (s *largeReads) startFill(ctx context.Context, lent *lentFile, r ledger.Record) {
	if s.byLane[ledger.LaneLent] == nil {
		s.startEntry(ctx, ledger.LaneLent, lent.entry, r).lent = lent
	}
}

func (s *largeReads) isFilling(lent *lentFile) bool {
	l := s.byLane[ledger.LaneLent]
	return l != nil && l.lent == lent
}

func (s *largeReads) endFill(lent *lentFile) {
	if s.isFilling(lent) {
		s.end(ledger.LaneLent)
	}
}

// hasReserved reports whether a large file has been read for a feed. The feed then takes it even if small files have
// filled the buffer meanwhile.
func (s *largeReads) hasReserved(f *ledger.Feed, e ledger.Entry) bool {
	l := s.byLane[f.Lane]
	return l != nil && l.entry.Seq == e.Seq && slices.Contains(l.feeds, f)
}

// finished returns the complete read of an entry, with or without a copy. It returns nil for a small file.
func (s *largeReads) finished(e ledger.Entry, hasCopy bool) *largeRead {
	for _, l := range s.byLane {
		isSuitable := hasCopy == (l.copyName != "") && (!hasCopy || l.entry.SendsBit == e.SendsBit)
		if l.hasRead(e) && isSuitable {
			return l
		}
	}
	return nil
}

// digestOf returns the digest of a recorded version without copying it. A small file is read at once.
func (s *largeReads) digestOf(ctx context.Context, e ledger.Entry, r ledger.Record) (content, error) {
	if l := s.finished(e, false); l != nil {
		return l.content, l.err
	}
	return s.dir.readInto(ctx, recordedVersion(e, r), &stagedWriter{})
}

// compare returns the digest of a ready file. For a large file, it returns errComparing until advance has read it.
func (s *largeReads) compare(ctx context.Context, f *intake.File) (content, error) {
	if f.Stat.Size <= batchBytes {
		return s.dir.readInto(ctx, versionOf(f.Name, f.Stat), &stagedWriter{})
	}
	if l := s.byLane[ledger.LaneCompared]; l != nil && l.isDone && l.file == f {
		return l.content, l.err
	}
	s.dir.awaitComparison(f)
	return content{}, errComparing
}

// advance reads one slice of each large file that is still needed. It calls admit for a file that compare can now answer.
func (s *largeReads) advance(ctx context.Context, admit func(context.Context, *intake.File) error) error {
	s.startComparison(ctx)
	for lane, l := range s.byLane {
		if !s.isNeeded(l) {
			s.end(lane)
			continue
		}
		l.resume()
		l.unwritten = max(0, l.unwritten-batchBytes)
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case l.isDone && lane == ledger.LaneCompared:
			l.file.To = s.feeds.route(*l.file).To // the rules may have changed meanwhile
			if len(l.file.To) == 0 {
				l.err = remote.ErrChanged
			}
			admitErr := admit(ctx, l.file)
			if err := cmp.Or(admitErr, s.ledger.Commit()); err != nil {
				return err
			}
		case l.isDone:
			s.wakeFeeds(lane)
		}
	}
	return nil
}

// startComparison begins to read one of the files that compare has postponed.
func (s *largeReads) startComparison(ctx context.Context) {
	for _, f := range s.dir.compared {
		if s.byLane[ledger.LaneCompared] != nil {
			return
		}
		l := &largeRead{file: f}
		l.start(func(pause func() bool) (content, error) {
			return s.dir.readInto(ctx, versionOf(f.Name, f.Stat), &stagedWriter{pause: pause})
		})
		s.byLane[ledger.LaneCompared] = l
	}
}

// isNeeded reports whether a read concerns the present version of its file, and its result is still awaited.
func (s *largeReads) isNeeded(l *largeRead) bool {
	if l.file != nil {
		return s.dir.compared[l.file.Name] == l.file
	}
	if l.lent != nil {
		return l.lent.Status().IsOpen
	}
	r := s.ledger.RecordOf(l.entry)
	isWaiting := func(f *ledger.Feed) bool {
		return s.ledger.IsActive(f) && f.Cursor <= l.entry.Seq && s.feeds.sendsBit(f.Target, r) == l.entry.SendsBit
	}
	return r.Exists() && !s.dir.isEmpty && slices.ContainsFunc(l.feeds, isWaiting)
}

// isBusy reports whether advance has work.
func (s *largeReads) isBusy() bool { return len(s.byLane)+len(s.dir.compared) > 0 }

func (s *largeReads) isCopying(e ledger.Entry) bool {
	l := s.byLane[e.Lane]
	return l != nil && l.copyName != "" && l.entry.Seq == e.Seq
}

// freeSpace returns the space that the outbox's disk will have when the running copies are complete, and all loans are filled.
func (s *largeReads) freeSpace() disk.Space {
	space, _ := s.store.Stage.Space() // if it is unknown, only the buffers limit the copies
	space.FreeBytes -= s.lentBytes()
	for _, l := range s.byLane {
		space.FreeBytes -= l.unwritten
	}
	return space
}

func (s *largeReads) end(lane ledger.Lane) {
	l := s.byLane[lane]
	l.stop()
	if l.copyName != "" {
		_ = disk.RemoveIfExists(s.store.Parent, l.copyName) // or the next recovery does
	}
	delete(s.byLane, lane)
	s.wakeFeeds(lane)
}

// endFinished ends the complete reads of an entry that a batch has taken.
func (s *largeReads) endFinished(e ledger.Entry) {
	for lane, l := range s.byLane {
		if l.hasRead(e) {
			s.end(lane)
		}
	}
}

func (s *largeReads) endAll() {
	for lane := range s.byLane {
		s.end(lane)
	}
}

func (s *largeReads) wakeFeeds(lane ledger.Lane) {
	for f := range s.ledger.Feeds() {
		if f.Lane == lane {
			f.AwaitsRead = false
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
