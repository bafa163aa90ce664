package copydir

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"maps"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// A withheld copy is complete and durable, but not queued yet. It is a marker that waits for its data (markers.go), or a
// version that a later version may replace (changing.go). The original may vanish meanwhile without a loss.
//
// A batch withholds copies, the withheldSet stores them, and the releaser ends their wait (release.go).

const withheldName = "withheld"

// withheldSet keeps the directory withheld/, the log and the account in agreement.
type withheldSet struct {
	dir      disk.Dir
	ledger   *ledger.Ledger
	copies   *Copies
	history  changeHistory
	passes   *markerPasses
	enqueue  enqueueFunc
	isMarker func(name string) bool
}

// recover ends the copies that were queued, and removes the files that the log does not list.
func (s *withheldSet) recover() error {
	isUnlisted := map[string]bool{}
	err := disk.Each(s.dir, func(e disk.Entry) error {
		isUnlisted[e.Name] = true
		return nil
	})
	if err := cmp.Or(err, s.dir.Sync()); err != nil {
		return err
	}
	s.copies.clearWithheld()
	for _, w := range s.ledger.AllWithheld() {
		s.copies.setWithheld(ledger.SumOf(w.Name), true)
		if !isUnlisted[w.File] {
			s.setTargets(w, nil)
		}
		delete(isUnlisted, w.File)
	}
	for name := range isUnlisted {
		if err := s.dir.Remove(name); err != nil {
			return err
		}
	}
	return s.ledger.Commit()
}

// copiesOf returns the copies of a name in the order of their versions. Later changes do not affect the result.
func (s *withheldSet) copiesOf(name string) []ledger.WithheldCopy { return s.ledger.Withheld()[name] }

// setTargets adds a copy or changes its targets. Without targets, the copy ends.
func (s *withheldSet) setTargets(w ledger.WithheldCopy, to []string) {
	w.To = ledger.NewTargetSet(to)
	s.ledger.SetWithheld(w)
	s.copies.setWithheld(ledger.SumOf(w.Name), len(s.copiesOf(w.Name)) > 0)
}

// awaitPass makes a marker wait for a pass that begins after now.
func (s *withheldSet) awaitPass(file string, finder *intake.Finder) { s.passes.await(file, finder) }

// split returns a copy for exactly the given targets of w. Without hard links, all targets wait for the last.
func (s *withheldSet) split(w ledger.WithheldCopy, targets []string) (part ledger.WithheldCopy, ok bool) {
	others := without(w.To.List(), targets)
	if len(targets) == 0 || len(others) == 0 {
		return w, len(targets) > 0
	}
	part = w
	part.File = rand.Text()
	part.To = ledger.NewTargetSet(targets)
	if err := s.dir.Link(w.File, s.dir, part.File); err != nil {
		return w, false
	}
	s.setTargets(part, targets)
	s.setTargets(w, others)
	return part, true
}

// commit makes the results of split durable, the files before the log.
func (s *withheldSet) commit() error {
	if err := s.dir.Sync(); err != nil {
		return err
	}
	return s.ledger.Commit()
}

// queue moves committed copies into their queues.
func (s *withheldSet) queue(ctx context.Context, due []ledger.WithheldCopy) error {
	if len(due) == 0 {
		return nil
	}
	files := make([]outbox.Staged, len(due))
	for i, w := range due {
		files[i] = stagedFor(w.File, w.Name, w.To)
	}
	if err := enqueueAll(ctx, s.enqueue, s.dir, files); err != nil {
		return err
	}
	for _, w := range due {
		if _, err := s.dir.Stat(w.File); !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(err, errNotQueued)
		}
		s.setTargets(w, nil)
		s.history.recordQueued(ledger.SumOf(w.Name))
		s.passes.forget(w.File)
	}
	return s.ledger.Commit()
}

