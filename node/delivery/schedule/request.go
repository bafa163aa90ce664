package schedule

import "time"

// Request is a request that the schedule counts as in flight until [Schedule.Finish]. The owner
// must not modify its fields.
type Request[F File] struct {
	Files []F // one large file, or one or more small files
	// Descriptors is the number of file descriptors that the owner must subtract from the shared
	// budget until the request ends. Large files and trial requests are not charged.
	Descriptors int

	load     inFlight // the request's share of Schedule.inFlight
	full     bool     // a large file or a full batch
	era      int      // the limiter's era when the request started
	borrowed bool     // the files belong to another queue
}

// Result summarizes a finished request. The zero value says nothing about the collector's speed,
// and suits a request that failed locally or was canceled.
type Result struct {
	Took  time.Duration
	Files int   // acknowledged files
	Bytes int64 // size of the acknowledged files
	// Failed reports that the connection or the collector failed, and not only individual files.
	// It is ignored if Files is not 0.
	Failed bool
}

// inFlight sums up requests.
type inFlight struct {
	small, large int   // requests
	files        int   // small and large files
	unbuffered   int   // small files that hold a descriptor
	weight       int64 // of the small files; see loadOf
}

func (t *inFlight) requests() int { return t.small + t.large }

// add adds (sign 1) or subtracts (sign -1) a request.
func (t *inFlight) add(r inFlight, sign int) {
	t.small += sign * r.small
	t.large += sign * r.large
	t.files += sign * r.files
	t.unbuffered += sign * r.unbuffered
	t.weight += int64(sign) * r.weight
}

// maxWeight is the weight of small files in flight at which no further batch starts.
const maxWeight = 4 * batchBytes

// loadOf describes one request. A buffered file weighs its size. A file that holds a descriptor
// weighs a quarter of its size, which allows about 1,024 open files or four batches of
// fastBatchBytes. With fewer, the CPUs idle while the collector syncs.
func loadOf[F File](files []F) inFlight {
	if IsLarge(files[0].Size()) {
		return inFlight{large: 1, files: 1}
	}
	load := inFlight{small: 1, files: len(files)}
	for _, f := range files {
		size := f.Size()
		if size > MaxBufferedSize {
			load.unbuffered++
			size /= 4
		}
		load.weight += size
	}
	return load
}

// Borrow starts a request for the leading files of another queue. files must be one large file or
// any number of small files. ok is false if too few file descriptors are free.
//
// The request ignores the limits on requests in flight, because the schedule's own files could
// occupy all slots indefinitely. It does not count toward the measured throughput.
func (s *Schedule[F]) Borrow(files []F, freeDescriptors int) (r Request[F], ok bool) {
	n, descriptors := 1, 0
	if !IsLarge(files[0].Size()) {
		n, descriptors = s.cutBatch(files, batchLimit{s.batchLimit().files, batchBytes}, freeDescriptors)
	}
	if n == 0 {
		return r, false
	}
	r = s.start(files[:n], descriptors)
	r.borrowed = true
	return r, true
}

// Finish ends a request. The owner gets its files back.
func (s *Schedule[F]) Finish(now time.Time, r Request[F], result Result) {
	switch {
	case r.borrowed:
	case result.Files > 0:
		requests := s.inFlight.requests()
		s.limiter.record(now, sample{
			era: r.era, took: result.Took, files: result.Files, bytes: result.Bytes, full: r.full, inFlight: requests,
		})
		s.updatePace(result, requests)
	case result.Failed:
		s.limiter.fallBack(r.era)
	}
	s.inFlight.add(r.load, -1)
}

// FilesInFlight returns the number of files in unfinished requests.
func (s *Schedule[F]) FilesInFlight() int { return s.inFlight.files }

// start counts a request for files that are in no list.
func (s *Schedule[F]) start(files []F, descriptors int) Request[F] {
	r := Request[F]{Files: files, Descriptors: descriptors, load: loadOf(files), era: s.limiter.era}
	r.full = r.load.large > 0 || s.batchLimit().reachedBy(len(files), totalSize(files))
	if s.batching == BatchingUnknown || s.Breaker.Open() {
		r.era = noEra // a trial request says nothing about throughput
	}
	s.inFlight.add(r.load, 1)
	return r
}
