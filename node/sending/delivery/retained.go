package delivery

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// MaxRetained is the most files that a queue retains. A queue with that many sends no further files.
const MaxRetained = 100_000

// retention keeps the delivered files of a queue until their collectors report them as processed. It lists
// them by collector (holder.go). The queue retains files and forgets their receipts (this file), and asks for their
// states (query.go).
type retention struct {
	mu      *sync.Mutex // the queue's mutex; guards the fields below
	limit   int         // MaxRetained, except in tests
	ordered bool        // the outbox is ordered
	holders []*holder   // only retirement removes them; empty until the queue retains its first file

	forgottenAt  time.Time // when receipts were last forgotten
	lastFinished time.Time
}

// The causes for which a queue forgets receipts.
const (
	causeUnknown         = "the collector has no record of a delivered file"
	causeNotAcknowledged = "the collector no longer acknowledges processed files"
	causeUnlisted        = "the collector has left the table"
)

// retainLocked takes the files whose receipts ask for it out of t.delivered, and retains them. It runs in
// the critical section that ends the request, so that an ordered queue retains its files in order.
func (q *queue) retainLocked(r *request, t *triage) {
	var retained []*file
	for i, f := range r.Files {
		if r.retains(i) {
			retained = append(retained, f)
			if r.repeatsOwnReceipt(i) && f.mayHaveReceipt() {
				q.lookups.beginLocked()
			}
		}
	}
	if len(retained) == 0 {
		return
	}
	t.delivered = nil
	for i, f := range r.Files {
		if r.results[i].Err == nil && !r.retains(i) {
			t.delivered = append(t.delivered, f)
		}
	}
	q.loaded -= len(retained)
	q.holderLocked(r.to).retain(r, retained, t.now)
	await.Signal(q.wake)
}

// holderLocked returns the holder for a collector that has files of this queue, creating it if needed.
func (q *queue) holderLocked(to *queue) *holder {
	rt := &q.retention
	if i := slices.IndexFunc(rt.holders, func(h *holder) bool { return h.to == to }); i >= 0 {
		return rt.holders[i]
	}
	h := &holder{
		env:       q.env,
		from:      q.dir,
		to:        to,
		isStandIn: to != q,
		mu:        &q.mu,
	}
	rt.holders = append(rt.holders, h)
	if h.isStandIn {
		q.standIns.addLocked(to)
	}
	return h
}

// countLocked returns the number of retained files.
func (rt *retention) countLocked() (n int) {
	for _, h := range rt.holders {
		n += len(h.files)
	}
	return n
}

// roomLocked returns how many more files the queue may take on, if it has unsent files that it would retain too.
func (rt *retention) roomLocked(unsent int) int {
	if len(rt.holders) == 0 {
		return rt.limit
	}
	return max(0, rt.limit-rt.countLocked()-unsent)
}

func (rt *retention) fullLocked() bool { return rt.roomLocked(0) == 0 }

// lastKeyLocked returns the idempotency key of the newest retained file of an ordered queue, or "". A
// replaced inbox rejects a request that names it, so new files cannot arrive before the lost ones.
func (rt *retention) lastKeyLocked() string {
	if len(rt.holders) == 0 || len(rt.holders[0].files) == 0 {
		return ""
	}
	h := rt.holders[0] // an ordered queue has no stand-ins
	return h.keyOf(h.files[len(h.files)-1])
}

// checkHolders forgets the receipts that are no longer valid, and starts the queries that are due. The caller must
// hold workMu.
func (q *queue) checkHolders() {
	q.mu.Lock()
	holders := q.retention.holders
	q.mu.Unlock()
	for _, h := range holders {
		target := h.to.queryTarget()
		q.mu.Lock()
		h.setTarget(target, time.Now())
		q.startQueryLocked(h, time.Now())
		distrusted := h.distrust != "" && h.moving == 0 // the end of the reservation wakes the loop
		q.mu.Unlock()
		if distrusted {
			q.recoverFrom(h)
		}
	}
}

