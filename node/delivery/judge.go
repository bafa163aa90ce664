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

// codeUnreadable is the last failure of a file that can't be read.
const codeUnreadable = "unreadable"

// maxMismatches is how often a collector may say that a digest does not match
// before the file is set aside: bits do flip on the way, but not three times.
const maxMismatches = 3

// fate is what becomes of a file after an attempt.
type fate int

const (
	later     fate = iota // tried again here after a pause
	next                  // tried again here, in its place: the collector took nothing at all
	delivered             // the collector has it
	dead                  // it will never take it
	changed               // it is not what was offered
	refused               // others may have it
	gone                  // it vanished from the disk
	fates
)

// judge takes note of the results of a request, and does for each file what they call for.
// Closes says that the request told that all is over of earlier runs.
func (q *queue) judge(r *request, results []transfer.Result, took time.Duration, closes bool) {
	now := time.Now()
	var by [fates][]*delivery
	q.mu.Lock()
	q.measureLocked(r, results, took, now)
	q.count(r.batch, -1)
	q.lastEnd = now
	q.u.cfg.OpenFiles.release(r.batch)
	if r.peer == q.peer { // else it tells of an address that was left
		q.judgeCollectorLocked(results, now, closes)
	}
	for i, d := range r.batch {
		f := q.fateLocked(d, results[i], now, len(r.batch) == 1)
		by[f] = append(by[f], d)
	}
	q.putBack(by[next])
	q.mu.Unlock()
	q.u.sending.Add(-1)
	signal(q.wake) // the next request may start while the disk is told
	q.noteDelivered(r, results)
	ctx := context.WithoutCancel(q.u.ctx)
	q.finish(ctx, by[delivered])
	q.forget(ctx, by[gone])
	q.setAside(by[dead])
	q.renew(ctx, by[changed])
	q.passOn(by[refused])
}

// measureLocked tells the limit of the collector what a request achieved, before its end
// lets others start. One that reached nobody, for reasons of ours, tells nothing.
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

// paceLocked learns how many files are worth giving to the collector at a time: what it
// takes in a second, so that a slow one does not keep what others could have.
func (q *queue) paceLocked(s sample) {
	if s.took > time.Second {
		q.pace = max(paceLeast, int(float64(s.files)*float64(s.underWay)/s.took.Seconds()))
		return
	}
	q.pace = min(2*q.pace, max(paceLeast, q.limitLocked()*q.batchSizeLocked()))
}

// judgeCollectorLocked learns about the collector: one answer that is no failure has it work,
// a request without any has it fail. What failed on our own side says nothing about it.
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

// sendError returns what is known of a failure.
func sendError(err error) *transfer.SendError {
	if se, ok := errors.AsType[*transfer.SendError](err); ok {
		return se
	}
	return &transfer.SendError{Outcome: transfer.Unknown, Code: "failed", Detail: err.Error(), Err: err}
}

// answered reports whether the collector is well although it refused the file.
func answered(err error) bool {
	se := sendError(err)
	return se.Outcome == transfer.Permanent || se.Outcome == transfer.Settled ||
		se.Code == codeUnderWay || se.Code == codeDigestMismatch || se.Code == transfer.CodeNoSubdirectories ||
		se.Code == transfer.CodeNoExtendedNames || se.Code == transfer.CodeLegacyName
}

// ours reports whether an attempt failed on our own side.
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

// fateLocked decides what becomes of one file, which may have been alone in its request.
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
		return refused // the collector works, but not for this file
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

// unreadLocked handles a file that could not be read: vanished, changed while it was
// read, or an error of the disk.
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

// againLocked has a file tried again here. When the collector fails as such the file keeps its
// place, since the collector has a pause of its own. One for which that happens again, or that
// failed alone, waits behind the rest, so that a file that nobody can digest holds up none.
func (q *queue) againLocked(d *delivery, se *transfer.SendError, now time.Time) fate {
	if !turnedAway(se) {
		d.blamed++
	}
	if q.breaker.open() && (turnedAway(se) || d.blamed == 1) {
		return next
	}
	return q.laterLocked(d, now.Add(max(Backoff(d.attempts), min(se.RetryAfter, backoffMax))))
}

// turnedAway reports whether a failure has nothing to do with the file.
func turnedAway(se *transfer.SendError) bool {
	return se.Code == transfer.CodeUnreachable || se.Status == http.StatusServiceUnavailable || se.Status == http.StatusTooManyRequests
}
