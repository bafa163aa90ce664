package fetch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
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
