package schedule

import (
	"slices"
	"time"
)

// maxOvertakes is the number of consecutive urgent requests after which waiting normal files get one.
const maxOvertakes = 4

// Next starts the next request. ok is false if none may start now. The owner calls Next until then,
// and again after any change to the schedule.
//
// freeDescriptors is the unused part of the budget of file descriptors that all queues share. It
// may be negative.
func (s *Schedule[F]) Next(now time.Time, freeDescriptors int) (r Request[F], ok bool) {
	if s.inFlight.requests() == 0 && !s.path.Near {
		s.budget.expire(now)
		s.applyBudget()
	}
	var files []F
	descriptors := 0
	switch {
	case s.inFlight.requests() >= s.maxRequests || s.breaker.probing:
	case s.ordered:
		files, descriptors = s.takeInOrder(now, freeDescriptors)
	case !s.breaker.OK():
		files = s.takeTrial(now)
	case s.batching == BatchingUnknown && s.inFlight.small > 0:
		// Wait for the first response, which shows whether the collector accepts batches. A large file in
		// flight does not cause this wait, because it may take minutes.
	default:
		files, descriptors = s.take(freeDescriptors)
	}
	if files == nil {
		return r, false
	}
	return s.start(files, descriptors), true
}

// Limit returns how many requests may be in flight at the moment. A collector that accepts only
// single files gets the maximum for small files, and the budget limits their bytes.
func (s *Schedule[F]) Limit() int {
	if s.batching == BatchingUnsupported {
		return s.maxRequests
	}
	return s.concurrency.limit(s.path, s.budget.work)
}

// takeTrial returns one file for a failing collector, if a trial request is due. It prefers a file
// that is not suspect, then a small file, and then an urgent one. A small file does not wait for a
// large one in flight, which may take hours.
func (s *Schedule[F]) takeTrial(now time.Time) []F {
	if s.breaker.State == Unreachable || s.inFlight.small > 0 || !s.breaker.due(now) {
		return nil
	}
	lanes := []*lane[F]{&s.urgent.small, &s.normal.small}
	if s.inFlight.large == 0 {
		lanes = append(lanes, &s.urgent.large, &s.normal.large)
	}
	if s.urgentOnly {
		lanes = slices.DeleteFunc(lanes, func(l *lane[F]) bool { return l == &s.normal.small || l == &s.normal.large })
	}
	for _, l := range lanes {
		if l.hasTrusted() {
			return l.takeTrial()
		}
	}
	for _, l := range lanes {
		if l.len() > 0 && s.inFlight.large == 0 {
			return l.takeTrial()
		}
	}
	return nil
}

// take chooses a priority and returns the files of the next request to a healthy collector, or nil.
func (s *Schedule[F]) take(freeDescriptors int) (files []F, descriptors int) {
	order := [...]*class[F]{&s.urgent, &s.normal}
	if s.overtakes >= maxOvertakes {
		order[0], order[1] = order[1], order[0]
	}
	for _, c := range order {
		if s.urgentOnly && c == &s.normal {
			continue
		}
		if files, descriptors = s.takeFrom(c, freeDescriptors); files == nil {
			continue
		}
		s.overtakes++
		if c == &s.normal || s.normal.len() == 0 {
			s.overtakes = 0
		}
		break
	}
	return files, descriptors
}

// takeFrom chooses a lane of c and returns the files of the next request, or nil.
func (s *Schedule[F]) takeFrom(c *class[F], freeDescriptors int) (files []F, descriptors int) {
	largeIsDue := s.largeIsDue(c)
	if !largeIsDue && s.mayStartSmall(c) {
		n, descriptors := s.cutBatch(c.small.files, s.batchLimit(), freeDescriptors)
		if n > 0 {
			c.smallWasLast = true
			return c.small.take(n), descriptors
		}
	}
	if largeIsDue || s.mayStartLarge(c) {
		c.smallWasLast = false
		return c.large.take(1), 0
	}
	return nil, 0
}

// largeIsDue reports whether the next request must carry a large file. Without this rule, a steady
// stream of small files would take every free slot. With one slot, the two lanes alternate.
func (s *Schedule[F]) largeIsDue(c *class[F]) bool {
	if c.large.len() == 0 || s.inFlight.large > 0 {
		return false
	}
	if s.maxRequests == 1 {
		return c.smallWasLast
	}
	return s.inFlight.requests() >= s.maxRequests-1
}

// mayStartSmall reports whether a batch may start. Outside large clusters, a partial batch may start while
// few are in flight, which keeps latency low. The first batch and the first urgent batch may start even if
// other requests have reached the limit.
func (s *Schedule[F]) mayStartSmall(c *class[F]) bool {
	switch {
	case s.inFlight.small == 0, c == &s.urgent && s.inFlight.urgentSmall == 0:
		return true
	case s.inFlight.requests() >= s.Limit(), s.inFlight.weight >= maxWeight, s.inFlight.work >= s.budget.work:
		return false
	}
	allowsPartial := s.inFlight.small < baseRequests && !s.inLargeCluster
	return allowsPartial || s.hasFullBatch(c)
}

func (s *Schedule[F]) hasFullBatch(c *class[F]) bool {
	return s.batchLimit().reachedBy(c.small.len(), c.small.bytes)
}

// hasBacklog reports whether enough files wait for another full request.
func (s *Schedule[F]) hasBacklog() bool {
	return s.urgent.large.len()+s.normal.large.len() > 0 || s.hasFullBatch(&s.urgent) || s.hasFullBatch(&s.normal)
}

// mayStartLarge reports whether a large file waits and may start. Large files leave a quarter of
// the slots to small files, which would otherwise wait for a large transfer to end.
func (s *Schedule[F]) mayStartLarge(c *class[F]) bool {
	switch {
	case c.large.len() == 0:
		return false
	case s.inFlight.large == 0:
		return true
	case c == &s.urgent && s.inFlight.urgentLarge == 0:
		return s.inFlight.large < s.maxRequests-1
	}
	limit := s.concurrency.limit(s.path, s.budget.work)
	return s.batching != BatchingUnknown && s.inFlight.large < limit*3/4 && s.inFlight.requests() < limit
}
