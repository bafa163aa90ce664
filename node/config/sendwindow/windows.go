package sendwindow

import (
	"slices"
	"time"
)

const (
	minutesPerDay = 24 * 60
	// horizon limits the search for the next change. Daylight saving can skip a weekly window once.
	horizon = 15 * 24 * time.Hour
	// maxPeriod limits the work of OpenTime, whose arguments may come from a wrong clock.
	maxPeriod = 366 * 24 * time.Hour
)

// Windows is a set of weekly periods in which sending is allowed. The zero value is always open.
// It is immutable.
type Windows struct {
	windows []window
	text    string
}

// weekdays has one bit for each time.Weekday.
type weekdays uint8

const everyDay weekdays = 1<<7 - 1

func (d weekdays) has(day time.Weekday) bool { return d&(1<<day) != 0 }

type window struct {
	days          weekdays // on which the window opens
	opens, closes int      // minutes after midnight; closes < opens means the next day
	zone          *time.Location
	namesZone     bool // false if zone is the default
}

// String returns the texts that were parsed.
func (ws Windows) String() string { return ws.text }

// IsZero reports whether no window is set.
func (ws Windows) IsZero() bool { return len(ws.windows) == 0 }

// IsOpen reports whether sending is allowed at t.
func (ws Windows) IsOpen(t time.Time) bool {
	return ws.IsZero() || slices.ContainsFunc(ws.windows, func(w window) bool { return w.isOpen(t) })
}

// NextChange returns the first time after t at which IsOpen changes, in the time zone of a window
// that opens or closes then. ok is false if it never changes.
func (ws Windows) NextChange(t time.Time) (at time.Time, ok bool) {
	open := ws.IsOpen(t)
	for at = t; !ws.IsZero() && at.Sub(t) < horizon; {
		if at = ws.nextBoundary(at); ws.IsOpen(at) != open {
			return at, true
		}
	}
	return time.Time{}, false
}

// OpenTime returns for how long sending was allowed between from and to. It considers at most the
// last year.
func (ws Windows) OpenTime(from, to time.Time) (total time.Duration) {
	if ws.IsZero() {
		return max(0, to.Sub(from))
	}
	if to.Sub(from) > maxPeriod {
		from = to.Add(-maxPeriod)
	}
	for from.Before(to) {
		next := ws.nextBoundary(from)
		if ws.IsOpen(from) {
			total += min(next.Sub(from), to.Sub(from))
		}
		from = next
	}
	return total
}

// LongestGap returns the longest time between two windows in the week after t.
func (ws Windows) LongestGap(t time.Time) (longest time.Duration) {
	end := t.AddDate(0, 0, 7)
	for from, ok := ws.NextChange(t); ok && !from.After(end); {
		var to time.Time
		if to, ok = ws.NextChange(from); ok && !ws.IsOpen(from) {
			longest = max(longest, to.Sub(from))
		}
		from = to
	}
	return longest
}

// UsesDefaultZone reports whether a window is in UTC because it names no time zone.
func (ws Windows) UsesDefaultZone() bool {
	return slices.ContainsFunc(ws.windows, func(w window) bool { return !w.namesZone })
}

// LacksZone reports whether a window is in UTC by default although another window names a different
// time zone.
func (ws Windows) LacksZone() bool {
	return ws.UsesDefaultZone() && slices.ContainsFunc(ws.windows, func(w window) bool { return w.zone != time.UTC })
}

// nextBoundary returns the first time after t at which any window may open or close.
func (ws Windows) nextBoundary(t time.Time) (first time.Time) {
	for i, w := range ws.windows {
		if at := w.nextBoundary(t); i == 0 || at.Before(first) {
			first = at
		}
	}
	return first
}

func (w window) isOpen(t time.Time) bool {
	t = t.In(w.zone)
	minute := t.Hour()*60 + t.Minute()
	today := t.Weekday()
	if w.opens < w.closes {
		return w.days.has(today) && minute >= w.opens && minute < w.closes
	}
	yesterday := (today + 6) % 7
	hasOpenedToday := w.days.has(today) && minute >= w.opens
	isOpenSinceYesterday := w.days.has(yesterday) && minute < w.closes
	return hasOpenedToday || isOpenSinceYesterday
}

// nextBoundary returns the first time after t at which the zone's clocks show the window's opening or
// closing time, or are changed.
func (w window) nextBoundary(t time.Time) time.Time {
	t = t.In(w.zone)
	minute := t.Hour()*60 + t.Minute()
	until := func(boundary int) int { return (boundary-minute-1+minutesPerDay)%minutesPerDay + 1 }
	intoMinute := time.Duration(t.Second())*time.Second + time.Duration(t.Nanosecond())
	next := t.Add(time.Duration(min(until(w.opens), until(w.closes)))*time.Minute - intoMinute)
	if _, change := t.ZoneBounds(); change.After(t) && change.Before(next) {
		return change
	}
	return next
}
