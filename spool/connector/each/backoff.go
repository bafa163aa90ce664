package each

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// backoffDir names a directory of later/. Its files have the same due time and number of attempts. There
// are at most a few hundred of them however many files wait, and only their names are kept in memory.
type backoffDir struct {
	due   int64 // Unix time in seconds
	tries int   // attempts used
	waits int   // backoffs so far, including this one
}

func (s backoffDir) String() string { return fmt.Sprintf("%d.%d.%d", s.due, s.tries, s.waits) }

func parseBackoffDir(text string) (s backoffDir, ok bool) {
	_, err := fmt.Sscanf(text, "%d.%d.%d", &s.due, &s.tries, &s.waits)
	return s, err == nil && s.String() == text
}

// backoffDirAfter returns the backoff directory for a backoff that starts now. Long backoffs are rounded up so that
// files share a directory.
func backoffDirAfter(pause time.Duration, tries, waits int) backoffDir {
	due := time.Now().Add(pause).Unix()
	step := int64(1)
	for step < int64(pause/time.Second)/16 {
		step *= 2
	}
	return backoffDir{due: (due + step - 1) / step * step, tries: tries, waits: waits}
}

// backoffPath returns the location of a file within a backoff directory. That is normally its spool.FlatName. A
// path that is too long for that is stored as <hash>/<path>, or unchanged if it has no directories.
func backoffPath(path string) string {
	if fitsInEntry(path) {
		return spool.FlatName(path)
	}
	if !strings.Contains(path, "/") {
		return path
	}
	return workPath(path)
}

// backoffQueue holds the files that wait for their next attempt. It is safe for concurrent use,
// except that only one goroutine may call claimDue.
type backoffQueue struct {
	dir disk.Dir // later/

	mu   sync.Mutex // held while a backoff directory is filled or removed
	dirs map[backoffDir]bool
	// inherited has the backoff directories of an earlier runner. They are due at once, because the command may have been repaired.
	// They accept no further file, so each file gets one early attempt.
	inherited map[backoffDir]bool
	// inUseUntil has the Unix time of the next visit for each backoff directory with a file that another program holds open.
	inUseUntil map[backoffDir]int64

	open         *disk.Tree   // the backoff directory that claimDue is emptying, or nil
	openName     backoffDir   // the name of open
	entries      []disk.Entry // the next entries of open
	hasFileInUse bool         // an entry of open was in use
}

func (l *backoffQueue) load() error {
	l.dirs = map[backoffDir]bool{}
	l.inherited = map[backoffDir]bool{}
	l.inUseUntil = map[backoffDir]int64{}
	return disk.Each(l.dir, func(e disk.Entry) error {
		if s, ok := parseBackoffDir(e.Name); ok {
			l.dirs[s] = true
			l.inherited[s] = true
		}
		return nil
	})
}

// next returns the backoff directory that is due first, if there is one, and the Unix time from which its files may run.
func (l *backoffQueue) next(now time.Time) (first backoffDir, firstDue int64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for s := range l.dirs {
		due := s.due
		if l.inherited[s] {
			due = min(due, now.Unix())
		}
		due = max(due, l.inUseUntil[s])
		isEarlier := due < firstDue || (due == firstDue && s.due < first.due)
		if !ok || isEarlier {
			first = s
			firstDue = due
			ok = true
		}
	}
	return first, firstDue, ok
}

// firstDue returns the time at which the first file is due, or zero if there is none.
func (l *backoffQueue) firstDue() time.Time {
	if _, due, ok := l.next(time.Now()); ok {
		return time.Unix(due, 0)
	}
	return time.Time{}
}

// move durably moves a file into a backoff directory, or into a later one if its name is taken there.
func (l *backoffQueue) move(from disk.Dir, name, path string, s backoffDir) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for ; ; s.due++ {
		if l.inherited[s] && s.due > time.Now().Unix() {
			continue
		}
		dir, err := l.dir.Sub(s.String(), true)
		if err != nil {
			return err
		}
		d := disk.NewTree(dir)
		err = errors.Join(l.putLocked(from, name, path, s, d), d.Close())
		isNameTaken := errors.Is(err, fs.ErrExist) || errors.Is(err, spool.ErrUnsafe)
		if !isNameTaken {
			return err
		}
	}
}

// putLocked durably moves a file into opened, which is the backoff directory s. It first makes a new directory durable.
func (l *backoffQueue) putLocked(from disk.Dir, name, path string, s backoffDir, opened *disk.Tree) error {
	if !l.dirs[s] {
		if err := l.dir.Sync(); err != nil {
			return err
		}
		l.dirs[s] = true
	}
	if err := opened.Put(from, name, backoffPath(path), false); err != nil {
		return err
	}
	return opened.Sync()
}

