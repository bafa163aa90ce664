package fleet

import (
	"slices"
	"time"
)

const (
	day = 24 * time.Hour
	// minAbsence is the shortest silence that can be a habit, such as a shop's night.
	minAbsence = time.Hour
	// A record keeps at most maxAbsences absences, for absenceLifetime. That covers each weekday twice.
	maxAbsences, absenceLifetime = 16, 15 * day
	// habitTolerance covers daylight saving time.
	habitTolerance = 75 * time.Minute
)

// recordAbsence records the silence that ends with a contact at the given time, if it was long.
func (e *entry) recordAbsence(contact time.Time) {
	if e.Observed.IsZero() {
		e.Observed = contact
		return
	}
	// Copies of the entry share the slice.
	e.Absences = slices.DeleteFunc(slices.Clone(e.Absences), func(start int64) bool {
		return e.Contact.Sub(time.Unix(start, 0)) > absenceLifetime
	})
	if contact.Sub(e.Contact) >= minAbsence {
		e.Absences = append(e.Absences[max(0, len(e.Absences)+1-maxAbsences):], e.Contact.Unix())
	}
}

// isHabitual reports whether the site has recently fallen silent at the time of day of its last contact.
func (e entry) isHabitual() bool {
	return slices.ContainsFunc(e.Absences, func(start int64) bool {
		apart := e.Contact.Sub(time.Unix(start, 0))
		return apart > day/2 && (apart-apart.Round(day)).Abs() <= habitTolerance
	})
}

// hasKnownHabits reports whether the site has been observed for long enough to call its silence unusual. That takes a
// day for a site that stays on, and a week for any other, because a shop may close earlier on one weekday.
func (e entry) hasKnownHabits() bool {
	needed := day
	if len(e.Absences) > 0 {
		needed = 7 * day
	}
	return !e.Observed.IsZero() && e.Contact.Sub(e.Observed) > needed+habitTolerance
}

// awaitSites marks the sites that were in contact with this member when it saved the book.
func (b *Book) awaitSites() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, e := range b.entries {
		if !e.Silent && e.Server == b.server {
			e.awaited = e.Contact
		}
	}
}

// stillAwaited returns the node ids of the sites that this member's restart has cut off. They are silent by now, so
// awaitSites would omit them, and a further restart would end the report of the problem.
func (b *Book) stillAwaited() (nodes []string) {
	all := b.listed(time.Now())
	for _, e := range byRestart(matching(all, func(e entry) bool { return e.Silent }), all).sites {
		nodes = append(nodes, e.NodeID)
	}
	slices.Sort(nodes)
	return nodes
}

// restoreAwaited marks the sites that stillAwaited returned before the restart.
func (b *Book) restoreAwaited(nodes []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, node := range nodes {
		if e := b.entries[node]; e != nil {
			e.awaited = e.Contact
		}
	}
}
