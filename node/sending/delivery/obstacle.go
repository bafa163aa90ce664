package delivery

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// obstacle is what a queue knows about an entry that its inbox cannot write to. It is the note of its trials, and is safe
// for concurrent use.
type obstacle struct {
	queue, path string
	isUploaded  atomic.Bool // the latest trial has sent content of a large file

	mu      sync.Mutex // guards the fields below; acquired last
	trial   *outbox.Trial
	began   time.Time
	result  trialResult
	mtime   time.Time     // of the trial's file
	digest  *spool.Digest // of that file if it is large, so that the next trial need not read it
	uploads int           // consecutive failed trials with isUploaded
	dueAt   time.Time
}

type trialResult uint8

const (
	trialPending  trialResult = iota
	trialDelayed              // the file has failed for another reason
	trialRejected             // the obstacle remains
	trialPassed               // the file is delivered, or has met another obstacle
)

func (o *obstacle) begin(t *outbox.Trial, it outbox.Item) {
	o.mu.Lock()
	defer o.mu.Unlock()
	isSameFile := o.trial != nil && o.trial.ID == t.ID && o.mtime.Equal(it.MTime)
	if !isSameFile {
		o.digest = nil
	}
	if o.result == trialPassed { // the obstacle has returned
		o.uploads = 0
	}
	o.trial = t
	o.mtime = it.MTime
	o.began = time.Now()
	o.result = trialPending
	o.dueAt = time.Time{}
	o.isUploaded.Store(false)
}

func (o *obstacle) setResult(result trialResult) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.result != trialPassed {
		o.result = result
	}
}

// reject records that the obstacle remains. An inbox rejects most files before their content. It needs one upload after
// its restart, and every upload for an obstacle that only a rename reveals.
func (o *obstacle) reject(digest *spool.Digest) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.result = trialRejected
	o.digest = digest
	if !o.isUploaded.Load() {
		o.uploads = 0
		return
	}
	if o.uploads > 0 {
		o.dueAt = time.Now().Add(retry.WastedUpload.Delay(o.uploads, nil))
	}
	o.uploads++
}

func (o *obstacle) hasResult(result trialResult) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.result == result
}

func (o *obstacle) remains() bool { return !o.hasResult(trialPassed) }

func (o *obstacle) hasTrial() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.trial != nil && !o.trial.HasEnded()
}

func (o *obstacle) awaitsResult() bool { return o.hasTrial() && !o.hasResult(trialDelayed) }

func (o *obstacle) isDue() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return !time.Now().Before(o.dueAt)
}

func (o *obstacle) lastTried() time.Time {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.began
}

func (o *obstacle) knownDigest() *spool.Digest {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.digest
}

// tested returns the obstacle that a file with a trial tests.
func (f *file) tested() *obstacle { return f.trial.Note.(*obstacle) }

// trialBody is the content of a large file with a trial.
type trialBody struct {
	io.ReaderAt
	tested *obstacle
}

func (b trialBody) ReadAt(p []byte, offset int64) (int, error) {
	b.tested.isUploaded.Store(true)
	return b.ReaderAt.ReadAt(p, offset)
}

// recordTrials retries the dead letters of the obstacles that the request's files have passed. It runs before the
// trials end, so that a wait finds these dead letters in their queues.
func (r *request) recordTrials() {
	passed := map[string]map[string]bool{} // by queue and path
	for i, f := range r.Files {
		if f.trial == nil {
			continue
		}
		o := f.tested()
		result := o.resultOf(r.results[i].Err, r.to.name)
		o.setResult(result)
		if result != trialPassed {
			continue
		}
		if passed[o.queue] == nil {
			passed[o.queue] = map[string]bool{}
		}
		passed[o.queue][o.path] = true
	}
	if len(passed) == 0 {
		return
	}
	selects := func(e outbox.DeadEntry) bool { return passed[e.Queue] != nil }
	n, err := r.to.uploader.Retry(r.env.ctx, selects, func(d outbox.Dead) bool {
		return passed[d.Queue][d.Reason.Obstacle] && d.AwaitsRepair()
	})
	r.env.cfg.Logger.Info("an unwritable directory was repaired; retrying its dead letters", "collector", r.to.id, "further_files", n)
	if err != nil && !r.env.stopped(err) { // the remaining dead letters get another trial
		r.env.logRetryFailure(r.to.id, err)
	}
}

// resultOf classifies an attempt at the collector of a queue. After a rejection, another collector may still take the file.
func (o *obstacle) resultOf(err error, queue string) trialResult {
	if err == nil {
		return trialPassed
	}
	switch e := link.ErrorOf(err); {
	case e.Code != link.CodeUnwritable:
		return trialDelayed
	case queue == o.queue && e.Obstacle != o.path:
		return trialPassed
	}
	return trialPending
}

// undoTrials restores the dead letters whose obstacles remain, without a log line, an event or a count. It returns the
// other files, and the files that stay queued because of a disk error.
func (d *queueDir) undoTrials(files []*file) (others, kept []*file) {
	for _, f := range files {
		if f.trial == nil || !f.isUnwritable() || !f.tested().remains() {
			others = append(others, f)
			continue
		}
		f.tested().reject(f.digest)
		isKept, err := d.files.UndoTrial(f.trial, f.item, f.duplicate || f.inDoubt())
		d.setFault(opDeadLetter, err)
		if err != nil {
			f.tested().setResult(trialDelayed)
		}
		if isKept {
			kept = append(kept, f)
		}
	}
	return others, kept
}
