package copydir

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// creationTime is the longest time that a program is expected to need for creating an empty file.
const creationTime = 500 * time.Millisecond

// scanner performs step P1: it takes the complete files from the finder, and adds an entry for each new version.
type scanner struct {
	cfg        *Config
	ledger     *ledger.Ledger
	dir        *sourceDir
	feeds      *feedSet
	reads      *largeReads
	outcomes   *readOutcomes
	damage     *damageCheck
	unsettled  *unsettledFiles
	torn       tornFiles
	absences   *absences
	doubts     *doubts
	history    changeHistory
	backlog    *backlog
	modes      *modeChanges
	signals    *copiedSignals
	onVersion  func(old ledger.Record, next uint64) // is called for each new version
	onProgress func()
}

// discover records the next ready files, and reports whether the finder has more work.
func (s *scanner) discover(ctx context.Context) (more bool, err error) {
	s.unsettled.forgetOld()
	ready, more, err := s.dir.find(ctx, s.feeds.route)
	if err != nil {
		return false, err
	}
	s.onProgress()
	if err := s.absences.recordReplaced(ctx, ready); err != nil {
		return false, err
	}
	for _, f := range ready {
		if err := s.admit(ctx, f); err != nil {
			return false, err
		}
	}
	s.dir.syncOriginals(ready) // after admit, which must read a changing file at once
	if err := s.ledger.Commit(); err != nil {
		return false, err
	}
	if len(ready) > 0 {
		disk.Crash(disk.PointCopyListed)
	}
	return more, nil
}

// admit takes a ready file over from the finder, unless it must be read first or cannot be read.
func (s *scanner) admit(ctx context.Context, f *intake.File) error {
	err := s.examine(ctx, f)
	if errors.Is(err, errComparing) {
		return nil
	}
	s.dir.endComparison(f.Name)
	if err == nil {
		s.onProgress() // before the finder drops the file, so that it stays counted
		s.dir.finder.Claimed(f)
		return nil
	}
	if isPostponed := s.outcomes.postpone(f.Name, f.Stat.Changed(), err); isPostponed {
		return nil
	}
	return err
}

// examine compares a ready file with its record, and adds the entry that it needs.
func (s *scanner) examine(ctx context.Context, f *intake.File) error {
	key := ledger.SumOf(f.Name)
	seen := ledger.NewSighting(key, f.Stat, s.dir.isExecutable(f.Stat))
	_, wasTorn := s.torn[f.Name]
	s.unsettled.update(ctx, f, wasTorn)
	old := s.ledger.Record(key)
	isSame, err := s.hasContent(ctx, f, old)
	if err != nil {
		return err
	}
	if isSame {
		s.confirmVersion(f, old, seen)
	} else {
		s.addVersion(f, old, seen)
	}
	if s.dir.isInPass() {
		s.ledger.Records().List(key)
	}
	return nil
}

// addVersion adds the entry and the record of a new version. old is zero for a new name.
func (s *scanner) addVersion(f *intake.File, old ledger.Record, seen ledger.Sighting) {
	e := ledger.Entry{Name: f.Name, To: queuesOf(f.To), Lane: s.laneOf(f, old), IsLater: s.cfg.Intake.Tree && old.IsRead}
	seq := s.ledger.AddVersion(s.doubts.annotate(e, f, old), seen)
	s.absences.recordPredecessors(f.Name)
	s.history.recordChange(old, f.Stat.Size)
	s.onVersion(old, seq)
	s.signals.repeatFor(f)
	s.backlog.add(f.Stat.Size, time.Now())
	if old.Exists() {
		s.backlog.invalidateAfterPass()
	}
}

// confirmVersion updates the record of an unchanged file, and repeats the version for the targets that still need it.
func (s *scanner) confirmVersion(f *intake.File, old ledger.Record, seen ledger.Sighting) {
	s.outcomes.recordUnchanged(f.Name)
	needBit := s.followMode(f, old)
	if len(needBit) > 0 {
		s.modes.add(old.Key, s.ledger.Head())
	}
	s.feeds.repeat(ledger.Entry{Name: f.Name, To: old.Owed().With(needBit).List()}, old)
	s.ledger.Confirm(seen)
}

