package copydir

import (
	"context"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	// Outside a tree, a record is forgotten when its file has been absent for keepAbsent, and more than maxAbsent files are.
	keepAbsent = 90 * 24 * time.Hour
	maxAbsent  = 100_000
	// missedTime is how long a file that was deleted too early is reported.
	missedTime = 24 * time.Hour
	// maxLoggedMissed bounds the names of such files in the node's log within missedTime.
	maxLoggedMissed = 1000
)

// absences records which files have left the copied directory.
type absences struct {
	ledger  *ledger.Ledger
	dir     *sourceDir
	backlog *backlog
	copies  *Copies
	inputs  *Inputs
	missed  *missedFiles
	torn    tornFiles
	onGone  func(ledger.Record) // is called before the record's state changes

	hasNewDeletions bool // since inputs has read the log
}

// applyPass applies a complete pass to the records.
func (a *absences) applyPass(ctx context.Context, pass passResult) error {
	now := time.Now()
	isTrusted := a.dir.provesDeletions(pass)
	if isTrusted {
		if err := a.findMissed(ctx); err != nil {
			return err
		}
	}
	if err := a.missed.review(ctx, a.ledger, a.dir.excludes); err != nil {
		return err
	}
	var expired, gone []ledger.Sum
	mayHaveResults := a.inputs.isIndexed(a.ledger) // a deleted file then keeps its record, so that a job can name it
	a.missed.count.N = 0
	a.torn.forgetUnlisted(a.ledger.Records())
	for r := range a.ledger.Records().All {
		wasListed := r.IsListed()
		absence := now.Sub(time.Unix(int64(r.AbsentAt), 0))
		if !wasListed {
			a.markGone(r)
		}
		mayBeRecreated := !r.State().IsCurrent() && !r.IsMissed // isRecreated still needs the absence
		isLacking := r.IsMissed || r.IsUnqueued()               // a file that only a refill needs is not missed
		mayBlockMarker := isLacking && len(a.dir.cfg.SendLast) > 0
		isForgettable := a.dir.mayForget(r) && !mayBlockMarker && !mayHaveResults
		hasReturned := wasListed && r.AbsentAt != 0 && !a.dir.isForgotten(r)
		switch {
		case hasReturned && !mayBeRecreated:
			a.ledger.Reappear(r.Key)
		case r.IsMissed && absence < missedTime:
			a.missed.count.N++
		case wasListed || !isTrusted:
		case isForgettable && !a.copies.holds(r.Key):
			gone = append(gone, r.Key)
		case r.AbsentAt == 0:
			a.ledger.Vanish(r.Key)
			a.hasNewDeletions = true
		case absence >= keepAbsent && !r.IsSkipped: // a skipped file may be in a part of the tree that is not copied yet
			expired = append(expired, r.Key)
		}
		if err := a.ledger.CommitIfLarge(); err != nil {
			return err
		}
	}
	a.ledger.Records().EndPass()
	if err := a.forget(append(gone, expired[min(len(expired), maxAbsent):]...)); err != nil {
		return err
	}
	if !mayHaveResults || !a.hasNewDeletions {
		return nil
	}
	a.hasNewDeletions = false
	return a.inputs.index(ctx, a.ledger)
}

// recordPredecessors is called for a new version. It records the deletions of the files with the same stem, which a pass
// would find too late for the version's job.
func (a *absences) recordPredecessors(name string) {
	for _, other := range a.inputs.addVersion(name) {
		r := a.ledger.Record(ledger.SumOf(other))
		isThoughtPresent := r.Exists() && r.AbsentAt == 0 && !r.IsUnqueued()
		if isThoughtPresent && !r.IsDirectory() && a.dir.lacks(other) {
			a.recordVanished(other, r.Key, false)
		}
	}
}

