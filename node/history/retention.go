package history

import (
	"fmt"
	"os"
	"time"
)

const (
	// sincePrefix and followsPrefix start the lines after a segment's header; see the package comment. They
	// are not JSON, so that earlier releases skip them.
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
