package sendwindow

import (
	"slices"
	"time"
)

// Period is one occurrence of a window. Opens is inclusive and Closes is exclusive. Both are in the
// window's time zone.
type Period struct{ Opens, Closes time.Time }

// Recent returns the last two periods that have closed at or before t, and when the next one closes. ok is
// false if no window is set, or if the windows overlap so that they never close.
//
// Each range of times has one period for each of its weekdays, so "00:00-24:00" closes every midnight.
// Overlapping periods are joined, and adjacent ones are not. A period that daylight saving time skips does
// not occur. A period that it repeats lasts from the first opening to the last closing.
func (ws Windows) Recent(t time.Time) (previous, last Period, nextClose time.Time, ok bool) {
	var all []Period
	for _, w := range ws.windows {
		all = append(all, w.periods(t.Add(-2*horizon), t.Add(horizon))...)
	}
	all = joinOverlapping(all)
	next := slices.IndexFunc(all, func(p Period) bool { return p.Closes.After(t) })
	if next < 2 {
		return previous, last, nextClose, false
	}
	return all[next-2], all[next-1], all[next].Closes, true
}

// periods returns the window's periods between two times, in order. The first and the last may be cut.
func (w window) periods(from, to time.Time) (all []Period) {
	lastDay := -1
	for at := from.In(w.zone); at.Before(to); {
		next := w.nextBoundary(at).In(w.zone)
		switch day := w.openingDay(at); {
		case !w.isOpen(at):
		case day == lastDay:
			all[len(all)-1].Closes = next
		default:
			all = append(all, Period{at, next})
			lastDay = day
		}
		at = next
	}
	return all
}

// openingDay numbers the calendar day on which the window has opened, if it is open at t.
func (w window) openingDay(t time.Time) int {
	_, offset := t.In(w.zone).Zone()
	return int((t.Unix() + int64(offset) - int64(w.opens)*60) / (minutesPerDay * 60))
}

// joinOverlapping sorts periods and joins overlapping periods. It reuses the slice.
func joinOverlapping(all []Period) []Period {
	slices.SortFunc(all, func(a, b Period) int { return a.Opens.Compare(b.Opens) })
	joined := all[:0]
	for _, p := range all {
		switch last := len(joined) - 1; {
		case last < 0 || !p.Opens.Before(joined[last].Closes):
			joined = append(joined, p)
		case p.Closes.After(joined[last].Closes):
			joined[last].Closes = p.Closes
		}
	}
	return joined
}