// hasContent reports whether a file is still the recorded version. It reads an owed file in any case, so that a lasting
// failure adds no entries.
func (s *scanner) hasContent(ctx context.Context, f *intake.File, r ledger.Record) (bool, error) {
	if !r.Exists() || r.Size != f.Stat.Size || s.dir.isForgotten(r) || s.isRecreated(f, r) {
		return false, nil
	}
	if r.IsDamaged() && r.Stamp == ledger.StampOf(f.Stat) { // each pass would otherwise read the file
		return false, errDamaged
	}
	isOwed := r.IsOwed()
	if isOwed && !fits(s.reads.freeSpace(), r.Size) {
		return false, errNoSpace
	}
	if r.IsRead {
		return s.hasDigest(ctx, f, r)
	}
	if isOwed {
		if _, err := s.reads.compare(ctx, f); err != nil {
			return false, err
		}
	}
	if r.IsSkipped {
		return r.Digest == ledger.ProvisionalDigest(versionOf(f.Name, f.Stat)), nil
	}
	if r.IsDiscarded() && r.Digest == ledger.CancelledDigest(f.Stat) {
		return true, nil
	}
	return !isOwed && r.Stamp == ledger.StampOf(f.Stat), nil // no target has the version, so a new entry duplicates nothing
}

// hasDigest reads a file, and fails if it is damaged.
func (s *scanner) hasDigest(ctx context.Context, f *intake.File, r ledger.Record) (bool, error) {
	read, err := s.reads.compare(ctx, f)
	if err != nil {
		return false, err
	}
	if read.digest == r.Digest {
		return true, nil
	}
	if s.damage.mayBeWritten(f.Name, f.Stat, r) {
		return false, nil
	}
	return false, s.damage.judge(f.Name, r, nil)
}

// isRecreated reports whether a marker or an empty file is new although its content may be the same. A change of its
// mode or owner does not count.
func (s *scanner) isRecreated(f *intake.File, r ledger.Record) bool {
	isMarker := s.cfg.isMarker(f.Name)
	if (!isMarker && f.Stat.Size > 0) || r.Stamp == ledger.StampOf(f.Stat) {
		return false
	}
	isLastChange := func(at time.Time) bool { return f.Stat.Changed().Sub(at).Abs() < creationTime }
	isRewritten := isMarker && isLastChange(f.Stat.MTime)
	return r.AbsentAt != 0 || isRewritten || isLastChange(s.dir.createdAt(f))
}

// laneOf returns the lane of a new version.
func (s *scanner) laneOf(f *intake.File, old ledger.Record) ledger.Lane {
	l := ledger.LaneNormal
	if s.feeds.isUrgent(f.Name) {
		l = ledger.LaneUrgent
	} else if f.Stat.Size > batchBytes {
		l = ledger.LaneLarge
	}
	if s.existedAtSetUp(f, old) {
		return l.ForExisting()
	}
	return l
}

// existedAtSetUp reports whether a new version is the first of a file that is older than the set-up. A later change of
// its mode does not count, because that is how an operator makes a file readable.
func (s *scanner) existedAtSetUp(f *intake.File, old ledger.Record) bool {
	at, scope := s.ledger.SetUp()
	switch {
	case old.IsRead, old.IsSkipped, spool.IsDirectory(f.Name):
		return false
	case scope != s.cfg.scope(), !f.Stat.Changed().After(at):
		return true
	}
	return !f.Stat.MTime.After(at) && !s.dir.createdAt(f).After(at)
}

// followMode applies a change of only the executable bit to a record, and returns the targets that need the file again.
// The version stays the same, because the other targets would get a duplicate.
func (s *scanner) followMode(f *intake.File, r ledger.Record) []string {
	if r.IsExecutable() == s.dir.isExecutable(f.Stat) {
		return nil
	}
	r = s.ledger.ChangeMode(r.Key, !r.IsExecutable())
	if r.IsSkipped || r.IsDiscarded() {
		return nil
	}
	targets := s.feeds.targetsOf(queuesOf(f.To))
	if isLacking := s.feeds.recordUnaccepted(f.Name, r, targets, nil); isLacking {
		s.dir.sampleUnaccepted(f.Name)
	}
	return slices.DeleteFunc(targets, func(target string) bool { return !s.feeds.takesModes(target) })
}
