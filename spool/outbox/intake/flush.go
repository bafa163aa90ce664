package intake

import (
	"context"
	"errors"
	"io/fs"
	"path"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// minFlushWait is the shortest time to which a flush reduces Config.SettleUnseen.
const minFlushWait = 10 * time.Second

// flushState is the state of a Finder whose node is about to stop.
type flushState struct {
	recheck atomic.Bool // the checks of the observed files were scheduled for a longer wait
	hidden  atomic.Pointer[map[string]File]
}

// FlushWait returns how long a file with unknown writers must be unchanged during a flush of the given length. Half of the
// flush remains for the delivery, because a file that stays on a temporary volume is lost. The wait stays as it is if the
// operator has chosen it, or if the Finder would miss a writer that is on another host or opens a file now.
func (f *Finder) FlushWait(flush time.Duration) time.Duration {
	if f.cfg.SettleUnseen != DefaultSettleUnseen || !f.checker.fs.IsLocal() || f.checker.opens == nil {
		return f.cfg.SettleUnseen
	}
	return min(f.cfg.SettleUnseen, max(minFlushWait, flush/2))
}

// MayMissWriters reports whether a file can need Config.SettleUnseen to become ready.
func (f *Finder) MayMissWriters() bool {
	return f.cfg.Ready.ChecksWriters() && (!f.checker.fs.IsLocal() || !canLeaseAnyFile())
}

// BeginFlush applies FlushWait from now on.
func (f *Finder) BeginFlush(flush time.Duration) {
	f.checker.flushWait.Store(int64(f.FlushWait(flush)))
	f.flush.recheck.Store(true)
	f.Signal()
}

// unseenWait returns how long a file must be unchanged if no lease shows that it is closed.
func (ck *checker) unseenWait(byEvents writerState) time.Duration {
	if wait := time.Duration(ck.flushWait.Load()); wait > 0 && byEvents != uncertain {
		return wait
	}
	return ck.cfg.SettleUnseen
}

// followFlush makes all observed files due when a flush has begun.
func (f *Finder) followFlush() {
	if begun := f.flush.recheck.Swap(false); !begun {
		return
	}
	for _, file := range f.observed.files {
		file.due = time.Now()
	}
}

// UnfinishedHidden returns the hidden files that a program may still publish. They are open for writing, or have
// changed within the time quiet. It also searches hidden directories, except Config.ArchiveDir. It reads the disk,
// and examines at most Bounds.Checks hidden entries.
func (f *Finder) UnfinishedHidden(ctx context.Context, quiet time.Duration) ([]string, error) {
	if f.watch != nil {
		f.watch.drain()
	}
	s := &hiddenSearch{f: f, quiet: quiet, checksLeft: f.cfg.Bounds.Checks, seen: map[string]File{}}
	if last := f.flush.hidden.Load(); last != nil {
		s.last = *last
	}
	if err := s.search(ctx, f.dir.Dir, ""); err != nil {
		return nil, err
	}
	f.flush.hidden.Store(&s.seen)
	return s.unfinished, nil
}

// hiddenSearch is the state of one call of UnfinishedHidden.
type hiddenSearch struct {
	f          *Finder
	quiet      time.Duration
	checksLeft int
	last, seen map[string]File // by name; the previous search and this one
	unfinished []string
}

// search examines a directory. prefix is its path in the outbox: "" or "sub/".
func (s *hiddenSearch) search(ctx context.Context, dir disk.Dir, prefix string) error {
	return disk.Each(dir, func(e disk.Entry) error {
		name := prefix + e.Name
		hidden := isHidden(name)
		switch {
		case hidden && s.checksLeft <= 0, isOwnState(name), s.f.cfg.Excludes(name, e.Type.IsDir()):
		case e.Type.IsDir() && (hidden || s.f.cfg.Subdirectories):
			s.descend(ctx, dir, name)
		case e.Type.IsRegular() && hidden:
			s.check(dir, name)
		}
		if hidden {
			s.checksLeft--
		}
		return ctx.Err()
	})
}

// descend searches a subdirectory. An unreadable hidden directory counts like a file with unknown writers. The pass
// reports any other.
func (s *hiddenSearch) descend(ctx context.Context, parent disk.Dir, name string) {
	if strings.Count(name, "/") >= spool.MaxDepth || filepath.Join(s.f.dir.Path(), name) == s.f.cfg.ArchiveDir {
		return
	}
	if err := s.searchSubdir(ctx, parent, name); err != nil && isHidden(name) {
		s.check(parent, name)
	}
}

func (s *hiddenSearch) searchSubdir(ctx context.Context, parent disk.Dir, name string) error {
	dir, err := parent.Sub(path.Base(name), false)
	if err != nil {
		return err
	}
	err = s.search(ctx, dir, name+"/")
	return errors.Join(err, dir.Close())
}

// check records a hidden entry of dir if it is unfinished.
func (s *hiddenSearch) check(dir disk.Dir, name string) {
	st, err := dir.Stat(path.Base(name))
	if errors.Is(err, fs.ErrNotExist) {
		return
	}
	now := time.Now()
	file, known := s.last[name]
	if !known || !file.Stat.Same(st) {
		file = File{Stat: st, since: now}
		if !known && err == nil {
			file.credit = max(0, now.Sub(st.Changed()))
		}
	}
	s.seen[name] = file
	isOpen, wait := s.writersOf(dir, name)
	if isOpen || holdsBucketEntries(name) || file.credit+now.Sub(file.since) < wait {
		s.unfinished = append(s.unfinished, name)
	}
}

// writersOf reports whether a hidden file is open for writing, and otherwise how long it must be unchanged.
func (s *hiddenSearch) writersOf(dir disk.Dir, name string) (isOpen bool, wait time.Duration) {
	byEvents := s.f.checker.opens.state(name) // before the open below adds events of its own
	busy, err := IsOpenForWriting(dir, path.Base(name))
	if err != nil && isBucketLock(name) {
		busy, err = disk.IsLocked(dir.Path(), path.Base(name))
	}
	switch {
	case err == nil:
		return busy, s.quiet
	case byEvents == closed:
		return false, s.quiet
	}
	return byEvents == writing, s.f.checker.unseenWait(byEvents)
}

// isOwnState reports whether a name belongs to the outbox, or to `bucket-relay each` or `bucket-relay fetch`. These
// programs keep files open for as long as they run, and their sources keep a file until it is published.
func isOwnState(name string) bool {
	return name == ".relay" || name == ".each" || name == ".fetch" || name == ".copy"
}

// bucketDir has the stages of package bucket, whose documentation shows the layout.
const bucketDir = ".bucket/"

// isBucketLock reports whether a name is the lock that a bucket.Maker holds while it may have entries in memory.
func isBucketLock(name string) bool {
	return strings.HasPrefix(name, bucketDir) && path.Base(name) == "lock"
}

// holdsBucketEntries reports whether a file has entries that a bucket.Maker has not published, even if it was killed.
func holdsBucketEntries(name string) bool {
	suffix := path.Ext(name)
	return strings.HasPrefix(name, bucketDir) && (suffix == ".journal" || suffix == ".whole")
}