// queuePaused queues all copies except the markers.
func (s *withheldSet) queuePaused(ctx context.Context) error {
	paused := slices.DeleteFunc(s.ledger.AllWithheld(), func(w ledger.WithheldCopy) bool { return s.isMarker(w.Name) })
	return s.queue(ctx, paused)
}

// handOver gives the copies of a retired target to its successors. A marker that they do not inherit is dropped with the
// target's backlog.
func (s *withheldSet) handOver(target string, next successors, finder *intake.Finder) {
	for _, w := range s.ledger.AllWithheld() {
		others := without(w.To.List(), []string{target})
		isMarker := s.isMarker(w.Name)
		switch {
		case len(others) == len(w.To.List()):
		case next.inherit(w.Version):
			s.setTargets(w, slices.Concat(others, next.targets))
		case isMarker:
			if len(next.targets) == 0 {
				s.copies.Discarded(w.Name, w.Size)
			}
			s.setTargets(w, others) // the next recovery removes a file without targets
		}
		if isMarker {
			s.awaitPass(w.File, finder) // only a pass finds the files that are routed again
		}
	}
}

// pausedSizes returns the sizes of the copies by target. Markers do not count, or they could shut out their data.
func (s *withheldSet) pausedSizes() map[string][]int64 {
	sizes := map[string][]int64{}
	for name, copies := range s.ledger.Withheld() {
		if s.isMarker(name) {
			continue
		}
		for _, w := range copies {
			for _, target := range w.To.List() {
				sizes[target] = append(sizes[target], w.Size)
			}
		}
	}
	return sizes
}

// reasonOf returns why a name is withheld. reasons has the results of the last check, which may predate the copy.
func (s *withheldSet) reasonOf(name string, reasons map[string]intake.Reason) intake.Reason {
	if s.isMarker(name) {
		return cmp.Or(reasons[name], reasonMarkerScan)
	}
	return cmp.Or(reasons[name], reasonPaused)
}

// count counts the names by the code of their reasons. The text is the reason of the example.
func (s *withheldSet) count(reasons map[string]intake.Reason) map[intake.Reason]intake.Count {
	byCode := map[intake.Code]intake.Count{}
	for name, copies := range s.ledger.Withheld() {
		code := s.reasonOf(name, reasons).Code
		count := intake.Count{N: 1, Sample: name}
		if code == codeMarkerBlocked { // the other waits are normal, or a queue reports them
			count.Oldest = copies[0].At
		}
		byCode[code] = byCode[code].Plus(count)
	}
	counts := map[intake.Reason]intake.Count{}
	for _, count := range byCode {
		counts[s.reasonOf(count.Sample, reasons)] = count
	}
	return counts
}

// withholding decides which copies of one batch are withheld, and what becomes of the earlier copies of their names.
type withholding struct {
	set      *withheldSet
	stage    disk.Dir
	finder   *intake.Finder
	buffers  *buffers
	history  changeHistory
	isMarker func(name string) bool
	isQueued func(key ledger.Sum) bool
	replaces func(target string) bool

	hasCopies bool                           // the batch has added a file to withheld/
	overtaken map[string]ledger.WithheldCopy // by file; they are queued before the staged files
	obsolete  []string                       // withheld files that no target needs
}

// withhold keeps a staged file from some of its targets, and returns the other targets.
func (h *withholding) withhold(
	staged string, e ledger.Entry, r ledger.Record, read content, targets []string,
) (now []string, err error) {
	later := targets
	earlier := h.set.copiesOf(e.Name)
	if h.isMarker(e.Name) {
		h.set.awaitPass(staged, h.finder)
		earlier = fromVersion(earlier, r.Version) // only the same version replaces a marker, as after a refill
	} else {
		later = h.pausedTargets(e, r, read, targets)
	}
	now = without(targets, later)
	if len(later) > 0 {
		w := ledger.WithheldCopy{File: staged, Name: e.Name, Version: r.Version, Size: r.Size, Digest: read.digest}
		if h.isMarker(e.Name) {
			w.WrittenAt = writtenAt(e, read)
			w.IsUnscanned = true
		}
		now, err = h.keep(w, now, later)
	}
	h.supersede(earlier, read, targets) // afterwards, so that the account always has a copy
	if len(now) > 0 {
		h.history.recordQueued(r.Key)
	}
	return now, err
}

