package schedule

import "slices"

// lane is a first-in first-out list of files that are ready to be sent.
type lane[F File] struct {
	files []F
	bytes int64 // sum of their sizes
}

func (l *lane[F]) len() int { return len(l.files) }

func (l *lane[F]) push(f F) {
	l.files = append(l.files, f)
	l.bytes += f.Size()
}

// requeue inserts the files of one request at the front, but behind files that were claimed
// earlier, because another request may have failed first.
func (l *lane[F]) requeue(files []F) {
	i := 0
	first := files[0].Position()
	for i < len(l.files) && l.files[i].Position().before(first) {
		i++
	}
	l.files = slices.Insert(l.files, i, files...)
	l.bytes += totalSize(files)
}

// merge inserts files, which are in the order of their claims, at their positions.
func (l *lane[F]) merge(files []F) {
	if len(files) == 0 {
		return
	}
	l.bytes += totalSize(files)
	merged := make([]F, 0, len(l.files)+len(files))
	for _, f := range l.files {
		for len(files) > 0 && files[0].Position().before(f.Position()) {
			merged = append(merged, files[0])
			files = files[1:]
		}
		merged = append(merged, f)
	}
	l.files = append(merged, files...)
}

// take removes and returns up to n files from the front. It returns nil if there are none.
func (l *lane[F]) take(n int) []F {
	if n = min(n, len(l.files)); n == 0 {
		return nil
	}
	taken := slices.Clone(l.files[:n])
	clear(l.files[:n])
	l.files = l.files[n:]
	l.bytes -= totalSize(taken)
	if len(l.files) == 0 {
		l.files = nil // release the backing array
	}
	return taken
}

// takeTrial removes the first file that is not suspect, or the first file if all are suspect.
func (l *lane[F]) takeTrial() []F {
	if i := l.firstTrusted(); i > 0 {
		f := l.files[i]
		l.files = slices.Insert(slices.Delete(l.files, i, i+1), 0, f)
	}
	return l.take(1)
}

// firstTrusted returns the index of the first file that is not suspect, or -1.
func (l *lane[F]) firstTrusted() int {
	return slices.IndexFunc(l.files, func(f F) bool { return !f.Suspect() })
}

func (l *lane[F]) hasTrusted() bool { return l.firstTrusted() >= 0 }

// remove removes and returns the files that match.
func (l *lane[F]) remove(match func(F) bool) (removed []F) {
	l.files = slices.DeleteFunc(l.files, func(f F) bool {
		matches := match(f)
		if matches {
			removed = append(removed, f)
			l.bytes -= f.Size()
		}
		return matches
	})
	return removed
}

func totalSize[F File](files []F) (sum int64) {
	for _, f := range files {
		sum += f.Size()
	}
	return sum
}

// class holds the waiting files of one priority.
type class[F File] struct {
	small, large lane[F]
	smallWasLast bool // the last regular request carried small files
}

func (c *class[F]) len() int { return c.small.len() + c.large.len() }

// divide moves files between the lanes, so that the small lane has those of at most maxSmall bytes.
func (c *class[F]) divide(maxSmall int64) {
	grown := c.small.remove(func(f F) bool { return f.Size() > maxSmall })
	shrunk := c.large.remove(func(f F) bool { return f.Size() <= maxSmall })
	c.large.merge(grown)
	c.small.merge(shrunk)
}

// lanes returns all lanes in the order of precedence.
func (s *Schedule[F]) lanes() [4]*lane[F] {
	return [...]*lane[F]{&s.urgent.small, &s.urgent.large, &s.normal.small, &s.normal.large}
}

func (s *Schedule[F]) laneOf(f F) *lane[F] {
	if s.ordered {
		return &s.normal.small
	}
	c := &s.normal
	if f.Urgent() {
		c = &s.urgent
	}
	if f.Size() > s.maxSmall {
		return &c.large
	}
	return &c.small
}

// hasTrusted reports whether any lane has a file that is not suspect.
func (s *Schedule[F]) hasTrusted() bool {
	lanes := s.lanes()
	return slices.ContainsFunc(lanes[:], (*lane[F]).hasTrusted)
}

// applyBudget moves files between the lanes after a change of the budget.
//
// A file that takes seconds on this link counts as large, so that smaller files overtake it. With a
// single request slot nothing can overtake, and the files keep their order.
func (s *Schedule[F]) applyBudget() {
	if size := s.budget.maxSmallSize(); size != s.maxSmall && s.maxRequests > 1 {
		s.maxSmall = size
		s.urgent.divide(size)
		s.normal.divide(size)
	}
}
