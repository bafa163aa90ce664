package copydir

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// Outside a tree, a record is forgotten when its file has been absent for keepAbsent, and more than maxAbsent files are.
	keepAbsent = 90 * 24 * time.Hour
	maxAbsent  = 100_000
	// missedTime is how long a file that was deleted too early, or a dropped backlog, is reported.
	missedTime = 24 * time.Hour
	// maxLoggedMissed bounds the names of such files in the node's log within missedTime.
	maxLoggedMissed = 1000
)

// absences records which files have left the copied directory.
type absences struct {
	ledger  *ledger
	dir     *sourceDir
	backlog *backlog
	copies  *Copies
	missed  *missedFiles
	torn    tornFiles
	onGone  func(*record) // is called before the record's flags change
}

// applyPass applies a complete pass to the records.
func (a *absences) applyPass(ctx context.Context, pass passResult) error {
	now, isTrusted := time.Now(), a.dir.provesDeletions(pass)
	if isTrusted {
		if err := a.findMissed(ctx); err != nil {
			return err
		}
	}
	if err := a.missed.review(ctx, a.ledger, a.dir.excludes); err != nil {
		return err
	}
	var expired, gone []sum
	a.missed.count.N = 0
	a.torn.forgetUnlisted(&a.ledger.records)
	for r := range a.ledger.records.all {
		wasListed, absence := r.is(isListed), now.Sub(time.Unix(int64(r.AbsentAt), 0))
		if wasListed {
			a.ledger.records.mark(r, 0, isListed)
		} else {
			a.markGone(r)
		}
		mayBeRecreated := !r.is(isCurrent) && !r.IsMissed // isRecreated still needs the absence
		isLacking := r.IsMissed || r.isUnqueued()         // a file that only a refill needs is not missed
		mayBlockMarker := isLacking && len(a.dir.cfg.SendLast) > 0
		isForgettable := a.dir.mayForget(*r) && !mayBlockMarker
		hasReturned := wasListed && r.AbsentAt != 0 && !a.dir.isForgotten(*r)
		switch {
		case hasReturned && !mayBeRecreated:
			returned := *r
			returned.clearAbsence()
			a.ledger.setRecord(returned)
		case r.IsMissed && absence < missedTime:
			a.missed.count.N++
		case wasListed || !isTrusted:
		case isForgettable && !a.copies.holds(r.Key):
			gone = append(gone, r.Key)
		case r.AbsentAt == 0:
			absent := *r
			absent.AbsentAt = uint32(now.Unix())
			a.ledger.setRecord(absent)
		case absence >= keepAbsent && !r.IsSkipped: // a skipped file may be in a part of the tree that is not copied yet
			expired = append(expired, r.Key)
		}
		if err := a.ledger.commitIfLarge(); err != nil {
			return err
		}
	}
	return a.forget(append(gone, expired[min(len(expired), maxAbsent):]...))
}

// forget removes records, and commits.
func (a *absences) forget(keys []sum) error {
	for _, key := range keys {
		r := *a.ledger.records.get(key)
		if r.is(isDue) {
			a.backlog.invalidate()
		}
		if a.dir.IsTree && r.IsRead && !r.isDirectory() {
			a.ledger.addTombstone(r)
		}
		a.ledger.setRecord(record{Key: key})
		a.ledger.compacted -= 2 // its entry and its record are obsolete
		if err := a.ledger.commitIfLarge(); err != nil {
			return err
		}
	}
	return a.ledger.commit()
}

// recordReplaced records the names of a tree that are gone, because a ready file has taken the place of their directory,
// or needs a directory in their place. A pass may come too late, when the change has been reverted.
func (a *absences) recordReplaced(ctx context.Context, ready []*intake.File) error {
	if !a.dir.IsTree {
		return nil
	}
	isReplaced := map[string]bool{} // a directory ends with a slash
	for _, f := range ready {
		if wasDirectory := a.dir.directories.remove(f.Name); wasDirectory {
			isReplaced[f.Name+"/"] = true
		}
		a.dir.directories.addParents(f.Name)
		for parent := range parentsOf(f.Name) {
			if r := a.ledger.records.get(sumOf(parent)); r != nil && r.AbsentAt == 0 {
				isReplaced[parent] = true
			}
		}
	}
	if len(isReplaced) == 0 {
		return nil
	}
	return a.ledger.eachCurrent(ctx, 0, func(e entry, r record) error {
		isGone := isReplaced[e.Name]
		for parent := range parentsOf(e.Name) {
			isGone = isGone || isReplaced[parent+"/"]
		}
		if !isGone || r.AbsentAt != 0 {
			return nil
		}
		a.recordVanished(e, &r, a.awaitsFirstCopy(e, r) && !a.dir.excludes(e.Name))
		a.ledger.setRecord(r)
		return a.ledger.commitIfLarge()
	})
}

