package copydir

import (
	"context"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// copiedSignals recognizes the markers and empty files in a copy of the directory, after its path has changed. The scanner
// would send them again, because they were created again; see scanner.isRecreated.
type copiedSignals struct {
	ledger   *ledger.Ledger
	dir      *sourceDir
	mounts   mountGuard
	isMarker func(name string) bool

	isDone bool
}

// recognize gives their records the stamps of the copies. It must be called before the finder's first pass, whose end
// stores the new path. It works only once.
func (s *copiedSignals) recognize(ctx context.Context) error {
	if s.isDone {
		return nil
	}
	s.isDone = true
	if hasNewPath, err := s.mounts.hasNewPath(); !hasNewPath {
		return err
	}
	err := s.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		isSignal := r.Size == 0 || s.isMarker(e.Name)
		if !isSignal || e.Lane == ledger.LaneRepeat || r.AbsentAt != 0 {
			return nil
		}
		st, err := s.dir.Tree.Stat(e.Name)
		if err == nil && s.isCopy(ctx, e, r, st) { // the pass reports an error
			s.ledger.Restamp(r.Key, st)
		}
		return s.ledger.CommitIfLarge()
	})
	if err != nil {
		return err
	}
	return s.ledger.Commit()
}

// isCopy reports whether a file has the recorded content, and was last written before that version was found.
func (s *copiedSignals) isCopy(ctx context.Context, e ledger.Entry, r ledger.Record, st disk.Stat) bool {
	isRewritten := st.MTime.UnixMilli() > e.At
	if !st.Mode.IsRegular() || st.Size != r.Size || isRewritten {
		return false
	}
	version := versionOf(e.Name, st)
	if !r.IsRead {
		return r.IsSkipped && r.Digest == ledger.ProvisionalDigest(version)
	}
	read, err := s.dir.readInto(ctx, version, &stagedWriter{})
	return err == nil && read.digest == r.Digest
}
