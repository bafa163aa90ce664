package history

import (
	"fmt"
	"math"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/message"
)

// wantedCoverage is the period that a history should cover, unless Config.Keep is shorter.
const wantedCoverage = 7 * 24 * time.Hour

// usage is a measurement of how quickly a history has filled.
type usage struct {
	bytes     int64
	since, at time.Time // the period in which the bytes were written
}

// measureUsage updates s.usage. It reads from the disk, so status code must not call it. A history with
// much room left has no usage, because a single burst would distort the rate.
func (s *segments) measureUsage() {
	var u *usage
	if total := s.total(); total >= s.limit/4*3 {
		if since := s.span(s.all()[0]).since; !since.IsZero() {
			u = &usage{total, since, time.Now()}
		}
	}
	s.usage.Store(u)
}

// coverage returns the period that limit bytes cover if nothing was written between u.at and now.
func (u *usage) coverage(limit int64, now time.Time) time.Duration {
	return time.Duration(min(float64(now.Sub(u.since))*float64(limit)/float64(u.bytes), math.MaxInt64/2))
}

// Shortfall returns a warning if the size limit keeps the history from covering a week, or Config.Keep if that
// is shorter. Otherwise it returns nil. It logs the first of consecutive warnings, and never waits for the disk.
func (l *Log) Shortfall() message.Text {
	if l == nil {
		return nil
	}
	wanted, limit := wantedCoverage, l.files.limit
	if l.keep > 0 {
		wanted = min(wanted, l.keep)
	}
	u := l.files.usage.Load()
	if u == nil || u.coverage(limit, time.Now()) >= wanted {
		l.files.isShort.Store(false)
		return nil
	}
	covered := max(u.coverage(limit, u.at), time.Minute) // the text changes only with a new segment
	needed := float64(limit) * float64(wanted) / float64(covered) * (minSegments + 2) / minSegments
	warning := message.Format("at the recent rate, the file history covers only %s, so %s and %s lose older events; "+
		"to cover %s, set history_size to %s and restart the node", roughPeriod(covered),
		message.Run("history").Mention(), message.Run("trace").Mention(), roughPeriod(wanted), sizeSetting(needed))
	if !l.files.isShort.Swap(true) {
		l.log.Warn("the file history is too small", "reason", warning.String())
	}
	return warning
}

// roughPeriod rounds a period down to a unit of which it has at least two.
func roughPeriod(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%d days", d/(24*time.Hour))
	case d >= 2*time.Hour:
		return fmt.Sprintf("%d hours", d/time.Hour)
	case d >= 2*time.Minute:
		return fmt.Sprintf("%d minutes", d/time.Minute)
	}
	return "a minute"
}

// sizeSetting rounds a size in bytes up to one significant digit, in the syntax of the configuration.
func sizeSetting(bytes float64) string {
	step := math.Pow10(int(math.Log10(max(bytes, 1e6))))
	if bytes = math.Ceil(bytes/step) * step; bytes >= 1e9 {
		return fmt.Sprintf("%.0fGB", bytes/1e9)
	}
	return fmt.Sprintf("%.0fMB", bytes/1e6)
}
