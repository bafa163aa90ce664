package outbox

import (
	"sync/atomic"
	"time"
)

// These delays decide when a file counts as waiting, and is therefore sealed.
const (
	// sealDelayStalled applies when no file has left the queue for at least this long.
	sealDelayStalled = 300 * time.Millisecond
	// sealDelayMoving applies when the queue is moving. A burst that drains sooner is never sealed.
	sealDelayMoving = 5 * time.Second
	// longTransfer is the size in bytes from which an open file counts as progress of its queue.
	longTransfer = 1 << 20
)

// unsealedFiles tracks the files of one queue that may have to be sealed. Its memory is bounded:
// files that do not fit are found by a scan of the directory. Queue.mu guards all fields but transfers.
type unsealedFiles struct {
	files     map[fileKey]unsealedFile
	oldest    time.Time    // no entry of files has waited longer
	scan      *scanRequest // nil if files is complete
	progress  time.Time    // when a file last left the queue
	drain     drainMeter
	transfers atomic.Int32 // open files of at least longTransfer bytes
}

// countProgress records that files have left the backlog.
func (u *unsealedFiles) countProgress(files int) {
	if files > 0 {
		u.progress = time.Now()
		u.drain.add(files, u.progress)
	}
}

type unsealedFile struct {
	fileKey
	name  string // of the queue entry
	body  string // "" unless the entry is a marker
	since time.Time
}

// scanRequest asks for a scan of a queue's directory for unsealed files.
type scanRequest struct {
	fromSeq uint64    // only files of this run with at least this seq; 0 selects the files of all runs
	since   time.Time // the scan is due when a file queued at this time would be due for sealing
}

// trackLocked records that a file has entered the queue.
func (q *Queue) trackLocked(f unsealedFile) {
	u := &q.unsealed
	switch {
	case q.kind == v1Claims:
		return
	case len(u.files) < q.o.queues.share(q.o.cfg.Limits.Names):
		if u.files == nil {
			u.files = map[fileKey]unsealedFile{}
		}
		if len(u.files) == 0 || f.since.Before(u.oldest) {
			u.oldest = f.since
		}
		u.files[f.fileKey] = f
	default:
		q.leaveToScanLocked(f)
	}
	q.o.sealing.signal()
}

// leaveToScanLocked requests a scan that finds an unsealed file, so that the file needs no memory.
func (q *Queue) leaveToScanLocked(f unsealedFile) {
	r := scanRequest{since: f.since}
	if f.epoch == q.o.ids.epoch {
		r.fromSeq = f.seq
	}
	q.requestScanLocked(r)
}

// untrackRetainedLocked leaves a retained file to a scan if many files are tracked. Retained files stay in the
// queue, so a burst would otherwise fill the tracked files in addition to the list of retained files.
func (q *Queue) untrackRetainedLocked(k fileKey) {
	if f, ok := q.unsealed.files[k]; ok && len(q.unsealed.files) > q.o.cfg.Limits.Items {
		delete(q.unsealed.files, k)
		q.leaveToScanLocked(f)
	}
}

func (q *Queue) track(files ...unsealedFile) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range files {
		q.trackLocked(f)
	}
}

func (it Item) unsealed() unsealedFile {
	return unsealedFile{fileKey: it.key(), name: it.fileName(), body: it.body, since: it.Since}
}

// requestScanLocked merges a request into the pending request.
func (q *Queue) requestScanLocked(r scanRequest) {
	if pending := q.unsealed.scan; pending != nil {
		pending.fromSeq = min(pending.fromSeq, r.fromSeq)
		if r.since.Before(pending.since) {
			pending.since = r.since
		}
		return
	}
	q.unsealed.scan = new(r)
}

func (q *Queue) requestScan(r scanRequest) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.requestScanLocked(r)
	q.o.sealing.signal()
}

// sealCutoffLocked returns the time up to which files that entered the queue are due for sealing.
func (q *Queue) sealCutoffLocked(now time.Time) time.Time {
	switch u := &q.unsealed; {
	case q.kind == deadLetters:
		return now
	case u.transfers.Load() == 0 && now.Sub(u.progress) >= sealDelayStalled:
		return now.Add(-sealDelayStalled)
	}
	return now.Add(-sealDelayMoving)
}

// takeUnsealed removes and returns up to n tracked files that are due. It also reports whether
// other files or a scan are pending.
func (q *Queue) takeUnsealed(now time.Time, n int) (due []unsealedFile, pending bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	u := &q.unsealed
	if cutoff := q.sealCutoffLocked(now); !u.oldest.After(cutoff) {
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
func (q *Queue) takeScanRequest(now time.Time) *scanRequest {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.unsealed.scan
	if r == nil || r.since.After(q.sealCutoffLocked(now)) {
		return nil
	}
	q.unsealed.scan = nil
	return r
}