// distrustAllLocked makes the loop forget all receipts.
func (rt *retention) distrustAllLocked(cause string) {
	for _, h := range rt.holders {
		h.distrust = cause
	}
}

// holdsOrderLocked reports whether an ordered queue must start no request, because its retained files have to go first.
func (rt *retention) holdsOrderLocked() bool {
	return len(rt.holders) > 0 && rt.holders[0].distrust != "" && rt.ordered
}

// recoverFrom forgets the receipts of a holder, so that its files are sent again. An ordered queue first
// waits for its request, and then loads all its files again. The caller must hold workMu.
func (q *queue) recoverFrom(h *holder) {
	ordered := q.env.outbox.Ordered()
	if ordered {
		if unloaded := q.tryUnload(); !unloaded {
			return // the end of the request wakes the loop
		}
	}
	q.mu.Lock()
	cause := h.distrust
	name := h.name()
	h.recoveries++
	if cause == causeUnlisted {
		h.recoveries = 0
	}
	if ordered && h.recoveries > 1 { // a collector that keeps rejecting Relay-After must not cause a busy loop
		q.loadAt = time.Now().Add(retry.Work.Delay(h.recoveries, nil))
	}
	repeated := h.recoveries > 1
	files := q.retention.forgetLocked(h, cause == causeUnknown)
	q.mu.Unlock()
	q.dir.files.Release(files)
	if len(files) > 0 && !repeated { // the queue's condition reports a repetition
		q.env.cfg.Logger.Warn("sending retained files again", "queue", q.name, "holder", name, "files", len(files), "cause", cause)
	}
}

// scope says which retained files an operator's change includes.
type scope uint8

const (
	allFiles scope = iota
	// exceptAtStandIns leaves out the files that a live stand-in has. They have failed over already, and a move
	// would give the cluster a second copy.
	exceptAtStandIns
)

func (s scope) includes(h *holder) bool { return s == allFiles || !h.isLiveStandIn() }

// forgetReceipts forgets receipts for an operator, and returns the number of files that stay retained. The caller must
// hold workMu, and must have unloaded the queue.
func (q *queue) forgetReceipts(s scope) (kept int) {
	var files []*outbox.RetainedFile
	q.mu.Lock()
	for _, h := range q.retention.holders {
		if s.includes(h) {
			files = append(files, q.retention.forgetLocked(h, false)...)
			h.recoveries = 0
		}
	}
	kept = q.retention.countLocked()
	q.mu.Unlock()
	q.dir.files.Release(files)
	return kept
}

// countExcluded returns the number of retained files that are outside a scope, and how many of them are shared.
func (rt *retention) countExcluded(s scope) (files, shared int) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, h := range rt.holders {
		if s.includes(h) {
			continue
		}
		for _, f := range h.files {
			files++
			if f.Shared() {
				shared++
			}
		}
	}
	return files, shared
}

// forgetLocked empties a holder, except for the failed jobs if keepsFailures is set. The caller must release the returned files.
func (rt *retention) forgetLocked(h *holder, keepsFailures bool) (files []*outbox.RetainedFile) {
	all := h.files
	h.clear()
	for _, f := range all {
		if !keepsFailures || !h.keepsFailure(f) {
			files = append(files, &f.RetainedFile)
			continue
		}
		h.files = append(h.files, f)
		h.bytes += f.Size()
		h.count(f.job(), 1)
	}
	if len(files) > 0 {
		rt.forgottenAt = time.Now()
	}
	return files
}

// doubtSinceLocked returns since when a released file is in doubt. All files that were released together
// wait for failover_after together, although they are loaded in batches.
func (rt *retention) doubtSinceLocked(now time.Time) time.Time {
	if rt.forgottenAt.IsZero() { // another queue has released the file
		return now
	}
	return rt.forgottenAt
}