// forget removes records, and commits.
func (a *absences) forget(keys []ledger.Sum) error {
	for _, key := range keys {
		r := a.ledger.Record(key)
		if r.IsDue() {
			a.backlog.invalidate()
		}
		if a.dir.IsTree && r.IsRead && !r.IsDirectory() {
			a.ledger.AddTombstone(r)
		}
		a.ledger.Forget(key)
		if err := a.ledger.CommitIfLarge(); err != nil {
			return err
		}
	}
	return a.ledger.Commit()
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
			if r := a.ledger.Record(ledger.SumOf(parent)); r.Exists() && r.AbsentAt == 0 {
				isReplaced[parent] = true
			}
		}
	}
	if len(isReplaced) == 0 {
		return nil
	}
	return a.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		isGone := isReplaced[e.Name]
		for parent := range parentsOf(e.Name) {
			isGone = isGone || isReplaced[parent+"/"]
		}
		if !isGone || r.AbsentAt != 0 {
			return nil
		}
		a.recordVanished(e.Name, r.Key, a.awaitsFirstCopy(e, r) && !a.dir.excludes(e.Name))
		return a.ledger.CommitIfLarge()
	})
}

// findMissed records the files that have vanished since the last pass, although a target has yet to get them.
func (a *absences) findMissed(ctx context.Context) error {
	from := a.ledger.Head()
	firstDue := a.ledger.FirstCursor()
	hasVanished := func(r ledger.Record) bool { return !r.IsListed() && r.AbsentAt == 0 }
	for r := range a.ledger.Records().All {
		if mayBeDue := r.Version >= firstDue || r.IsOwed(); mayBeDue && hasVanished(r) {
			from = min(from, r.Version)
		}
	}
	return a.ledger.EachCurrent(ctx, from, func(e ledger.Entry, r ledger.Record) error {
		isWantedFile := !a.dir.excludes(e.Name) && !spool.IsDirectory(e.Name) // a directory is no longer listed once it has files
		if !hasVanished(r) || !isWantedFile || !a.awaitsFirstCopy(e, r) {
			return nil
		}
		st, err := a.dir.Tree.Stat(e.Name)
		if hasReturned := err == nil && st.Mode.IsRegular(); hasReturned || ctx.Err() != nil {
			return ctx.Err()
		}
		a.ledger.Miss(r.Key)
		a.missed.add(e.Name)
		return a.ledger.CommitIfLarge()
	})
}

// awaitsFirstCopy reports whether a version is owed, or due for another reason than a refill or a resend.
func (a *absences) awaitsFirstCopy(e ledger.Entry, r ledger.Record) bool {
	for f := range a.ledger.Feeds() {
		if f.Lane.IsPermanent() && f.Wants(e, nil) {
			return true
		}
	}
	return r.IsOwed()
}

// recordVanished is called for a file that is known to be gone.
func (a *absences) recordVanished(name string, key ledger.Sum, isFirstCopy bool) {
	r := a.ledger.Record(key)
	a.markGone(r)
	a.ledger.Vanish(key)
	a.hasNewDeletions = true
	if isFirstCopy && !r.IsMissed && !r.IsDirectory() {
		a.ledger.Miss(key)
		a.missed.add(name)
	}
}

// markGone records in memory that a file is no longer in the directory.
func (a *absences) markGone(r ledger.Record) {
	a.onGone(r)
	a.ledger.Records().Unlist(r.Key)
}

// missedFiles reports the files that were deleted before they could be copied.
type missedFiles struct {
	logger     *slog.Logger
	count      intake.Count // each pass counts again
	isReviewed bool
}

// add reports a file.
func (m *missedFiles) add(name string) {
	m.count.N++
	m.count.Sample = name
	if m.count.N <= maxLoggedMissed {
		m.logger.Warn("a file was deleted or renamed before it could be copied", "name", name,
			"remedy", "if it was a temporary file, match it with `exclude`; otherwise restore it, and keep files for longer, or raise copy_buffer")
	}
}

// review examines the missed files of an earlier run, once. It finds an example, and ends the report of the files that
// the configuration now excludes.
func (m *missedFiles) review(ctx context.Context, l *ledger.Ledger, excludes func(name string) bool) error {
	if m.isReviewed {
		return nil
	}
	from := l.Head()
	for r := range l.Records().All {
		if r.IsMissed {
			from = min(from, r.Version)
		}
	}
	err := l.EachCurrent(ctx, from, func(e ledger.Entry, r ledger.Record) error {
		switch {
		case !r.IsMissed:
		case excludes(e.Name):
			l.Excuse(r.Key)
		case time.Since(time.Unix(int64(r.AbsentAt), 0)) < missedTime:
			m.count.Sample = e.Name
		}
		return l.CommitIfLarge()
	})
	m.isReviewed = err == nil
	return err
}
