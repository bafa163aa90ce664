package copydir

import (
	"context"
	"path"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// copiedSignals recognizes the markers and empty files in a copy of the directory, after its path has changed. The scanner
// would send them again, because they were created again; see scanner.isRecreated.
//
// A signal with a later modification time was written again, unless the copy has lost the times of its data too. Such a
// signal is sent again only if its data differs. Its data is the files beside it whose names are equal up to the first dot,
// or else all files in its directory and below.
type copiedSignals struct {
	ledger   *ledger.Ledger
	dir      *sourceDir
	mounts   mountGuard
	isMarker func(name string) bool

	isDone  bool
	copied  time.Time           // the last change that the first pass has seen, by the clock of the file system; zero until its end
	doubted map[string][]string // the signals that have lost their times, by the stem or directory of their data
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
	later := map[string]disk.Stat{}
	err := s.eachPresent(ctx, true, func(e ledger.Entry, r ledger.Record, st disk.Stat) error {
		switch {
		case !s.hasContent(ctx, e, r, st):
		case isRewritten(e, st):
			later[e.Name] = st
		default:
			s.ledger.Restamp(r.Key, st)
		}
		return s.ledger.CommitIfLarge()
	})
	if err != nil {
		return err
	}
	if err := s.recognizeWithoutTimes(ctx, later); err != nil {
		return err
	}
	return s.ledger.Commit()
}

// recognizeWithoutTimes restamps the signals with later times, if most of the data has later times too.
func (s *copiedSignals) recognizeWithoutTimes(ctx context.Context, later map[string]disk.Stat) error {
	if len(later) == 0 {
		return nil
	}
	hasData := map[string]bool{} // by the stem of a signal
	for name := range later {
		hasData[stemOf(name)] = false
	}
	var files, rewritten int
	err := s.eachPresent(ctx, false, func(e ledger.Entry, _ ledger.Record, st disk.Stat) error {
		files++
		if isRewritten(e, st) {
			rewritten++
		}
		if _, isOfSignal := hasData[stemOf(e.Name)]; isOfSignal {
			hasData[stemOf(e.Name)] = true
		}
		return nil
	})
	if err != nil || 2*rewritten <= files {
		return err
	}
	s.doubted = map[string][]string{}
	for name, st := range later {
		data := stemOf(name)
		if !hasData[data] {
			data = path.Dir(name) + "/"
		}
		s.doubted[data] = append(s.doubted[data], name)
		s.ledger.Restamp(ledger.SumOf(name), st)
		if err := s.ledger.CommitIfLarge(); err != nil {
			return err
		}
	}
	return nil
}

// endPass is called with the last change that a pass has seen.
func (s *copiedSignals) endPass(newest time.Time) {
	if s.copied.IsZero() {
		s.copied = newest
	}
}

// repeatFor is called for each new version. If the copy has brought that version, its doubted signals are new too.
func (s *copiedSignals) repeatFor(f *intake.File) {
	isAfterCopy := !s.copied.IsZero() && f.Stat.Changed().After(s.copied)
	if len(s.doubted) == 0 || s.isSignal(f.Name, f.Stat.Size) || isAfterCopy {
		return
	}
	s.repeat(stemOf(f.Name))
	for dir := f.Name; dir != "."; {
		dir = path.Dir(dir)
		s.repeat(dir + "/")
	}
}

// repeat makes the next pass find the signals of a stem or directory again.
func (s *copiedSignals) repeat(data string) {
	for _, name := range s.doubted[data] {
		if key := ledger.SumOf(name); s.ledger.Record(key).Exists() {
			s.ledger.Restamp(key, disk.Stat{})
			s.dir.finder.Rescan()
		}
	}
	delete(s.doubted, data)
}

// eachPresent visits either the signals or the other files that still have their recorded sizes.
func (s *copiedSignals) eachPresent(ctx context.Context, signals bool, visit func(ledger.Entry, ledger.Record, disk.Stat) error) error {
	return s.ledger.EachCurrent(ctx, 0, func(e ledger.Entry, r ledger.Record) error {
		if s.isSignal(e.Name, r.Size) != signals || e.Lane == ledger.LaneRepeat || r.AbsentAt != 0 {
			return nil
		}
		st, err := s.dir.Tree.Stat(e.Name)
		if isPresent := err == nil && st.Mode.IsRegular(); !isPresent || st.Size != r.Size { // the pass reports an error
			return nil
		}
		return visit(e, r, st)
	})
}

func (s *copiedSignals) isSignal(name string, size int64) bool { return size == 0 || s.isMarker(name) }

// hasContent reports whether a file of the recorded size has the recorded content.
func (s *copiedSignals) hasContent(ctx context.Context, e ledger.Entry, r ledger.Record, st disk.Stat) bool {
	version := versionOf(e.Name, st)
	if !r.IsRead {
		return r.IsSkipped && r.Digest == ledger.ProvisionalDigest(version)
	}
	read, err := s.dir.readInto(ctx, version, &stagedWriter{})
	return err == nil && read.digest == r.Digest
}

// isRewritten reports whether a file's modification time is later than the discovery of the recorded version.
func isRewritten(e ledger.Entry, st disk.Stat) bool { return st.MTime.UnixMilli() > e.At }

// stemOf returns a path up to the first dot of its base name. A dot that hides the file does not count.
func stemOf(name string) string {
	dir, base := path.Split(name)
	stem, _, _ := strings.Cut(strings.TrimPrefix(base, "."), ".")
	return dir + stem + "."
}