// countOutcomesLocked counts the files that a query has found processed or discarded.
func (q *queue) countOutcomesLocked(changes []stateChange, now time.Time) {
	for _, c := range changes {
		switch c.to.State {
		case spool.ProcessingDone:
			q.totals.Processed++
			q.retention.lastFinished = now
		case spool.ProcessingDiscarded:
			q.totals.Discarded++
			q.retention.lastFinished = now
		}
	}
}

// deadlineLocked returns when the next query is due. ok is false if no query is scheduled.
func (rt *retention) deadlineLocked() (first time.Time, ok bool) {
	for _, h := range rt.holders {
		if h.mayQuery() && !h.isFollowed() && (!ok || h.queryAt.Before(first)) {
			first = h.queryAt
			ok = true
		}
	}
	return first, ok
}

// endBackoffLocked makes the queries that have failed due at once.
func (rt *retention) endBackoffLocked(now time.Time) {
	for _, h := range rt.holders {
		if h.failure != nil {
			h.queryAt = now
		}
	}
}

// countEnded counts the covered files of a queue that are failed or final at their holders, and the failed ones alone.
// A failure that is not settled counts only if its holder was asked since the given time, because an operator may have
// retried the file there.
func (q *queue) countEnded(covers func(*outbox.RetainedFile) bool, since time.Time) (ended, failed int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, h := range q.retention.holders {
		isOutdated := h.askedAt.Before(since) && !h.target.hasLeft()
		if h.failed+h.behind == 0 {
			continue
		}
		for _, f := range h.files {
			state := f.state().State
			isEnded := f.job().IsSettled || (f.job().HasEnded() && !isOutdated)
			if !isEnded || !covers(&f.RetainedFile) {
				continue
			}
			ended++
			if state == spool.ProcessingFailed {
				failed++
			}
		}
	}
	return ended, failed
}

// syncAhead syncs the files before they are sent, if the collector is likely to ask for their retention. A power
// cut then cannot damage a file that the collector has published. It costs no more than a sync after the receipt.
//
// A file is synced, and its receipt is stored, before it counts as retained. A collector that issues final
// receipts causes neither step.
func (r *request) syncAhead() {
	if r.expectsRetention() {
		r.synced = true
		r.storeErr = r.from.files.SyncContent(itemsOf(r.Files))
	}
}

// expectsRetention reports whether the collector's last receipt has asked for retention. Before the first receipt,
// the earlier runs of the queue decide.
func (r *request) expectsRetention() bool {
	if r.receipts == noReceipt {
		return r.from.files.HasRetainedEarlier()
	}
	return r.receipts == retainingReceipt
}

// storeReceipts makes the files that the queue is about to retain durable, together with their receipts.
//
// After a failure the files are retained nevertheless, and the queue reports that. Only their processing
// could free a full disk.
func (r *request) storeReceipts() {
	var receipts []outbox.Receipt
	var items []outbox.Item
	var highest uint64
	for i, f := range r.Files {
		if receipt := &r.results[i].Receipt; r.retains(i) {
			receipts = append(receipts, outbox.Receipt{Item: f.item, Size: receipt.Size, SHA256: receipt.SHA256})
			items = append(items, f.item)
			highest = max(highest, f.item.ID.Seq)
		}
	}
	if len(items) == 0 {
		return
	}
	files := r.from.files
	files.RecordRetained(highest)
	if !r.synced {
		r.storeErr = files.SyncContent(items)
	}
	r.storeErr = cmp.Or(r.storeErr, files.RecordReceipts(receipts))
}

// unstored describes the last failure of storeReceipts for the files of a holder.
type unstored struct {
	err   error
	upTo  spool.ID  // no newer file is affected
	since time.Time // the first failure
}

// unstoredSince returns since when the holder has had files that may not be durable. It is zero if it has none.
func (h *holder) unstoredSince() time.Time {
	if h.unstored.err == nil || len(h.files) == 0 || h.from.files.Compare(h.idOf(h.files[0]), h.unstored.upTo) > 0 {
		return time.Time{}
	}
	return h.unstored.since
}

