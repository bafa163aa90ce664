package outbox

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// These delays decide when a file counts as waiting, and is therefore sealed. A dead letter is sealed without delay.
const (
	// sealDelayStalled applies when no file has left the queue for at least this long, and the queue has no
	// long transfer.
	sealDelayStalled = 300 * time.Millisecond
	// sealDelayMoving applies when the queue is moving. A burst that drains sooner is never sealed.
	sealDelayMoving = 5 * time.Second
	// longTransfer is the size in bytes from which an open file counts as progress of its queue.
	longTransfer = 1 << 20
)

// unsealedFiles tracks the files of one queue that may have to be sealed, and decides when they are due. Its
// memory is bounded: files that do not fit are found by a scan of the directory. It is safe for concurrent use.
type unsealedFiles struct {
	kind    queueKind
	epoch   uint64 // of this run
	limits  Limits
	queues  *queueSet // divides limits.Names among the queues
	sealing *sealing  // wakes the sealer

	transfers atomic.Int32 // open files of at least longTransfer bytes

	// mu is the mutex of the queue, so that one lock covers a file's entry into the queue and its tracking. It
	// guards the fields below.
	mu       *sync.Mutex
	files    map[fileKey]unsealedFile
	oldest   time.Time    // no entry of files has waited longer
	scan     *scanRequest // nil if files is complete
	progress time.Time    // when a file last left the queue
	drain    drainMeter
}

type unsealedFile struct {
	fileKey
	name  string // of the queue entry
	body  string // "" unless the entry is a queue link
	since time.Time
}

func (it Item) unsealed() unsealedFile {
	return unsealedFile{fileKey: it.key(), name: it.fileName(), body: it.body, since: it.Since}
}

// scanRequest asks for a scan of a queue's directory for unsealed files.
type scanRequest struct {
	fromSeq uint64    // only files of this run with at least this seq; 0 selects the files of all runs
	since   time.Time // the scan is due when a file queued at this time would be due for sealing
}

// track records that a file has entered the queue.
func (u *unsealedFiles) track(f unsealedFile) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.trackLocked(f)
}

func (u *unsealedFiles) trackLocked(f unsealedFile) {
	switch {
	case len(u.files) < u.queues.limitPerQueue(u.limits.Names):
		if u.files == nil {
			u.files = map[fileKey]unsealedFile{}
		}
		if len(u.files) == 0 || f.since.Before(u.oldest) {
			u.oldest = f.since
		}
		u.files[f.fileKey] = f
	default:
		u.leaveToScanLocked(f)
	}
	u.sealing.signal()
}

// untrackLocked records that a file needs no seal, because it has left the queue or has a stored receipt.
func (u *unsealedFiles) untrackLocked(k fileKey) { delete(u.files, k) }

// untrackRetainedLocked leaves a retained file to a scan if many files are tracked. Retained files stay in the
// queue, so a burst would otherwise fill the tracked files in addition to the list of retained files.
func (u *unsealedFiles) untrackRetainedLocked(k fileKey) {
	if f, ok := u.files[k]; ok && len(u.files) > u.limits.Items {
		delete(u.files, k)
		u.leaveToScanLocked(f)
	}
}

// countProgressLocked records that files have left the backlog.
func (u *unsealedFiles) countProgressLocked(files int) {
	if files > 0 {
		u.progress = time.Now()
		u.drain.add(files, u.progress)
	}
}

// leaveToScanLocked requests a scan that finds an unsealed file, so that the file needs no memory.
func (u *unsealedFiles) leaveToScanLocked(f unsealedFile) {
	r := scanRequest{since: f.since}
	if f.epoch == u.epoch {
		r.fromSeq = f.seq
	}
	u.requestScanLocked(r)
}

// requestScan asks the sealer to scan the queue's directory.
func (u *unsealedFiles) requestScan(r scanRequest) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.requestScanLocked(r)
	u.sealing.signal()
}

// requestScanLocked merges a request into the pending request.
func (u *unsealedFiles) requestScanLocked(r scanRequest) {
	if pending := u.scan; pending != nil {
		pending.fromSeq = min(pending.fromSeq, r.fromSeq)
		if r.since.Before(pending.since) {
			pending.since = r.since
		}
		return
	}
	u.scan = new(r)
}

