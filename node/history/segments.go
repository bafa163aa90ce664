package history

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

const (
	// header is the first line of a segment.
	header = `{"history":1}` + "\n"
	// suffix is the suffix of segment file names.
	suffix = ".log"
	// minSegments is the minimum number of segments into which the size limit is divided. A segment is
	// read into memory whole, so its size is also limited to maxSegment bytes.
	minSegments = 16
	maxSegment  = 8 << 20
)

// segments are the files of a history. One goroutine writes; any may read.
type segments struct {
	dir                 string
	limit, segmentLimit int64           // size limits in bytes: total, and per segment
	freeBytes           func() int64    // returns the free space available, in bytes
	onRemoval           func(time.Time) // see Config.OnRemoval

	// Only the writer uses these.
	bound   int64     // effective total limit; lowered when free space runs short
	last    *os.File  // nil until something is written
	sealed  bool      // the last segment must not grow, because it is damaged
	newest  segment   // the last segment, even if it was removed
	latest  time.Time // of the latest event in the last segment
	written int64     // bytes written since a segment was last removed for lack of space

	usage   atomic.Pointer[usage] // as of the start of the last segment, or of Open; see measureUsage
	isShort atomic.Bool           // Log.Shortfall has logged its warning

	mu     sync.Mutex
	sorted []segment       // guarded by mu: oldest first
	spans  map[uint64]span // guarded by mu: what index has read, by segment number
}

type segment struct {
	number uint64
	size   int64
}

func (s *segments) path(number uint64) string {
	return filepath.Join(s.dir, fmt.Sprintf("%08d%s", number, suffix))
}

// openSegments finds the segments in dir, which need not exist. It only reads.
func openSegments(dir string, limit int64, freeBytes func() int64) (*segments, error) {
	s := &segments{
		dir:          dir,
		limit:        limit,
		segmentLimit: min(limit/minSegments, maxSegment),
		freeBytes:    freeBytes,
		bound:        limit,
		spans:        map[uint64]span{},
	}
	var err error
	s.sorted, err = list(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("history: %w", err)
	}
	if len(s.sorted) > 0 {
		s.newest = s.sorted[len(s.sorted)-1]
		end := s.span(s.newest)
		s.sealed = end.err != nil || end.torn || !end.hasHeader
		s.latest = end.last
		s.measureUsage()
	}
	return s, nil
}

// list returns the segments in dir, oldest first. It ignores other files.
func list(dir string) (all []segment, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	for _, e := range entries {
		digits, ours := strings.CutSuffix(e.Name(), suffix)
		number, err := strconv.ParseUint(digits, 10, 63)
		if !ours || err != nil || !e.Type().IsRegular() {
			continue
		}
		info, err := e.Info()
		if err != nil {
			return nil, err
		}
		all = append(all, segment{number, info.Size()})
	}
	slices.SortFunc(all, func(a, b segment) int { return cmp.Compare(a.number, b.number) })
	return all, nil
}

