package schedule

import "time"

// Request is a request that the schedule counts as in flight until [Schedule.Finish]. The owner
// must not modify its fields.
type Request[F File] struct {
	Files []F // one large file, or one or more small files
	// Descriptors is the number of file descriptors that the owner must subtract from the shared
	// budget until the request ends. Large files and trial requests are not charged.
	Descriptors int
	// InOrder reports that the collector must publish no file after the first that fails.
	InOrder bool

	load     inFlight // the request's share of Schedule.inFlight
	budget   int64    // the budget when the request started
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
	small, large             int   // requests
	urgentSmall, urgentLarge int   // how many of those requests are urgent
	work                     int64 // of the requests for small files; see workOf
	files                    int   // small and large files
	unbuffered               int   // small files that hold a descriptor
	weight                   int64 // of the small files; see loadOf
}

func (t *inFlight) requests() int { return t.small + t.large }

// add adds (sign 1) or subtracts (sign -1) a request.
func (t *inFlight) add(r inFlight, sign int) {
	t.small += sign * r.small
	t.large += sign * r.large
	t.urgentSmall += sign * r.urgentSmall
	t.urgentLarge += sign * r.urgentLarge
	t.work += int64(sign) * r.work
	t.files += sign * r.files
	t.unbuffered += sign * r.unbuffered
	t.weight += int64(sign) * r.weight
}

// maxWeight is the weight of small files in flight at which no further batch starts.
const maxWeight = 4 * batchBytes

// loadOf describes one request. A buffered file weighs its size. A file that holds a descriptor
// weighs a quarter of its size, which allows about 1,024 open files or four batches of
// fastBatchBytes. With fewer, the CPUs idle while the collector syncs.
func (s *Schedule[F]) loadOf(files []F) inFlight {
	urgent := 0
	if files[0].Urgent() {
		urgent = 1
	}
	if len(files) == 1 && files[0].Size() > s.maxSmall {
		return inFlight{large: 1, urgentLarge: urgent, files: 1}
	}
	load := inFlight{small: 1, urgentSmall: urgent, files: len(files), work: workOf(len(files), totalSize(files))}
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
// occupy all slots indefinitely. It counts toward the budget, but not toward the pace or the concurrency.
func (s *Schedule[F]) Borrow(files []F, freeDescriptors int) (r Request[F], ok bool) {
	n, descriptors := 1, 0
	if !IsLarge(files[0].Size()) {
		n, descriptors = s.cutBatch(files, batchLimit{s.batchLimit().files, batchBytes, s.budget.work}, freeDescriptors)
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
	case result.Files > 0:
		s.budget.record(now, s.sharedLoad(r, result), result.Took, s.path.RoundTrip)
		if !r.borrowed {
			s.concurrency.record(result, s.path, s.budget.work, s.hasBacklog())
			s.updatePace(result, s.inFlight.requests())
		}
	case result.Failed:
		if !s.path.Near { // a failure on a LAN says nothing about its speed
			s.budget.fail(r.budget)
		}
		s.concurrency.reset()
	}
	s.inFlight.add(r.load, -1)
	s.applyBudget()
}

// sharedLoad estimates the work that the link delivered during a request that is still counted as in
// flight. Connections get equal shares, so that is the request's own work times the number of
// requests of its kind.
func (s *Schedule[F]) sharedLoad(r Request[F], result Result) int64 {
	own := workOf(result.Files, result.Bytes)
	if r.load.large > 0 {
		return own * int64(s.inFlight.large)
	}
	return max(own, min(own*int64(s.inFlight.small), r.budget))
}

// FilesInFlight returns the number of files in unfinished requests.
func (s *Schedule[F]) FilesInFlight() int { return s.inFlight.files }

// start counts a request for files that are in no list.
func (s *Schedule[F]) start(files []F, descriptors int) Request[F] {
	r := Request[F]{Files: files, Descriptors: descriptors, InOrder: s.ordered, load: s.loadOf(files), budget: s.budget.work}
	s.inFlight.add(r.load, 1)
	return r
}
