package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// reportedFailures is the number of consecutive failed queries, or of recoveries, from which a queue reports them.
	reportedFailures = 2
	// fullStuckAfter is how long a full queue may finish no file before it is stuck.
	fullStuckAfter = 10 * time.Minute
)

// statusLocked describes the retained files. It does not set Unprotected.
func (rt *retention) statusLocked() (r spool.Retained, at Holders) {
	at.LastFinished = rt.lastFinished
	var oldest time.Time
	for _, h := range rt.holders {
		if len(h.files) == 0 {
			continue
		}
		r.Files += len(h.files)
		r.Bytes += h.bytes
		r.Failed += h.failed
		at.Unattended += h.unattended()
		at.Behind += h.behind
		for stage, jobs := range h.laterStages {
			if at.FailedLater == nil {
				at.FailedLater = map[string]int{}
			}
			at.FailedLater[stage] += jobs
		}
		files := h.from.files
		if since := files.ItemOf(&h.files[0].RetainedFile).Since; oldest.IsZero() || since.Before(oldest) {
			oldest = since
			r.OldestS = max(0, time.Since(since).Seconds())
			at.OfOldest = h.to.id
		}
		if h.isStandIn {
			r.AtStandIns += len(h.files)
			r.AtWorkers = r.AtWorkers || h.target.isWorker
			if at.StandIns == nil {
				at.StandIns = h.name()
			} else {
				at.StandIns = message.Format("%s and %s", at.StandIns, h.name())
			}
		}
		if h.failed > 0 && r.FailedName == "" {
			f := h.files[slices.IndexFunc(h.files, func(f *retainedFile) bool { return f.state().State == spool.ProcessingFailed })]
			r.FailedName = files.ItemOf(&f.RetainedFile).Name
			r.FailedReason = f.state().Reason
			at.OfFailed = h.to.id
		}
	}
	return r, at
}

// unattended returns the number of failed files for which the sender raises the alarm. An inbox that is no worker reports
// its own dead letters.
func (h *holder) unattended() int {
	if h.target.isWorker || h.isDeparted() {
		return h.failed
	}
	return h.settled + h.failedLater
}

// fileStatusLocked returns the status of a file. ok is false if the file is not retained.
func (rt *retention) fileStatusLocked(id spool.ID) (s FileStatus, ok bool) {
	for _, h := range rt.holders {
		if i, found := h.search(id); found {
			f := h.files[i]
			return FileStatus{
				Condition:  h.condition(),
				Claimed:    h.from.files.ItemOf(&f.RetainedFile).Since,
				Retained:   true,
				Holder:     h.to.name,
				Processing: f.state(),
			}, true
		}
	}
	return s, false
}

// withRetained returns the more important of c, which describes the sending of files, and the problems of the
// retained files.
func (d diagnosis) withRetained(c spool.Condition) spool.Condition {
	q := d.q
	if c.Status == spool.StatusStuck || !q.pause.OK() {
		return c
	}
	queries := healthy
	for _, h := range q.retention.holders {
		if hc := h.condition(); queries.OK() || hc.Status == spool.StatusStuck {
			queries = hc
		}
	}
	closed := q.env.period.Load().closed // no queries are sent
	switch {
	case queries.Status == spool.StatusStuck, c.OK() && !queries.OK() && !closed:
		return queries
	case q.retention.fullLocked() && !closed && queries.OK():
		return d.full()
	case c.OK() && q.collector.draining && d.retainedFilesKeepKeys():
		return d.keepsRoutingKeys()
	}
	return c
}

// retainedFilesKeepKeys reports whether the queue keeps its routing keys because of its retained files.
func (d diagnosis) retainedFilesKeepKeys() bool {
	q := d.q
	return q.env.outbox.Ordered() && !routing.IsAll(q.collector.mode) && q.retention.countLocked() > 0
}

// keepsRoutingKeys describes a draining collector that still gets the new files of an ordered outbox. Another
// collector's consumer could otherwise process them before the retained files.
func (d diagnosis) keepsRoutingKeys() spool.Condition {
	return spool.Waiting(spool.CodeDraining, message.Format("%s is draining, but still receives new files, because the outbox is ordered and earlier files are not processed yet", d.collector()),
		message.Format("stop adding files to the outbox until the queue retains none; or run %s, "+
			"which also gives the retained files to the other inboxes, flagged as possible duplicates", d.command("queue move")))
}

