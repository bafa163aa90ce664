package fetch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

const (
	// maxAbsence is how long a record outlives its file if the listings that lack the file are weak evidence.
	maxAbsence = 90 * 24 * time.Hour
	// maxAbsent bounds the number of such records, apart from the largest group that has disappeared together.
	maxAbsent = 100_000
)

// updateRecords records which files the last listing has shown and lacked.
func (f *fetcher) updateRecords() error {
	now := time.Now().Unix()
	var missing []*record
	var returned []string
	mayBeMailbox := f.cfg.mayBeMailbox()
	for name, r := range f.ledger.records {
		_, isReplaced := f.listing.fresh[name]
		isUnconfirmed := mayBeMailbox && r.confirmedAt == 0 && r.versionListed == f.listing.number
		switch {
		case r.nameListed != f.listing.number:
			if r.absentAt == 0 && !f.listing.isPartial && f.selector.reaches(name) {
				missing = append(missing, r)
			}
		case isReplaced && (r.absentAt != 0 || r.shift != 0): // recovery would publish a partial download with the record's stagedID
			f.ledger.forget(name)
		case r.missed || isUnconfirmed:
			if r.absentAt != 0 {
				returned = append(returned, name)
			}
			r.missed = false
			r.absentAt = 0
			if isUnconfirmed {
				r.confirmedAt = now
			}
			f.ledger.set(r)
		}
	}
	if len(returned) > 0 {
		f.cfg.OnError(fmt.Errorf("the server again lists files that were missing, such as %q (%d in all). They are unchanged and not fetched again; "+
			"to send such a file again, the partner must give it a new time or name", slices.Min(returned), len(returned)))
	}
	f.recordMissing(missing, now)
	f.ledger.expireAbsent(now, maxAbsent)
	return f.ledger.commit()
}

// recordMissing handles the records that a complete listing lacks. One listing proves nothing, because it can miss a file
// while its directory changes. After two, a record is forgotten, unless its file may well return unchanged.
func (f *fetcher) recordMissing(missing []*record, now int64) {
	if len(missing) == 0 {
		return
	}
	// by directory
	lacked := map[string]int{}
	listed := map[string]int{}
	for name, r := range f.ledger.records {
		if r.nameListed == f.listing.number {
			listed[path.Dir(name)]++
		}
	}
	for _, r := range missing {
		if r.state != removed {
			lacked[path.Dir(r.Name)]++
		}
	}
	for _, r := range missing {
		dir := path.Dir(r.Name)
		hasShrunk := listed[dir] == 0 || lacked[dir] > max(1, listed[dir]/10)
		isNoMessage := r.outlivesDownload() || !f.cfg.mayBeMailbox()
		switch {
		case !r.missed:
			r.missed = true
			f.ledger.set(r)
		case r.state == skipped, r.state == published && hasShrunk && isNoMessage:
			r.absentAt = now
			f.ledger.set(r)
		default:
			f.ledger.forget(r.Name)
		}
	}
}

// outlivesDownload reports whether a fetched version is certainly no message of a mailbox, whose next message may
// have the same name, size and time. Some mailboxes keep listing a message for a while, so the time must be a real one.
func (r *record) outlivesDownload() bool {
	return r.state != skipped && r.ETag == "" && r.confirmedAt != 0 && r.ModTime.Unix() > 0
}

// expireAbsent forgets the records whose files have been absent for maxAbsence, and the oldest ones beyond a limit. The
// largest group does not count, so that a directory of any size can return.
func (l *ledger) expireAbsent(now int64, limit int) {
	groups := map[int64]int{}
	for name, r := range l.records {
		if r.absentAt != 0 && now-r.absentAt > int64(maxAbsence/time.Second) {
			l.forget(name)
		} else if r.absentAt != 0 {
			groups[r.absentAt]++
		}
	}
	if len(groups) == 0 {
		return
	}
	times := slices.Sorted(maps.Keys(groups))
	largest := slices.MaxFunc(times, func(a, b int64) int { return groups[a] - groups[b] })
	delete(groups, largest)
	for _, at := range slices.Backward(times) {
		limit -= groups[at]
		if limit >= 0 {
			delete(groups, at)
		}
	}
	if len(groups) == 0 {
		return
	}
	for name, r := range l.records {
		if groups[r.absentAt] > 0 {
			l.forget(name)
		}
	}
}

// confirmFetched lists the directories from which the round has fetched files. A version that is still there has outlived
// its download. A mailbox has handed out any other, which is forgotten at once, so that an equal successor is fetched.
func (f *fetcher) confirmFetched(ctx context.Context) error {
	if !f.cfg.mayBeMailbox() {
		return nil
	}
	f.forgetConsumed()
	fetched := map[string]*record{}
	dirs := map[string]bool{}
	for name, c := range f.listing.fresh {
		if r := f.ledger.records[name]; r != nil && r.state == published && r.confirmedAt == 0 && r.covers(c.Version, true) {
			fetched[name] = r
			anyParent(name, func(dir string) bool { dirs[dir] = true; return false })
		}
	}
	if len(fetched) == 0 {
		return f.ledger.commit()
	}
	var enter func(string) bool
	if f.cfg.Subdirectories {
		enter = func(dir string) bool { return dirs[dir] }
	}
	err := f.cfg.Source.List(ctx, enter, func(page []remote.Entry) error {
		for _, e := range page {
			if r := fetched[e.Name]; r != nil && r.covers(e.Version, true) {
				r.confirmedAt = time.Now().Unix()
				f.ledger.set(r)
				delete(fetched, e.Name)
			}
		}
		return nil
	})
	if err == nil {
		for name := range fetched {
			f.ledger.forget(name)
		}
	} else if !errors.Is(err, remote.ErrPartial) {
		return err
	}
	return f.ledger.commit()
}

// forgetConsumed forgets the versions that an interrupted round has downloaded, and that no listing has shown since.
// No staged file is due.
func (f *fetcher) forgetConsumed() {
	if f.listing.isPartial {
		return
	}
	for name, r := range f.ledger.records {
		isListed := r.nameListed == f.listing.number || f.stage.listed[name] == f.listing.number // the record may be newer than the listing
		isUnconfirmedMessage := r.state == published && r.mayBeMessage && r.confirmedAt == 0
		if isUnconfirmedMessage && !isListed && f.selector.reaches(name) {
			f.ledger.forget(name)
		}
	}
}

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
