package schedule

import "time"

const (
	minLoaded = 256 // files that may be in memory, unless the cluster is large
	minPace   = 16  // initial and minimum pace, in files

	// delayedFactor limits the delayed files that do not count as loaded, as a multiple of maxLoaded.
	delayedFactor = 8
)

// SetMaxLoaded sets how many files the owner may keep in memory. Values below 256 are raised to 256, or
// to one full batch in a large cluster. Call it after [Schedule.SetClusterSize].
func (s *Schedule[F]) SetMaxLoaded(files int) {
	s.maxLoaded = max(minLoaded, files)
	if s.inLargeCluster {
		s.maxLoaded = max(minBatchFiles, files)
	}
}

// ToLoad returns how many files the owner should read from disk, given the number that it has in
// memory. It returns 0 until enough files have left to make a read worthwhile. Delayed files
// do not count, up to a limit, so that they do not block the files behind them.
func (s *Schedule[F]) ToLoad(loaded int) int {
	used := loaded - min(len(s.delayed), delayedFactor*s.maxLoaded)
	if used > max(s.maxLoaded/2, s.maxLoaded-2*MaxBatchFiles) {
		return 0
	}
	return s.maxLoaded - used
}

// UrgentToLoad is like ToLoad for urgent files, which are read even beyond maxLoaded. They get
// a quarter of the limit, so that normal files are still read during a backlog of urgent ones.
func (s *Schedule[F]) UrgentToLoad(loaded int) int {
	if loaded >= (delayedFactor+2)*s.maxLoaded {
		return 0
	}
	return max(0, s.maxLoaded/4-s.urgent.len())
}

// Pace returns the estimated number of files that the collector accepts in a second. It starts at
// 16 and doubles with each request that takes at most a second. After a slower request it is the
// measured rate.
func (s *Schedule[F]) Pace() int { return s.pace }

// Capacity returns how many more files the queue should be given if other collectors could also take
// them. The result is between 0 and the pace, so a slow collector holds few such files. unsent is
// the number of undelivered files in the queue, on disk or in memory. Delayed files use no capacity.
func (s *Schedule[F]) Capacity(unsent int) int {
	return max(0, min(s.pace, s.pace-unsent+len(s.delayed)))
}

// NeedsTrialFile reports whether a failing collector is due for a trial request, but the lanes hold
// no suitable file.
//
// The trial cannot start until the requests in flight have ended, and until then a file would
// bounce between this queue and healthy ones. The result is therefore false during that time,
// unless alone reports that there is no healthy queue.
func (s *Schedule[F]) NeedsTrialFile(now time.Time, alone bool) bool {
	trialIsDue := s.breaker.State == Failing && s.breaker.due(now)
	wouldBounce := !alone && s.inFlight.requests() > 0
	return trialIsDue && !wouldBounce && !s.hasTrusted()
}

// updatePace records a successful request. requests is the number in flight, including that one.
func (s *Schedule[F]) updatePace(r Result, requests int) {
	if r.Took > time.Second {
		s.pace = max(minPace, int(float64(r.Files)*float64(requests)/r.Took.Seconds()))
		return
	}
	s.pace = min(2*s.pace, max(minPace, s.Limit()*s.batchLimit().files))
}