// removeAll removes the history in a directory.
func removeAll(dir string) error {
	all, err := list(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	s := segments{dir: dir}
	errs := []error{err, s.removeFlags(func(string) bool { return true })}
	for _, one := range all {
		errs = append(errs, os.Remove(s.path(one.number)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("remove the disabled history: %w", err)
	}
	_ = os.Remove(dir) // fails if the directory holds other files
	return nil
}

// write appends whole lines whose events are between earliest and latest. If the disk is full, it may
// remove the oldest segment. It does so only in exchange for events that it has written, because a
// removal frees nothing if the disk's reserved blocks are in use or another program takes the space.
func (s *segments) write(lines []byte, earliest, latest time.Time) error {
	err := s.append(lines, earliest)
	if all := s.all(); disk.IsFull(err) && len(all) > 1 && s.written >= all[0].size/2 {
		s.written = 0
		if err := s.removeOldest(); err != nil {
			return err
		}
		err = s.append(lines, earliest)
	}
	if err != nil {
		return err
	}
	s.written += int64(len(lines))
	if latest.After(s.latest) {
		s.latest = latest
	}
	return nil
}

// append appends whole lines. It starts a new segment if the last one is full or has much later events.
func (s *segments) append(lines []byte, earliest time.Time) (err error) {
	if s.count() == 0 || s.sealed || s.newest.size+int64(len(lines)) > s.segmentLimit || earliest.Before(s.latest.Add(-disorder)) {
		if err := s.begin(int64(len(lines))); err != nil {
			return err
		}
	}
	if s.last == nil {
		s.last, err = os.OpenFile(s.path(s.newest.number), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			s.sealed = true
			return err
		}
	}
	n, err := s.last.Write(lines)
	if err != nil && n > 0 {
		truncateErr := os.Truncate(s.last.Name(), s.newest.size) // by name, because Windows cannot truncate in append mode
		s.sealed = truncateErr != nil
		if truncateErr == nil {
			n = 0
		}
	}
	s.newest.size += int64(n)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sorted[len(s.sorted)-1] = s.newest
	return err
}

// begin starts a new segment whose first write has the given size. It first removes old segments to
// stay within the limit. If free space is short, it lowers the limit so that new segments replace
// old ones.
func (s *segments) begin(first int64) error {
	preamble := s.preamble()
	need := max(s.segmentLimit, first+int64(len(preamble)))
	if s.freeBytes() >= need {
		s.bound = s.limit
	} else if s.bound == s.limit {
		s.bound = min(s.limit, s.total()+need)
	}
	if err := s.trim(need, s.bound); err != nil {
		return err
	}
	if err := s.close(); err != nil {
		return err
	}
	if err := os.MkdirAll(s.dir, 0o700); err != nil { // the directory may have been removed
		return err
	}
	next := segment{s.newest.number + 1, int64(len(preamble))}
	f, err := os.OpenFile(s.path(next.number), os.O_WRONLY|os.O_APPEND|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	if _, err := f.WriteString(preamble); err != nil {
		return errors.Join(err, f.Close(), os.Remove(s.path(next.number)))
	}
	s.last = f
	s.sealed = false
	s.newest = next
	s.latest = time.Time{}
	s.mu.Lock()
	s.sorted = append(s.sorted, next)
	s.mu.Unlock()
	s.measureUsage()
	return nil
}

func (s *segments) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sorted)
}

// total returns the size of all segments in bytes.
func (s *segments) total() (n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.sorted {
		n += one.size
	}
	return n
}

// trim removes the oldest segments until their total size plus extra is at most limit.
func (s *segments) trim(extra, limit int64) error {
	for s.count() > 0 && s.total()+extra > limit {
		if err := s.removeOldest(); err != nil {
			return err
		}
	}
	return nil
}

// removeOldest removes the oldest segment, which must exist.
func (s *segments) removeOldest() error {
	oldest := s.all()[0].number
	info, statErr := os.Stat(s.path(oldest))
	if err := safepath.Remove(s.path(oldest)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if statErr == nil && s.onRemoval != nil {
		s.onRemoval(info.ModTime())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sorted = slices.Delete(s.sorted, 0, 1)
	delete(s.spans, oldest)
	return nil
}

// wasRemoved reports whether an error of reading a segment means that it has expired meanwhile. Only the
// oldest segment expires, and it stays in the list until its file is gone.
func (s *segments) wasRemoved(number uint64, err error) bool {
	all := s.all()
	return errors.Is(err, fs.ErrNotExist) && (len(all) == 0 || number <= all[0].number)
}

// sync makes the last segment and the names of all files durable. If a power cut shortens an earlier
// segment, its successor reveals that.
func (s *segments) sync() error {
	if s.count() > 0 {
		if err := syncPath(s.path(s.newest.number), os.O_WRONLY); err != nil {
			return err
		}
	}
	return s.syncDir()
}

func (s *segments) syncDir() error { return syncPath(s.dir, os.O_RDONLY) }

func syncPath(path string, flag int) error {
	f, err := os.OpenFile(path, flag, 0)
	if err != nil {
		return err
	}
	return errors.Join(safepath.Sync(f), f.Close())
}

func (s *segments) close() error {
	if s.last == nil {
		return nil
	}
	err := s.last.Close()
	s.last = nil
	return err
}

// all returns the segments, oldest first.
func (s *segments) all() []segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.sorted)
}

const (
	// sincePrefix and followsPrefix start the lines after a segment's header; see the package comment.
	sincePrefix   = "# since "
	followsPrefix = "# follows "
	// expiryInterval is the time between two checks of the segments' ages.
	expiryInterval = time.Hour
	// maxSpan is the longest period that one segment covers if events expire. An event outlives its
	// retention time by at most this period and two checks.
	maxSpan = 24 * time.Hour
)

// preamble returns the first lines of the next segment, which continues where the last one ends.
func (s *segments) preamble() string {
	since := time.Now()
	if info, err := os.Stat(s.path(s.newest.number)); err == nil && info.ModTime().Before(since) {
		since = info.ModTime()
	}
	if next := s.latest.Add(time.Microsecond); next.After(since) && next.Before(time.Now()) { // a file's time is coarse
		since = next
	}
	return fmt.Sprintf("%s%s%s\n%s%d\n", header, sincePrefix, formatTime(since), followsPrefix, s.newest.size)
}

// expire removes the segments whose last event is older than keep; 0 keeps them all. It starts a new
// segment if there is none, to record when the history began, or if the last one is damaged or has old
// events.
func (s *segments) expire(now time.Time, keep time.Duration) error {
	if s.count() == 0 || s.sealed {
		return s.begin(0)
	}
	if keep == 0 {
		return nil
	}
	if first := s.span(s.newest).first; !first.IsZero() && now.Sub(first) >= min(keep/minSegments, maxSpan) {
		if err := s.begin(0); err != nil {
			return err
		}
	}
	for all := s.all(); len(all) > 1; all = all[1:] {
		if info, err := os.Stat(s.path(all[0].number)); err == nil && now.Sub(info.ModTime()) <= keep {
			break
		}
		if err := s.removeOldest(); err != nil {
			return err
		}
	}
	return nil
}

// expire applies the retention time. Only the writer may call it.
func (l *Log) expire() {
	if err := l.files.expire(time.Now(), l.keep); err != nil && l.keep > 0 {
		l.log.Warn("cannot remove expired events from the file history, will retry; check the disk of data_dir", "err", err)
	}
}

// Flag files are empty files, which usually fit on a full disk. The package comment explains the first two.
const (
	firstFlag     = "first"
	runningPrefix = "running-"
	// droppedFlag replaces the flag file of a run that stopped before it could record a gap.
	droppedFlag = runningPrefix + "dropped"
)

func (s *segments) createFlag(name string) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(s.dir, name), nil, 0o600)
}

// flags returns the names of the flag files that exist.
func (s *segments) flags() (names []string) {
	entries, _ := os.ReadDir(s.dir) // Open has listed the directory, or it does not exist yet
	for _, e := range entries {
		if e.Name() == firstFlag || strings.HasPrefix(e.Name(), runningPrefix) {
			names = append(names, e.Name())
		}
	}
	return names
}

// removeFlags removes the flag files that match.
func (s *segments) removeFlags(match func(name string) bool) error {
	var errs []error
	for _, name := range s.flags() {
		if !match(name) {
			continue
		}
		if err := safepath.Remove(filepath.Join(s.dir, name)); !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// lossOfLastRun returns why the previous run may have lost its last events, or "" if it cannot have. A
// killed process loses nothing that it has written, unless the machine has restarted since. boot is the current
// boot id. If it is "", a restart cannot be ruled out.
func (s *segments) lossOfLastRun(boot string) (cause string) {
	for _, name := range s.flags() {
		switch {
		case name == droppedFlag:
			return causeDropped
		case name != firstFlag && (boot == "" || name != runningPrefix+boot):
			cause = causePowerCut
		}
	}
	return cause
}
