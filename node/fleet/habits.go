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
	e.Absences = slices.DeleteFunc(slices.Clone(e.Absences), func(start int64) bool { return e.Contact.Sub(time.Unix(start, 0)) > absenceLifetime })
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