// condition reports queries that keep failing, a collector that keeps losing its files, and files that are not durable
// or cannot move.
func (h *holder) condition() spool.Condition {
	var c spool.Condition
	switch e := h.failure; {
	case h.failures >= reportedFailures && len(h.files) > h.settled: // no query would end the report
		c = spool.Waiting(spool.CodeRetained, message.Format("cannot ask %s whether the delivered files are processed: %s", h.name(), e.Cause()),
			message.Format("if this persists, check %s and the network path to it; %s", h.name(), h.fateOfFiles())).WithCause("queries")
		c.Since = h.failingSince
		if queryNeedsOperator(e) {
			c.Status = spool.StatusStuck
			c.SetRemedy("remove that cause; the files are kept until %s responds", h.name())
		} else if e.Code == codeWrongCollector {
			c.SetRemedy("%s", wrongCollectorRemedy(h.to.id))
		}
	case h.recoveries >= reportedFailures && len(h.files)+h.from.files.Delivered().Released > 0:
		c = spool.Waiting(spool.CodeRetained, message.Format("%s repeatedly has no record of files that it has received, so they are sent again", h.name()),
			"check that the inbox is on a persistent disk, and that only one inbox responds at its address")
	case !h.unstoredSince().IsZero():
		c = spool.Waiting(spool.CodeRetained, "retained files may not survive a power cut, because they or their receipts could not be synced: "+disk.RootCauseText(h.unstored.err),
			message.Format("%s; this warning ends when the files are processed", diskRemedy(h.env.outbox)))
		c.Since = h.unstored.since
	case h.hasImmovable():
		c = spool.Waiting(spool.CodeRetained, message.Format("file %s cannot move to another worker, and waits for %s: the sender's copy is missing or has changed", h.immovable.name, h.name()),
			message.Format("let the consumer of %s finish the file before you retire that worker", h.name())).WithCause("immovable")
	default:
		return healthy
	}
	return c
}

// fateOfFiles says what becomes of the files while their holder does not respond.
func (h *holder) fateOfFiles() string {
	if h.target.isWorker && h.target.failsOver {
		return "the files are kept, and after failover_after the other workers take them"
	}
	return "the files are kept, and are not sent again while it is registered"
}

// immovable describes the newest file of a holder whose copy at the sender is damaged. The consumer finishes that file last,
// so it stands for the others.
type immovable struct {
	id   spool.ID
	name string // "" if there is no such file
}

// recordImmovable makes the queue's condition report a file for as long as the holder has it. It reports whether the
// condition is new. It takes mu.
func (h *holder) recordImmovable(it outbox.Item) (isNew bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	isNew = !h.hasImmovable()
	if isNew || it.ID.Seq > h.immovable.id.Seq {
		h.immovable = immovable{id: it.ID, name: it.Name}
	}
	return isNew
}

func (h *holder) hasImmovable() bool {
	if h.immovable.name == "" {
		return false
	}
	_, isHeld := h.search(h.immovable.id)
	return isHeld
}

// queryNeedsOperator reports whether queries keep failing with e until an operator acts.
func queryNeedsOperator(e *link.Error) bool {
	switch e.Code {
	case link.CodeQueryBlocked, link.CodeNoToken, link.CodeForbidden:
		return true
	}
	return e.Untrusted()
}

// isHeldUpByFailures reports whether failed files are the reason why the holder has so many files. They are the
// majority, together with the files behind them, or one of them is the first file of an ordered queue.
func (h *holder) isHeldUpByFailures() bool {
	if h.failed == 0 {
		return false
	}
	areMajority := h.failed+h.behind > len(h.files)/2
	blockOrder := h.env.outbox.Ordered() && h.files[0].state().State == spool.ProcessingFailed
	return areMajority || blockOrder
}

// full describes a queue that retains as many files as it may. It names the collector that holds most of them.
func (d diagnosis) full() spool.Condition {
	rt := &d.q.retention
	h := slices.MaxFunc(rt.holders, func(a, b *holder) int { return len(a.files) - len(b.files) })
	options := "no-processed"
	if h.target.isWorker {
		options = "no-worker,no-processed"
	}
	c := spool.Waiting(spool.CodeRetained, message.Format("the queue sends no more files, because it retains its limit of %d files until the consumer of %s has processed them", rt.limit, h.name()),
		message.Format("start or repair the consumer of %s; if that inbox is never emptied, run %s", h.name(), message.AddAtCollector(h.to.id, string(d.q.cluster)+","+options)))
	if h.isHeldUpByFailures() {
		c.SetRemedy("the consumer of %s has failed to process files; %s", h.name(), FailedRemedy(h.to.id))
		c = c.WithCause("failed")
	}
	if time.Since(rt.lastFinished) >= fullStuckAfter {
		c.Status = spool.StatusStuck
	}
	return c
}

// FailedRemedy returns the remedy for retained files that are dead letters at a collector. Its commands run on the
// sender, so they are the same for every collector.
func FailedRemedy(fsm.CollectorID) message.Text {
	id := message.Choice("ID")
	return message.Format("run %s; %s processes a file again, and %s discards the job",
		message.Run("dead ls"), message.Run("dead retry", id), message.Run("dead rm", id).With("--yes"))
}

// silentSinceLocked returns since when a worker that has unfinished files of the queue has not responded, or zero. The
// age of those files says nothing, because a job may run for hours.
func (rt *retention) silentSinceLocked() (since time.Time) {
	for _, h := range rt.holders {
		hasUnfinished := len(h.files) > h.failed+h.behind
		isSilent := h.target.isWorker && h.target.acceptsQueries() && h.failures > 0
		if !hasUnfinished || !isSilent {
			continue
		}
		if since.IsZero() || h.failingSince.Before(since) {
			since = h.failingSince
		}
	}
	return since
}
