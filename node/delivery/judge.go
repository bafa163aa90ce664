package delivery

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Codes of problem documents that decide what happens to a file.
const (
	codeUnderWay       = "under-way"
	codeDigestMismatch = "digest-mismatch"
	codeDigestConflict = "digest-conflict"
)

// codeUnreadable is the failure code for a file that cannot be read.
const codeUnreadable = "unreadable"

// maxMismatches is the number of digest mismatches after which a file becomes a dead letter.
// Corruption in transit is unlikely to happen three times.
const maxMismatches = 3

// fate is the action to take for a file after an attempt.
type fate int

const (
	later     fate = iota // retry in this queue after the file's own backoff
	next                  // retry in the same position: the whole request failed
	delivered             // the collector has the file
	dead                  // the collector will never accept the file
	changed               // the file changed after it was offered
	refused               // offer the file to other collectors
	gone                  // the file vanished from the disk
	fates
)

// judge records the results of a request and acts on each file's result. closes means that the
// request carried the final watermarks of earlier epochs.
func (q *queue) judge(r *request, results []transfer.Result, took time.Duration, closes bool) {
	now := time.Now()
	var by [fates][]*delivery
	q.mu.Lock()
	q.measureLocked(r, results, took, now)
	q.count(r.batch, -1)
	q.u.cfg.OpenFiles.release(r.batch)
	if r.peer == q.peer { // ignore results from a previous address
		q.judgeCollectorLocked(results, now, closes)
	}
	for i, d := range r.batch {
		f := q.fateLocked(d, results[i], now, len(r.batch) == 1)
		by[f] = append(by[f], d)
	}
	q.putBack(by[next])
	q.mu.Unlock()
	q.u.sending.Add(-1)
	signal(q.wake) // the next request may start during the disk updates
	q.noteDelivered(r, results)
	ctx := context.WithoutCancel(q.u.ctx)
	q.finish(ctx, by[delivered])
	q.forget(ctx, by[gone])
	q.setAside(by[dead])
	q.renew(ctx, by[changed])
	q.passOn(by[refused])
}

// measureLocked reports a request's throughput to the limiter, before other requests can start in
// its place. Local failures are ignored.
func (q *queue) measureLocked(r *request, results []transfer.Result, took time.Duration, now time.Time) {
	s := sample{era: r.era, took: took, full: r.full, underWay: q.requests()}
	failed, answers := false, false
	for i, res := range results {
		switch {
		case ours(res.Err):
		case res.Err == nil:
			s.files++
			s.bytes += r.batch[i].item.Size
		case answered(res.Err):
			answers = true
		default:
			failed = true
		}
	}
	switch {
	case q.u.ctx.Err() != nil:
	case s.files > 0:
		q.limit.finished(now, s)
		q.paceLocked(s)
	case failed && !answers:
		q.limit.lost(r.era)
	}
}

// paceLocked estimates how many files the collector accepts per second. The estimate limits its
// queue, so that a slow collector does not hold files that others could take.
func (q *queue) paceLocked(s sample) {
	if s.took > time.Second {
		q.pace = max(paceLeast, int(float64(s.files)*float64(s.underWay)/s.took.Seconds()))
		return
	}
	q.pace = min(2*q.pace, max(paceLeast, q.limitLocked()*q.batchSizeLocked()))
}

// judgeCollectorLocked updates the collector's health. One success or file-specific rejection marks
// it as healthy. Otherwise a failure opens the breaker. Local failures are ignored.
func (q *queue) judgeCollectorLocked(results []transfer.Result, now time.Time, closes bool) {
	var failure error
	for _, r := range results {
		switch {
		case ours(r.Err):
		case r.Err == nil:
			q.worksLocked()
			q.toldEarlier = q.toldEarlier || closes
			q.kindIsLocked(r.Receipt.Original)
			return
		case answered(r.Err):
			q.worksLocked()
			return
		default:
			failure = r.Err
		}
	}
	if failure == nil || q.u.ctx.Err() != nil {
		return
	}
	se := sendError(failure)
	if !q.breaker.open() || se.Code != q.code {
		q.u.cfg.Logger.Debug("collector fails, backing off", "collector", q.id, "code", se.Code, "err", failure)
	}
	q.code, q.why = se.Code, se.Error()
	to := fails
	if se.Code == transfer.CodeUnreachable {
		to = silent
	}
	q.breaker.fail(now, to, se.RetryAfter, to == silent || se.Status == http.StatusServiceUnavailable)
	if se.Code == transfer.CodeNoBatch {
		q.kind, q.noBatch = peerUnknown, true
	}
}

func (q *queue) kindIsLocked(original bool) {
	kind := peerRelay
	if original {
		kind = peerOriginal
	}
	if kind != q.kind && original {
		q.u.cfg.Logger.Warn("collector knows no receipts, deliveries to it are at-least-once", "collector", q.id)
	}
	q.kind = kind
}

