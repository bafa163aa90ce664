package schedule

import "slices"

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
