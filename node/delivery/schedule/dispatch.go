package schedule

import "time"

// eagerRequests is the number of batches in flight below which a partial batch may start. On a
// long link, four evenly spaced requests delay a file by an eighth of its transfer time. More would
// make the batches small.
const eagerRequests = 4

// Next starts the next request. ok is false if none may start now. The owner calls Next until then,
// and again after any change to the schedule.
//
// freeDescriptors is the unused part of the budget of file descriptors that all queues share. It
// may be negative.
func (s *Schedule[F]) Next(now time.Time, freeDescriptors int) (r Request[F], ok bool) {
	var files []F
	descriptors := 0
	switch {
	case s.inFlight.requests() >= s.maxRequests || s.probing:
	case s.Breaker.Open():
		files = s.takeTrial(now)
	case s.batching == BatchingUnknown && s.inFlight.small > 0:
		// The first response is awaited. Only a large file, which may take minutes, is overtaken.
	default:
		files, descriptors = s.take(freeDescriptors)
	}
	if files == nil {
		return r, false
	}
	return s.start(files, descriptors), true
}

// Limit returns how many requests may be in flight at the moment. A collector that accepts only
// single files gets the maximum.
func (s *Schedule[F]) Limit() int {
	if s.batching == BatchingUnsupported {
		return s.maxRequests
	}
	return s.limiter.limit
}

// takeTrial returns one file for a failing collector, if a trial request is due. It prefers a file
// that is not suspect, and then a small file.
func (s *Schedule[F]) takeTrial(now time.Time) []F {
	switch {
	case s.Breaker.health == Unreachable || s.inFlight.requests() > 0 || !s.Breaker.due(now):
		return nil
	case s.small.hasTrusted() || !s.large.hasTrusted() && s.small.len() > 0:
		return s.small.takeTrial()
	}
	return s.large.takeTrial()
}

// take chooses a lane and returns the files of the next request to a healthy collector, or nil.
func (s *Schedule[F]) take(freeDescriptors int) (files []F, descriptors int) {
	largeIsDue := s.largeIsDue()
	if !largeIsDue && s.mayStartSmall() {
		n, descriptors := s.cutBatch(s.small.files, s.batchLimit(), freeDescriptors)
		if n > 0 {
			s.smallWasLast = true
			return s.small.take(n), descriptors
		}
	}
	if largeIsDue || s.mayStartLarge() {
		s.smallWasLast = false
		return s.large.take(1), 0
	}
	return nil, 0
}

// largeIsDue reports whether the next request must carry a large file. Without this rule, a steady
// stream of small files would take every free slot. With one slot, the two lanes alternate.
func (s *Schedule[F]) largeIsDue() bool {
	if s.large.len() == 0 || s.inFlight.large > 0 {
		return false
	}
	if s.maxRequests == 1 {
		return s.smallWasLast
	}
	return s.inFlight.requests() >= s.maxRequests-1
}

// mayStartSmall reports whether a batch may start. A partial batch may start while few are in
// flight, which keeps latency low. The first batch may start even if large files have reached the
// limit.
func (s *Schedule[F]) mayStartSmall() bool {
	switch {
	case s.inFlight.small == 0:
		return true
	case s.inFlight.requests() >= s.Limit(), s.inFlight.weight >= maxWeight:
		return false
	}
	return s.inFlight.small < eagerRequests || s.batchLimit().reachedBy(s.small.len(), s.small.bytes)
}

// mayStartLarge reports whether a large file waits and may start. Large files leave a quarter of
// the slots to small files, which would otherwise wait for a large transfer to end.
func (s *Schedule[F]) mayStartLarge() bool {
	switch {
	case s.large.len() == 0:
		return false
	case s.inFlight.large == 0:
		return true
	}
	return s.batching != BatchingUnknown && s.inFlight.large < s.Limit()*3/4 && s.inFlight.requests() < s.Limit()
}
