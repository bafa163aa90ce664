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
	case s.room > 0 && s.inFlight.files >= s.room:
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

// Small files are batched, because the CPU cost of a request exceeds their disk cost. A large file
// gets its own request.
const (
	// MaxSmallSize is the size in bytes of the largest file that may be part of a batch.
	MaxSmallSize = 256 << 10
	// MaxBufferedSize is the size in bytes of the largest file that is in memory while it is sent.
	// A larger file holds a file descriptor instead.
	MaxBufferedSize = 64 << 10
	// MaxBatchFiles is the maximum number of files in a request.
	MaxBatchFiles = 512
)

const (
	minBatchFiles  = 64       // minimum files in a full batch when many requests are in flight
	batchBytes     = 4 << 20  // bytes in a full batch, and the most that a batch buffers
	fastBatchBytes = 16 << 20 // bytes in a full batch for a fast collector

	// minDescriptors is how many files a queue's only batch may open even if no descriptors are
	// free. An unresponsive collector that holds many descriptors thus blocks no other collector.
	minDescriptors = 16
)

// IsLarge reports whether a file of the given size needs a request of its own on every link.
func IsLarge(size int64) bool { return size > MaxSmallSize }

// batchLimit is the size at which a batch is full.
type batchLimit struct {
	files int
	bytes int64 // the last file of a batch may exceed it
	work  int64 // the batch's share of the budget; the last file may exceed it too
}

func (b batchLimit) reachedBy(files int, bytes int64) bool {
	fillsShare := files > 0 && workOf(files, bytes) >= b.work
	return files >= b.files || bytes >= b.bytes || fillsShare
}

// batchLimit returns the current size of a full batch. It is one file for a collector that is
// failing or may not support batches. Concurrent requests share the loaded files and the budget.
//
// A fast collector gets more bytes, because each request costs it syncs.
func (s *Schedule[F]) batchLimit() batchLimit {
	limit := batchLimit{files: 1, bytes: batchBytes, work: s.budget.work / int64(s.Limit())}
	if s.batching == BatchingSupported && s.breaker.OK() {
		limit.files = min(MaxBatchFiles, max(minBatchFiles, s.maxLoaded/(2*s.Limit())))
	}
	if s.room > 0 {
		limit.files = min(limit.files, max(1, s.room-s.inFlight.files))
	}
	if s.pace >= MaxBatchFiles {
		limit.bytes = fastBatchBytes
	}
	return limit
}

// cutBatch returns how many of the leading small files form the next batch, and how many file
// descriptors they need.
//
// Including its files in flight, a queue holds no more descriptors than it leaves for other queues,
// because its collector may be slow.
func (s *Schedule[F]) cutBatch(files []F, limit batchLimit, freeDescriptors int) (n, descriptors int) {
	allowed := (freeDescriptors - s.inFlight.unbuffered) / 2
	if s.inFlight.small == 0 { // no batch in flight would wake the owner later
		allowed = max(allowed, minDescriptors)
	}
	var bytes, buffered int64
	for n < len(files) && !limit.reachedBy(n, bytes) && buffered < s.maxBuffered() {
		size := files[n].Size()
		switch {
		case n > 0 && size > s.budget.work: // an interrupted upload is resumed only if it is sent alone
			return n, descriptors
		case size <= MaxBufferedSize:
			buffered += size
		case descriptors >= allowed:
			return n, descriptors
		default:
			descriptors++
		}
		n++
		bytes += size
	}
	return n, descriptors
}

// takeInOrder returns the files of an ordered schedule's next request, or nil.
//
// An ordered schedule (Config.Ordered) keeps files of every size in one lane, and has one request in
// flight. Each request starts with the first file that has no receipt, so a delayed file delays all.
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