// preferOtherNodes returns the collectors of a cluster in mode one that may get files. It leaves out the collectors
// on this node that acknowledge processed files, if another collector is healthy and accepts files.
//
// A retained file survives the loss of a machine only if its sender and its collector are on different machines.
func (r *router) preferOtherNodes(queues []*queue) []*queue {
	isHere := func(q *queue) bool { return r.RetainingHere[q.id] }
	if len(r.RetainingHere) == 0 || !slices.ContainsFunc(queues, isHere) {
		return queues
	}
	others := slices.DeleteFunc(slices.Clone(queues), isHere)
	if slices.ContainsFunc(others, (*queue).acceptsUrgent) {
		return others
	}
	return queues
}

// isOwnAddress reports whether a host:port belongs to this machine. It resolves no names.
func (e *environment) isOwnAddress(address string) bool {
	at, err := netip.ParseAddrPort(address)
	if err != nil {
		return strings.HasPrefix(address, "localhost:")
	}
	return at.Addr().IsLoopback() || (e.cfg.OwnAddrs != nil && slices.Contains(e.cfg.OwnAddrs(), at.Addr().Unmap()))
}

func (q *queue) receipts() receiptKind {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.receipts
}

// unprotected returns [Holders.Unprotected] for a queue. It is empty until the collector has issued a receipt.
func (r *router) unprotected(q *queue) message.Text {
	kind := q.receipts()
	asksForRetention := func(other *queue) bool { return other.receipts() == retainingReceipt }
	clusterRetainsNothing := kind == finalReceipt && !slices.ContainsFunc(r.listed[q.cluster], asksForRetention)
	if kind == noReceipt || clusterRetainsNothing {
		return nil
	}
	missing := "processed"
	if slices.ContainsFunc(r.listed[q.cluster], func(other *queue) bool { return other.worker.isWorker() }) {
		missing = "worker"
	}
	return q.unprotected(kind, r.RetainingHere[q.id], missing)
}

// unprotected is [router.unprotected] for a queue whose cluster retains files. kind describes the collector's last
// receipt, and isHere says that the collector runs on this node. option makes an inbox like the others of its cluster.
func (q *queue) unprotected(kind receiptKind, isHere bool, option string) message.Text {
	q.mu.Lock()
	defer q.mu.Unlock()
	name := diagnosis{q: q}.collector()
	switch {
	case !q.collector.listed:
		return nil
	case q.collector.legacy:
		return message.Format("%s runs bucket-relay for Node.js, which does not acknowledge processed files", name)
	case kind == finalReceipt:
		site := message.Choice("SITE")
		if node := q.nodeNameLocked(); node != "" {
			site = message.Site(node)
		}
		setting := string(q.cluster) + "," + option
		return message.Format("%s does not acknowledge processed files, unlike other inboxes of its cluster; run %s, "+
			"or for a site run %s", name, message.AddAtCollector(q.id, setting),
			message.RunOnMember("sites set", site).With("--collect", message.Word(setting)))
	case isHere:
		return message.Format("%s runs on this node, so both copies of a file are on one machine", name)
	case q.env.isOwnAddress(q.collector.endpoint.Address):
		return message.Format("%s runs on this machine, so both copies of a file are on one machine", name)
	}
	return nil
}

// countPendingFiles adds the retained files that a consumer may still finish to the counts of their holders' queues.
func (rt *retention) countPendingFiles(counts map[*queue]int) {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	for _, h := range rt.holders {
		if pending := len(h.files) - h.failed; pending > 0 {
			counts[h.to] += pending
		}
	}
}

// hasWorker reports whether one of the holders is a worker.
func (rt *retention) hasWorker() bool {
	rt.mu.Lock()
	defer rt.mu.Unlock()
	return slices.ContainsFunc(rt.holders, func(h *holder) bool { return h.target.isWorker })
}