// claimDue starts the next attempt of a file that is due. It returns nil if no file is due. It
// calls the function clearEntry to clear entries that hold no input.
func (l *backoffQueue) claimDue(s *store, now time.Time, clearEntry func(parent disk.Dir, name string) error) (*input, error) {
	for {
		if len(l.entries) == 0 {
			if ok, err := l.read(now); err != nil || !ok {
				return nil, err
			}
		}
		e := l.entries[0]
		l.entries = l.entries[1:]
		in, err := l.claimEntry(s, e, now, clearEntry)
		if in != nil {
			if l.openName.due > now.Unix() && !clockWentBack(l.openName, now) { // an early attempt
				in.regularDir = l.openName
			}
			// The move should be durable before the emptied backoff directory is removed. If this sync fails,
			// the attempt repeats it and reports the error.
			_ = in.dir.Sync()
			return in, nil
		}
		if errors.Is(err, spool.ErrInUse) {
			l.hasFileInUse = true
		} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
}

// claimEntry starts the next attempt of the file in an entry of the open backoff directory. If another file with the same path has
// an attempt, claimEntry postpones the file by a second and returns nil.
func (l *backoffQueue) claimEntry(
	s *store, e disk.Entry, now time.Time, clearEntry func(parent disk.Dir, name string) error,
) (*input, error) {
	name, path, err := l.resolve(e, clearEntry)
	if err != nil {
		return nil, err
	}
	in, err := s.claim(l.open, name, path, l.openName.tries+1, l.openName.waits)
	if errors.Is(err, fs.ErrExist) {
		return nil, l.move(l.open, name, path, backoffDir{due: now.Unix() + 1, tries: l.openName.tries, waits: l.openName.waits})
	}
	return in, err
}

// resolve returns the location and the inbox path of the input in an entry of the open backoff directory. If the
// entry holds no input, resolve passes it to the function clearEntry and returns fs.ErrNotExist.
func (l *backoffQueue) resolve(e disk.Entry, clearEntry func(parent disk.Dir, name string) error) (name, path string, err error) {
	if path, ok := cutBackoffName(e.Name); ok && e.Type.IsRegular() {
		return e.Name, path, nil
	}
	l.mu.Lock() // waits for backoffQueue.move, whose new directories are empty at first
	defer l.mu.Unlock()
	if e.Type.IsDir() {
		path, err = findInput(l.open, e.Name)
		hasFailedToRead := err != nil && !disk.IsNotPermitted(err)
		if path != "" || hasFailedToRead {
			return workPath(path), path, err
		}
	}
	return "", "", cmp.Or(clearEntry(l.open, e.Name), fs.ErrNotExist)
}

// cutBackoffName returns the inbox path of a regular file in a backoff directory.
func cutBackoffName(name string) (path string, ok bool) {
	if spool.CheckName(name) == nil {
		return name, true
	}
	return spool.CutFlatName(name)
}

// backoffBatchNames is how many names of a backoff directory are read at a time.
const backoffBatchNames = 256

// read reads the next entries of a backoff directory that is due, and removes empty directories.
func (l *backoffQueue) read(now time.Time) (found bool, err error) {
	if l.hasFileInUse { // the listing would return the same files again
		l.hasFileInUse = false
		l.inUseUntil[l.openName] = now.Unix() + 1
		return false, l.closeOpen()
	}
	for {
		if l.open == nil {
			first, due, ok := l.next(now)
			isDue := due <= now.Unix() || clockWentBack(first, now)
			if !ok || !isDue {
				return false, nil
			}
			dir, err := l.dir.Sub(first.String(), false)
			if err != nil {
				l.drop(first)
				return false, err
			}
			l.open = disk.NewTree(dir)
			l.openName = first
		}
		list, err := l.open.List()
		if err != nil {
			return false, err
		}
		entries, err := list.Next(backoffBatchNames)
		if err = errors.Join(err, list.Close()); err != nil && !errors.Is(err, io.EOF) {
			return false, err
		}
		l.entries = entries
		if len(entries) > 0 {
			return true, nil
		}
		if err := l.closeOpen(); err != nil {
			return false, err
		}
		l.drop(l.openName)
	}
}

// clockWentBack reports whether a backoff directory is due so far in the future that the clock must have been
// set back after the directory was created.
func clockWentBack(s backoffDir, now time.Time) bool {
	return s.due-now.Unix() > 2*int64(backoffFor(s.waits)/time.Second)
}

// drop removes an empty backoff directory. It stays if a file has arrived in the meantime. A directory
// that cannot be removed is left for the next start.
func (l *backoffQueue) drop(s backoffDir) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.dir.RemoveSub(s.String()); !errors.Is(err, fs.ErrExist) {
		delete(l.dirs, s)
		delete(l.inherited, s)
		delete(l.inUseUntil, s)
	}
}

func (l *backoffQueue) closeOpen() error {
	if l.open == nil {
		return nil
	}
	err := l.open.Close()
	l.open = nil
	return err
}
