package schedule

import (
	"slices"
	"time"
)

// An ordered schedule (Config.Ordered) keeps files of every size in one lane, and has one request in
// flight. Each request starts with the first file that has no receipt, so a delayed file delays all.

// takeInOrder returns the files of an ordered schedule's next request, or nil.
func (s *Schedule[F]) takeInOrder(now time.Time, freeDescriptors int) (files []F, descriptors int) {
	line := &s.normal.small
	switch {
	case line.len() == 0 || len(s.delayed) > 0 || s.urgentOnly:
		return nil, 0
	case s.breaker.State == Unreachable || !s.breaker.due(now):
		return nil, 0
	case !s.breaker.OK() || line.files[0].Suspect() || IsLarge(line.files[0].Size()):
		return line.take(1), 0
	}
	small := line.files[:min(line.len(), MaxBatchFiles)]
	if i := slices.IndexFunc(small, func(f F) bool { return IsLarge(f.Size()) }); i >= 0 {
		small = small[:i]
	}
	n, descriptors := s.cutBatch(small, s.batchLimit(), freeDescriptors)
	return line.take(n), descriptors
}

// prepend puts files at the front of an ordered schedule.
func (s *Schedule[F]) prepend(files ...F) {
	line := &s.normal.small
	line.files = slices.Insert(line.files, 0, files...)
	line.bytes += totalSize(files)
}

// First returns the waiting file that holds back all others. ok is false if no file waits, or if the schedule
// is not ordered.
func (s *Schedule[F]) First() (f F, ok bool) {
	switch {
	case !s.ordered:
	case len(s.delayed) > 0:
		return s.delayed[0].file, true
	case s.normal.small.len() > 0:
		return s.normal.small.files[0], true
	}
	return f, false
}
