package history

import (
	"bufio"
	"bytes"
	"io"
	"os"
	"time"
)

const (
	// sincePrefix starts the second line of a segment, which has the time from which the segment and its
	// successors are complete. The line is not JSON, so that earlier releases skip it.
	sincePrefix = "# since "
	// expiryInterval is the time between two checks of the segments' ages.
	expiryInterval = time.Hour
	// maxSpan is the longest period that one segment covers if events expire. An event outlives its
	// retention time by at most this period and two checks.
	maxSpan = 24 * time.Hour
)

// preamble returns the first lines of the next segment, which continues where the last one ends.
func (s *segments) preamble() string {
	since := time.Now()
	if numbers := s.all(); len(numbers) > 0 {
		if info, err := os.Stat(s.path(numbers[len(numbers)-1])); err == nil && info.ModTime().Before(since) {
			since = info.ModTime()
		}
	}
	return header + sincePrefix + since.UTC().Format(timeForm) + "\n"
}

// beginning returns the time from which a segment is complete, and the time of its first event. A
// segment of an earlier release is complete from its first event. Unknown times are zero.
func (s *segments) beginning(number uint64) (since, first time.Time) {
	f, err := os.Open(s.path(number))
	if err != nil {
		return since, first
	}
	defer func() { _ = f.Close() }()
	for lines := bufio.NewScanner(io.LimitReader(f, chunk)); first.IsZero() && lines.Scan(); {
		if text, ok := bytes.CutPrefix(lines.Bytes(), []byte(sincePrefix)); ok {
			since, _ = time.Parse(timeForm, string(text)) // zero if the line is damaged
		} else {
			first = firstTime([]byte(lines.Text()+"\n"), first)
		}
	}
	if since.IsZero() {
		since = first
	}
	return since, first
}

// expire removes the segments whose last event is older than keep; 0 keeps them all. It starts a new
// segment if there is none, to record when the history began, or if the last one has old events.
func (s *segments) expire(now time.Time, keep time.Duration) error {
	numbers := s.all()
	if len(numbers) == 0 {
		return s.begin(0)
	}
	if keep == 0 {
		return nil
	}
	if _, first := s.beginning(numbers[len(numbers)-1]); !first.IsZero() && now.Sub(first) >= min(keep/minSegments, maxSpan) {
		if err := s.begin(0); err != nil {
			return err
		}
	}
	for numbers = s.all(); len(numbers) > 1; numbers = numbers[1:] {
		if info, err := os.Stat(s.path(numbers[0])); err == nil && now.Sub(info.ModTime()) <= keep {
			break
		}
		if err := s.trim(1, s.total()); err != nil { // removes the oldest segment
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
