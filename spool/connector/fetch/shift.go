package fetch

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// maxShift is the largest distance of a time zone from UTC. A daily file therefore never looks shifted.
	maxShift = 14 * time.Hour
	// clockSlack is the error of a server's clock that has the right time zone.
	clockSlack = 5 * time.Minute
	// minShifted is the number of files that prove a shift while other files keep their times.
	minShifted = 3
)

// timeChange is a record whose name is listed with the recorded size. Its time has changed by whole hours, or by 0.
type timeChange struct {
	*record
	by time.Duration
}

// absorbShifts takes those candidates out of a listing whose time differs from the recorded one only because the server has
// changed its time zone. After a daylight-saving change, that may concern only the files of one season. So a shift is a run
// of files, in the order of their times, that have all moved by the same number of hours. If in doubt, the files are fetched.
func (f *fetcher) absorbShifts(l *listing) {
	changes := f.timeChanges(l)
	var shifted []timeChange
	for rest := changes; len(rest) > 0; {
		n := slices.IndexFunc(rest, func(c timeChange) bool { return c.by != rest[0].by })
		if n < 0 {
			n = len(rest)
		}
		run := rest[:n]
		isEveryFile := n > 1 && n == len(changes)
		hasEnoughFiles := n >= minShifted || isEveryFile
		if run[0].by != 0 && hasEnoughFiles && !mayBeRewritten(run, l.began) {
			shifted = append(shifted, run...)
		}
		rest = rest[n:]
	}
	for _, c := range shifted {
		c.shift += c.by
		c.versionListed = l.number
		f.ledger.set(c.record)
		delete(l.fresh, c.Name)
	}
	if len(shifted) > 0 {
		f.cfg.OnError(fmt.Errorf("the times of %d files have shifted by whole hours, for example %q by %d h. "+
			"The server seems to have changed its time zone, so they are not fetched again", len(shifted), shifted[0].Name, shifted[0].by/time.Hour))
	}
}

// timeChanges returns the changes of a listing by their former times. It returns none unless several times have changed.
func (f *fetcher) timeChanges(l *listing) (changes []timeChange) {
	for name, c := range l.fresh {
		r := f.ledger.records[name]
		if r == nil || r.state == removed {
			continue
		}
		hasReappeared := r.state == published && r.missed
		if hasReappeared || r.Size != c.Size || c.ETag != "" {
			continue
		}
		if by := c.ModTime.Sub(r.listedTime()); by%time.Hour == 0 && by.Abs() <= maxShift {
			changes = append(changes, timeChange{r, by})
		}
	}
	if len(changes) < 2 {
		return nil
	}
	for _, r := range f.ledger.records {
		if r.versionListed == l.number {
			changes = append(changes, timeChange{record: r})
		}
	}
	slices.SortFunc(changes, func(a, b timeChange) int {
		return cmp.Or(a.listedTime().Compare(b.listedTime()), strings.Compare(a.Name, b.Name))
	})
	return changes
}

// mayBeRewritten reports whether a job that runs on the hour could have written the files of a run again, with the same sizes.
// It could not if the new time of the oldest file is no time at which that job can have run unnoticed.
func mayBeRewritten(run []timeChange, now time.Time) bool {
	oldest := run[0]
	newest := run[len(run)-1]
	written := oldest.listedTime().Add(oldest.by)
	if !written.After(newest.listedTime()) { // by the server's own clock, an earlier listing would have shown it
		return false
	}
	if oldest.confirmedAt == 0 {
		return true
	}
	confirmed := time.Unix(oldest.confirmedAt, 0)
	slack := maxShift
	if now.Sub(confirmed) < oldest.by/2 { // the job would be early, so a wrong time zone is not assumed as well
		slack = clockSlack
	}
	return !written.Before(confirmed.Add(-slack)) && !written.After(now.Add(slack))
}