// findMissed records the files that have vanished since the last pass, although a target has yet to get them.
func (a *absences) findMissed(ctx context.Context) error {
	from, firstDue := a.ledger.head, a.ledger.firstCursor()
	hasVanished := func(r *record) bool { return !r.is(isListed) && r.AbsentAt == 0 }
	for r := range a.ledger.records.all {
		if mayBeDue := r.Version >= firstDue || !r.owed().isEmpty(); mayBeDue && hasVanished(r) {
			from = min(from, r.Version)
		}
	}
	return a.ledger.eachCurrent(ctx, from, func(e entry, r record) error {
		isWantedFile := !a.dir.excludes(e.Name) && !spool.IsDirectory(e.Name) // a directory is no longer listed once it has files
		if !hasVanished(&r) || !isWantedFile || !a.awaitsFirstCopy(e, r) {
			return nil
		}
		st, err := a.dir.Tree.Stat(e.Name)
		if hasReturned := err == nil && st.Mode.IsRegular(); hasReturned || ctx.Err() != nil {
			return ctx.Err()
		}
		a.missed.add(e.Name, &r)
		a.ledger.setRecord(r)
		return a.ledger.commitIfLarge()
	})
}

// awaitsFirstCopy reports whether a version is owed, or due for another reason than a refill or a resend.
func (a *absences) awaitsFirstCopy(e entry, r record) bool {
	for _, f := range a.ledger.feeds {
		if f.Lane.isPermanent() && f.wants(e, nil) {
			return true
		}
	}
	return !r.owed().isEmpty()
}

// recordVanished is called for a file that is known to be gone. The caller stores the record.
func (a *absences) recordVanished(e entry, r *record, isFirstCopy bool) {
	r.AbsentAt = cmp.Or(r.AbsentAt, uint32(time.Now().Unix()))
	a.markGone(a.ledger.recordOf(e))
	if isFirstCopy && !r.IsMissed && !r.isDirectory() {
		a.missed.add(e.Name, r)
	}
}

// markGone records in memory that a file is no longer in the directory.
func (a *absences) markGone(r *record) {
	a.onGone(r)
	a.ledger.records.mark(r, 0, isCurrent|isWithFinder|isListed)
}

// missedFiles reports the files that were deleted before they could be copied.
type missedFiles struct {
	logger     *slog.Logger
	count      intake.Count // each pass counts again
	isReviewed bool
}

// add reports a file. The caller stores the record.
func (m *missedFiles) add(name string, r *record) {
	r.IsMissed = true
	r.AbsentAt = uint32(time.Now().Unix())
	m.count.N++
	m.count.Sample = name
	if m.count.N <= maxLoggedMissed {
		m.logger.Warn("a file was deleted or renamed before it could be copied", "name", name,
			"remedy", "if it was a temporary file, match it with `exclude`; otherwise restore it, and keep files for longer, or raise copy_buffer")
	}
}

// review examines the missed files of an earlier run, once. It finds an example, and ends the report of the files that
// the configuration now excludes.
func (m *missedFiles) review(ctx context.Context, l *ledger, excludes func(name string) bool) error {
	if m.isReviewed {
		return nil
	}
	from := l.head
	for r := range l.records.all {
		if r.IsMissed {
			from = min(from, r.Version)
		}
	}
	err := l.eachCurrent(ctx, from, func(e entry, r record) error {
		switch {
		case !r.IsMissed:
		case excludes(e.Name):
			r.IsMissed = false
			l.setRecord(r)
		case time.Since(time.Unix(int64(r.AbsentAt), 0)) < missedTime:
			m.count.Sample = e.Name
		}
		return l.commitIfLarge()
	})
	m.isReviewed = err == nil
	return err
}