// cutoffLocked returns the time up to which files that entered the queue are due for sealing.
func (u *unsealedFiles) cutoffLocked(now time.Time) time.Time {
	switch {
	case u.kind == deadLetters:
		return now
	case u.transfers.Load() == 0 && now.Sub(u.progress) >= sealDelayStalled:
		return now.Add(-sealDelayStalled)
	}
	return now.Add(-sealDelayMoving)
}

// takeDue removes and returns up to n tracked files that are due. It also reports whether
// other files or a scan are pending.
func (u *unsealedFiles) takeDue(now time.Time, n int) (due []unsealedFile, pending bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if cutoff := u.cutoffLocked(now); !u.oldest.After(cutoff) {
		oldest := now
		for k, f := range u.files {
			if len(due) == n {
				return due, true
			}
			if !f.since.After(cutoff) {
				due = append(due, f)
				delete(u.files, k)
			} else if f.since.Before(oldest) {
				oldest = f.since
			}
		}
		u.oldest = oldest
	}
	if len(u.files) == 0 {
		u.files = nil // a map does not shrink
	}
	return due, len(u.files) > 0 || u.scan != nil
}

// takeScanRequest removes and returns the pending scan request if it is due.
func (u *unsealedFiles) takeScanRequest(now time.Time) *scanRequest {
	u.mu.Lock()
	defer u.mu.Unlock()
	r := u.scan
	if r == nil || r.since.After(u.cutoffLocked(now)) {
		return nil
	}
	u.scan = nil
	return r
}

// hasWaitedSince reports whether a file may have been waiting unsealed since the given time.
func (u *unsealedFiles) hasWaitedSince(t time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.scan != nil && !u.scan.since.After(t) {
		return true
	}
	for _, f := range u.files {
		if !f.since.After(t) {
			return true
		}
	}
	return false
}

// A queue that drains at full speed is limited by this machine, and sealing its backlog would slow it
// down. Its files are therefore only synced. They are sealed when it slows down.
const (
	// drainingRate is the lowest rate, in files per second, at which a queue counts as draining.
	drainingRate = 200
	// drainingWithin is the time in which a draining queue must become empty at its current rate.
	drainingWithin = 10 * time.Minute
	// drainingPause is the longest time without progress in a draining queue.
	drainingPause = 2 * time.Second
)

// drainMeter measures the rate at which files leave a queue.
type drainMeter struct {
	start time.Time // when the current interval began
	files int       // files that left in the current interval
	rate  float64   // files per second in the previous interval
}

func (m *drainMeter) add(files int, now time.Time) {
	m.files += files
	if elapsed := now.Sub(m.start); elapsed >= time.Second {
		*m = drainMeter{start: now, rate: float64(m.files) / elapsed.Seconds()}
	}
}

// isDraining reports whether the queue is moving fast and will soon be empty.
func (q *Queue) isDraining(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	rate := q.unsealed.drain.rate
	return rate >= drainingRate && now.Sub(q.unsealed.progress) < drainingPause &&
		float64(q.lenLocked()) <= rate*drainingWithin.Seconds()
}

// syncDraining syncs the waiting files of a draining queue, at most once per sealDelayMoving. It reports
// whether that replaces sealing, which is false for other queues and where a file system cannot be synced.
func (s *sealer) syncDraining(q *Queue, now time.Time) bool {
	if s.noSyncAll || !q.isDraining(now) {
		return false
	}
	due := now.Add(-sealDelayMoving)
	if s.syncedAt.After(due) {
		return true
	}
	if hasDueFiles := s.isScanning(q) || q.unsealed.hasWaitedSince(due); !hasDueFiles {
		return true
	}
	err := q.dir.SyncAll()
	s.syncedAt = now
	s.noSyncAll = errors.Is(err, errors.ErrUnsupported)
	if err != nil && !s.noSyncAll {
		s.fail(q, err)
	}
	return err == nil
}

func (s *sealer) isScanning(q *Queue) bool { return s.scan != nil && s.scan.queue == q }
