package delivery

import (
	"errors"
	"io/fs"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// codeUnreadable is the failure code for a file that cannot be read.
const codeUnreadable = "unreadable"

// maxMismatches is the number of digest mismatches after which a file becomes a dead letter.
// Corruption in transit is unlikely to happen three times.
const maxMismatches = 3

// triage decides what becomes of each file of a finished request. A file that is retried in the
// same queue returns to the schedule, so the caller must hold that queue's mutex. Every other file
// goes into one of the lists, for [queue.dispose].
type triage struct {
	schedule *schedule.Schedule[*file]
	now      time.Time
	took     time.Duration // of the request
	stopping bool          // failures count against no file, for example because the uploader has canceled its requests
	ordered  bool

	delivered []*file                     // the collector has the file
	vanished  []*file                     // the file is no longer on disk
	dead      []*file                     // the collector will never accept the file
	changed   []*file                     // the file has changed since it was claimed
	skipped   []*file                     // the job is outdated, or the loan is withdrawn
	misplaced map[fsm.CollectorID][]*file // by the collector that gets the results of its run
	refused   []*file                     // another collector should be tried at once
}

// sort handles the results of a request to the queue's own collector.
func (t *triage) sort(r *request) {
	t.each(r, func(f *file, e *link.Error) bool { return t.failed(f, e, len(r.Files) == 1) })
}

// sortStandIn handles the results of a request to a stand-in.
func (t *triage) sortStandIn(r *request) {
	t.each(r, func(f *file, e *link.Error) bool { return t.failedAtStandIn(f, e, r) })
}

// each counts an attempt for each file and calls failed for those without a receipt. If failed
// returns true, the file returns to its position in the schedule.
func (t *triage) each(r *request, failed func(*file, *link.Error) (requeue bool)) {
	var requeued []*file
	for i, f := range r.Files {
		if isAtLimit(r.results[i].Err) { // no failure and no attempt; see unassign
			requeued = append(requeued, f)
			continue
		}
		if wasGated(r.results[i].Err) {
			t.delayGated(f)
			continue
		}
		if awaitsCopy(r.results[i].Err) {
			t.delayLent(f)
			continue
		}
		if wasSkipped(r.results[i].Err) {
			t.skipped = append(t.skipped, f)
			continue
		}
		if wasMisplaced(r.results[i].Err) {
			t.sortMisplaced(f, r.results[i].Err)
			continue
		}
		f.attempts++
		if err := r.results[i].Err; err == nil {
			t.delivered = append(t.delivered, f)
		} else if requeue := failed(f, link.ErrorOf(err)); requeue {
			requeued = append(requeued, f)
		}
	}
	t.schedule.Requeue(requeued)
}

// failed handles a failure at the queue's own collector. alone means that the file was the only one
// in its request.
//
// If the collector as a whole fails, the file keeps its position, because the breaker already
// delays it. A file that is blamed repeatedly, or that failed at a healthy collector, moves behind
// the rest, so that a poison file blocks no others.
func (t *triage) failed(f *file, e *link.Error, alone bool) (requeue bool) {
	if e.Code == link.CodeSource {
		t.unreadable(f, e.Err)
		return false
	}
	f.code = e.Code
	f.reason = e.Cause()
	f.readErr = nil
	f.obstacle = e.Obstacle
	if f.isUnwritable() && f.mobility() == byMove { // the obstacle is only in this inbox
		t.refused = append(t.refused, f)
		return false
	}
	if isFinal := t.sortIfFinal(f, e); isFinal {
		return false
	}
	collectorFails := !t.schedule.Health().OK()
	unrelatedToFile := e.Unavailable() || e.Throttled()
	specificToFile := !collectorFails || (alone && !unrelatedToFile)
	switch {
	case e.Code == link.CodeDigestMismatch:
		t.delay(f, 0)
		return false
	case e.Outcome == link.Refused && f.mobility() == byMove && specificToFile:
		f.blamed++
		t.refused = append(t.refused, f)
		return false
	case e.Outcome != link.Refused:
		f.resume = true
		if e.Outcome == link.Unknown && e.Code != link.CodeCanceled {
			f.enterDoubt(t.now)
		}
	}
	if !unrelatedToFile {
		f.blamed++
	}
	if collectorFails && (unrelatedToFile || f.blamed == 1) {
		return true
	}
	if progressed(e, t.took) { // a long upload is interrupted often, and must not wait longer each time
		t.schedule.Delay(f, t.now)
		return false
	}
	t.delay(f, e.RetryAfter)
	return false
}

// failedAtStandIn handles a failure of a request to a stand-in.
func (t *triage) failedAtStandIn(f *file, e *link.Error, r *request) (requeue bool) {
	id := r.to.id
	retryAt := t.now.Add(t.schedule.Backoff(f.attempts, 0))
	if e.Code == link.CodeSource {
		f.standIn.retryAt = retryAt
		t.unreadable(f, e.Err)
		return false
	}
	f.code = e.Code
	f.reason = e.Describe(r.receiverName()).String()
	f.obstacle = e.Obstacle
	if isFinal := t.sortIfFinal(f, e); isFinal {
		return false
	}
	if e.Outcome == link.Unknown && f.standIn.id != id {
		f.standIn.id = id
		f.standIn.since = t.now
		f.duplicate = true
	}
	if f.standIn.id == id {
		f.standIn.retryAt = retryAt
	}
	if !slices.Contains(f.tried, id) {
		f.tried = append(f.tried, id)
	}
	return true
}

// sortIfFinal reports whether a failure rules out another attempt under the file's id, and if so adds the
// file to a list. It also counts digest mismatches.
func (t *triage) sortIfFinal(f *file, e *link.Error) bool {
	switch {
	case e.Code == link.CodeDigestMismatch:
		f.digest = nil
		f.mismatches++
		if f.mismatches < maxMismatches {
			return false
		}
	case e.Outcome == link.Settled:
		f.reason = "the file may not have arrived: another copy of this outbox has closed its id at the collector, as after cloning a machine or restoring a backup; " +
			"stop any clone and restart this node, then retry the dead letter to send it under a new id"
	case e.Outcome != link.Permanent:
		return false
	case e.Code == link.CodeDigestConflict && f.item.FromEarlierRun: // it changed after an earlier run sent it; see examineDiffering
		t.changed = append(t.changed, f)
		return true
	}
	t.dead = append(t.dead, f)
	return true
}

// unreadable handles a file that could not be read because it has vanished, has changed, is
// corrupt or differs from its receipt, or because the disk has failed.
func (t *triage) unreadable(f *file, err error) {
	f.digest = nil
	damage, corrupt := errors.AsType[*outbox.CorruptError](err)
	switch {
	case t.stopping:
		t.schedule.Delay(f, t.now)
	case errors.Is(err, errRunLost):
		f.code = link.CodeRunLost
		f.reason = err.Error()
		t.dead = append(t.dead, f)
	case errors.Is(err, outbox.ErrDiffers):
		f.setDiffering(err)
		t.dead = append(t.dead, f)
	// an operator is still restoring the content
	case f.damage != nil && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, outbox.ErrChanged)):
		f.code = outbox.CodeCorrupt
		f.reason = f.damage.Error()
		t.dead = append(t.dead, f)
	case errors.Is(err, fs.ErrNotExist):
		t.vanished = append(t.vanished, f)
	case errors.Is(err, outbox.ErrChanged):
		t.changed = append(t.changed, f)
	case corrupt && t.ordered: // the file blocks its queue; see failedFirst
		f.code = outbox.CodeCorrupt
		f.reason = damage.Error()
		f.damage = damage
		t.dead = append(t.dead, f)
	case corrupt:
		f.code = outbox.CodeCorrupt
		f.reason = damage.Error() + "; " + corruptDeadLetterRemedy(f.item, damage)
		t.dead = append(t.dead, f)
	case disk.IsOwn(err):
		f.code = codeUnreadable
		f.reason = disk.ErrOwnFile.Error() + ", and is never sent; remove this dead letter"
		t.dead = append(t.dead, f)
	case errors.Is(err, spool.ErrInUse):
		f.code = link.CodeInUse
		f.reason = "its queued copy is in use by another program"
		f.readErr = err
		t.delay(f, 0)
	default:
		f.code = codeUnreadable
		f.reason = err.Error()
		f.readErr = err
		t.delay(f, 0)
	}
}

func corruptDeadLetterRemedy(it outbox.Item, damage *outbox.CorruptError) string {
	return restoreRemedy(it.DeadPath(), damage) + " and retry it (to send the file unchanged, run touch on it before the retry)"
}

// restoreRemedy begins the remedy for a corrupt file. damage may be nil.
func restoreRemedy(path string, damage *outbox.CorruptError) string {
	if damage != nil && damage.IsSuspicion() {
		return "restore the content of " + path
	}
	return "check the disk, then restore the content of " + path
}

// delay retries a file after its own backoff, or after the collector's retryAfter if that is longer.
func (t *triage) delay(f *file, retryAfter time.Duration) {
	t.schedule.Delay(f, t.now.Add(t.schedule.Backoff(f.attempts, retryAfter)))
}

// receiverName names the receiving collector in a reason that a dead letter may store.
func (r *request) receiverName() message.Text {
	if node := r.env.nodeName(r.node); node != "" {
		return message.Format("inbox %s on %s", r.to.cluster, node)
	}
	return message.Collector(r.to.id, "")
}
