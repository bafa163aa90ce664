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
	"syscall"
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
	limit, segmentLimit int64        // size limits in bytes: total, and per segment
	freeBytes           func() int64 // returns the free space available, in bytes
	bound               int64        // effective total limit; lowered when free space runs short
	last                *os.File     // nil until something is written
	torn                bool         // the last segment may end in a partial line

	mu     *sync.Mutex
	sorted []segment // guarded by mu: oldest first
}

type segment struct {
	number uint64
	size   int64
}

func (s *segments) path(number uint64) string {
	return filepath.Join(s.dir, fmt.Sprintf("%08d%s", number, suffix))
}

// openSegments finds the segments in dir, creating the directory if necessary.
func openSegments(dir string, limit int64, freeBytes func() int64) (segments, error) {
	s := segments{dir: dir, limit: limit, segmentLimit: min(limit/minSegments, maxSegment), freeBytes: freeBytes, bound: limit, torn: true, mu: new(sync.Mutex)}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return s, fmt.Errorf("history: %w", err)
	}
	var err error
	if s.sorted, err = list(dir); err != nil {
		return s, fmt.Errorf("history: %w", err)
	}
	return s, s.trim(0, limit)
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
	errs := []error{err}
	for _, one := range all {
		errs = append(errs, os.Remove(s.path(one.number)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("remove the disabled history: %w", err)
	}
	_ = os.Remove(dir) // fails if the directory holds other files
	return nil
}

// write appends whole lines. If the disk is full, it removes the oldest segments to make space.
func (s *segments) write(lines []byte) error {
	err := s.append(lines)
	for errors.Is(err, syscall.ENOSPC) && s.count() > 1 {
		if err = s.trim(1, s.total()); err == nil { // removes the oldest segment
			err = s.append(lines)
		}
	}
	return err
}

// append appends whole lines, to a new segment if the last one is full.
func (s *segments) append(lines []byte) error {
	s.mu.Lock()
	fresh := len(s.sorted) == 0 || s.sorted[len(s.sorted)-1].size+int64(len(lines)) > s.segmentLimit
	s.mu.Unlock()
	if fresh {
		if err := s.begin(int64(len(lines))); err != nil {
			return err
		}
	}
	if s.last == nil {
		f, err := os.OpenFile(s.path(s.sorted[len(s.sorted)-1].number), os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		s.last = f
	}
	if s.torn { // end the partial line so that it does not corrupt the next one
		if err := s.put([]byte("\n")); err != nil {
			return err
		}
	}
	s.torn = true
	if err := s.put(lines); err != nil {
		return err
	}
	s.torn = false
	return nil
}

// put appends text. After a partial write, it tries to truncate the segment to its previous size.
func (s *segments) put(text []byte) error {
	n, err := s.last.Write(text)
	s.mu.Lock()
	defer s.mu.Unlock()
	last := &s.sorted[len(s.sorted)-1]
	if err != nil && n > 0 && s.last.Truncate(last.size) == nil {
		n = 0
	}
	last.size += int64(n)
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
	number := uint64(1)
	if n := len(s.sorted); n > 0 {
		number = s.sorted[n-1].number + 1
	}
	f, err := os.OpenFile(s.path(number), os.O_WRONLY|os.O_APPEND|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	if _, err := f.WriteString(preamble); err != nil {
		return errors.Join(err, f.Close(), os.Remove(s.path(number)))
	}
	s.last, s.torn = f, false
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sorted = append(s.sorted, segment{number, int64(len(preamble))})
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
	total := extra + s.total()
	s.mu.Lock()
	defer s.mu.Unlock()
	for total > limit && len(s.sorted) > 0 {
		if err := os.Remove(s.path(s.sorted[0].number)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		total -= s.sorted[0].size
		s.sorted = slices.Delete(s.sorted, 0, 1)
	}
	return nil
}

func (s *segments) close() error {
	if s.last == nil {
		return nil
	}
	err := s.last.Close()
	s.last = nil
	return err
}

// all returns the numbers of the segments, oldest first.
func (s *segments) all() (numbers []uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, one := range s.sorted {
		numbers = append(numbers, one.number)
	}
	return numbers
}