// writtenAt returns when a version was written. The clock of a share may be ahead, so the entry limits the time.
func writtenAt(e ledger.Entry, read content) time.Time {
	if found := time.UnixMilli(e.At); found.Before(read.changed) {
		return found
	}
	return read.changed
}

// pausedTargets returns the targets from which a version is withheld, because the next version may replace it.
func (h *withholding) pausedTargets(e ledger.Entry, r ledger.Record, read content, targets []string) []string {
	if len(h.set.copiesOf(e.Name)) > 0 { // recovery would discard a staged file that has replaced a withheld copy
		return targets
	}
	recent, hasChanged := h.history[r.Key]
	if !hasChanged || e.Lane == ledger.LaneRepeat {
		return nil
	}
	if mustWait := time.Now().Before(recent.pauseEnd()) || h.isQueued(r.Key); !mustWait {
		return nil
	}
	if isExtension := recent.previousSize > 0 && read.prefix == recent.previousDigest; isExtension {
		return targets
	}
	return slices.DeleteFunc(slices.Clone(targets), func(target string) bool { return !h.replaces(target) })
}

// keep puts a staged file into withheld/ for the targets in later. It returns the targets that get the staged file.
func (h *withholding) keep(w ledger.WithheldCopy, now, later []string) ([]string, error) {
	if len(now) == 0 {
		if err := h.stage.Rename(w.File, h.set.dir, w.File); err != nil {
			return nil, err
		}
	} else if err := h.stage.Link(w.File, h.set.dir, w.File); err != nil {
		return slices.Concat(now, later), nil // without hard links, no version is skipped
	}
	w.At = time.Now()
	h.set.setTargets(w, later)
	h.hasCopies = true
	return now, nil
}

// supersede decides about the withheld versions of a file that has been staged for some targets. Where the new version
// does not make up for an earlier version, the earlier version is queued first.
func (h *withholding) supersede(earlier []ledger.WithheldCopy, read content, targets []string) {
	for _, w := range earlier {
		isContained := w.Digest == read.prefix || w.Digest == read.digest
		unaffected := without(w.To.List(), targets)
		affected := without(w.To.List(), unaffected)
		needing := slices.DeleteFunc(affected, func(target string) bool { return isContained || h.replaces(target) })
		remaining := slices.Concat(unaffected, needing)
		h.buffers.remove(without(w.To.List(), remaining), w.Size)
		h.set.setTargets(w, remaining)
		delete(h.overtaken, w.File)
		switch {
		case len(remaining) == 0:
			h.obsolete = append(h.obsolete, w.File)
		case len(needing) > 0:
			w.To = ledger.NewTargetSet(remaining)
			h.overtaken[w.File] = w
		}
	}
}

// queueOvertaken is called after step P3, before the staged files are queued.
func (h *withholding) queueOvertaken(ctx context.Context) error {
	return h.set.queue(ctx, slices.SortedFunc(maps.Values(h.overtaken), ledger.ByVersion))
}

// removeObsolete is called after the staged files are queued.
func (h *withholding) removeObsolete() error {
	for _, file := range h.obsolete {
		if err := h.set.dir.Remove(file); err != nil {
			return err
		}
	}
	return nil
}

// fromVersion returns the copies from the first copy of a version on, or none if the version has no copy.
func fromVersion(copies []ledger.WithheldCopy, version uint64) []ledger.WithheldCopy {
	i := slices.IndexFunc(copies, func(w ledger.WithheldCopy) bool { return w.Version == version })
	if i < 0 {
		return nil
	}
	return copies[i:]
}