// sendError returns err as a *transfer.SendError. Any other error gets the outcome Unknown.
func sendError(err error) *transfer.SendError {
	if se, ok := errors.AsType[*transfer.SendError](err); ok {
		return se
	}
	return &transfer.SendError{Outcome: transfer.Unknown, Code: "failed", Detail: err.Error(), Err: err}
}

// answered reports whether err is a file-specific rejection from a healthy collector.
func answered(err error) bool {
	se := sendError(err)
	return se.Outcome == transfer.Permanent || se.Outcome == transfer.Settled ||
		se.Code == codeUnderWay || se.Code == codeDigestMismatch || se.Code == transfer.CodeNoSubdirectories ||
		se.Code == transfer.CodeNoExtendedNames || se.Code == transfer.CodeLegacyName
}

// ours reports whether an attempt failed locally, at the sender.
func ours(err error) bool {
	if err == nil {
		return false
	}
	switch sendError(err).Code {
	case transfer.CodeSource, transfer.CodeBadOffer, transfer.CodeCanceled:
		return true
	}
	return false
}

// fateLocked decides the fate of one file. alone means that it was the only file in its request.
func (q *queue) fateLocked(d *delivery, r transfer.Result, now time.Time, alone bool) fate {
	d.attempts++
	if r.Err == nil {
		q.countReceipt(d, now)
		return delivered
	}
	se := sendError(r.Err)
	q.countFailure(se.Code)
	if se.Code == transfer.CodeSource {
		return q.unreadLocked(d, se.Err, now)
	}
	d.code, d.why = se.Code, se.Error()
	if f, final := d.finalFate(se); final {
		return f
	}
	switch {
	case se.Code == codeDigestMismatch:
		return q.laterLocked(d, now.Add(Backoff(d.attempts)))
	case se.Outcome == transfer.Refused && !d.item.Fixed && !d.inDoubt() && (!q.breaker.open() || alone && !turnedAway(se)):
		d.blamed++
		return refused // the rejection is specific to this file
	case se.Outcome != transfer.Refused:
		d.resume = true
		if !d.inDoubt() && se.Outcome == transfer.Unknown && se.Code != transfer.CodeCanceled {
			d.unknown = now
		}
	}
	return q.againLocked(d, se, now)
}

// finalFate returns the fate of a file whose failure rules out another attempt under its id.
// It also counts digest mismatches.
func (d *delivery) finalFate(se *transfer.SendError) (f fate, final bool) {
	switch {
	case se.Code == codeDigestMismatch:
		d.digest = nil
		d.mismatch++
		return dead, d.mismatch >= maxMismatches
	case se.Outcome == transfer.Settled:
		d.why = "the collector has already settled this file: the outbox was restored from an older copy, or copied while it ran; retry the file to send it again"
		return dead, true
	case se.Code == codeDigestConflict && se.Outcome == transfer.Permanent && d.item.Earlier:
		return changed, true // the file changed after an earlier run had sent it
	}
	return dead, se.Outcome == transfer.Permanent
}

// unreadLocked handles a file that could not be read because it vanished, changed or is corrupt, or
// because the disk failed.
func (q *queue) unreadLocked(d *delivery, err error, now time.Time) fate {
	d.digest = nil
	switch {
	case q.u.ctx.Err() != nil:
		return q.laterLocked(d, now)
	case errors.Is(err, fs.ErrNotExist):
		return gone
	case errors.Is(err, outbox.ErrChanged):
		return changed
	case errors.Is(err, outbox.ErrCorrupt):
		d.code, d.why = outbox.CodeCorrupt, err.Error()
		return dead
	}
	d.code, d.why = codeUnreadable, err.Error()
	return q.laterLocked(d, now.Add(Backoff(d.attempts)))
}

func (q *queue) laterLocked(d *delivery, at time.Time) fate {
	q.pause(d, at)
	return later
}

// againLocked schedules a retry in this queue. If the collector as a whole fails, the file keeps its
// position, because the breaker already delays it. A file that is blamed repeatedly, or that failed
// at a healthy collector, moves behind the rest, so that a poison file blocks no others.
func (q *queue) againLocked(d *delivery, se *transfer.SendError, now time.Time) fate {
	if !turnedAway(se) {
		d.blamed++
	}
	if q.breaker.open() && (turnedAway(se) || d.blamed == 1) {
		return next
	}
	return q.laterLocked(d, now.Add(max(Backoff(d.attempts), min(se.RetryAfter, backoffMax))))
}

// turnedAway reports whether a failure is unrelated to the file.
func turnedAway(se *transfer.SendError) bool {
	return se.Code == transfer.CodeUnreachable || se.Status == http.StatusServiceUnavailable || se.Status == http.StatusTooManyRequests
}
