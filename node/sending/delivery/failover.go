package delivery

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A queue gives files to other collectors of its cluster in two ways. A file that the queue's collector certainly has
// not published moves to another queue. A file in doubt stays, and is sent to a stand-in.
//
// A file is in doubt when its collector may have published it. Such a file is never moved to
// another queue: a move gives it a new id, and the collector would not recognize the file if it
// came back. The file stays in its queue, and that queue sends it to a stand-in, which is another
// collector of the cluster. Every collector therefore sees the file under one id only. A pool needs
// no stand-ins, because a worker deletes its copy on the sender's order.

// failover decides when the files of a queue may leave its collector, and moves the files that are not in doubt.
type failover struct {
	env   *environment
	queue *queue // has the files

	mu         *sync.Mutex // the queue's mutex; guards the fields below
	schedule   *schedule.Schedule[*file]
	collector  *collector
	reassignAt time.Time // no reassignment before this time, because a move has failed
}

func newFailover(q *queue) *failover {
	return &failover{
		env:       q.env,
		queue:     q,
		mu:        &q.mu,
		schedule:  q.schedule,
		collector: &q.collector,
	}
}

// substitutes returns the queue's cluster and its other available collectors, if the queue has
// files that may fail over and its collector is failing or has left the table. Otherwise it returns
// no collectors.
func (fo *failover) substitutes(now time.Time) (fsm.Cluster, []fsm.CollectorID) {
	fo.mu.Lock()
	fo.unbindLocked()
	_, movable := fo.deadlineLocked(now) // otherwise each offline site of a broadcast would examine all others
	fo.mu.Unlock()
	if !movable || fo.env.closing.Load() {
		return fsm.Cluster{}, nil
	}
	return fo.queue.uploader.alternativesTo(fo.queue, now)
}

// isActiveLocked reports whether files should leave for other collectors.
func (fo *failover) isActiveLocked() bool { return !fo.collector.healthy() && fo.queue.pause.OK() }

// isDelayedLocked reports whether files must stay in the queue for now, because a move has failed.
func (fo *failover) isDelayedLocked(now time.Time) bool { return now.Before(fo.reassignAt) }

// limitLocked returns the failover_after that applies to the queue's collector.
func (fo *failover) limitLocked() time.Duration {
	return fsm.FailoverFor(fo.collector.failoverAfter, fo.isProcessedLocked())
}

func (fo *failover) isProcessed() bool {
	fo.mu.Lock()
	defer fo.mu.Unlock()
	return fo.isProcessedLocked()
}

// isProcessedLocked reports whether the collector is known to have acknowledge: processed. The table does not have that
// setting, so the last receipt decides. Before the first receipt, the earlier runs of the queue and the polls decide.
func (fo *failover) isProcessedLocked() bool {
	q := fo.queue
	if fo.collector.receipts != noReceipt {
		return fo.collector.receipts == retainingReceipt
	}
	hasRetained := q.dir != nil && q.dir.files.HasRetainedEarlier()
	return hasRetained || q.worker.isWorker()
}

// standInDelayLocked returns how long a file in doubt waits before it fails over. It waits for the end of a pause, because
// the inbox is intact and will then say whether it has the file.
func (fo *failover) standInDelayLocked() time.Duration {
	if fo.collector.isPaused() {
		return fsm.FailoverNever
	}
	return fo.limitLocked()
}

// deadlineLocked returns the earliest time at which a file may go to another collector. ok is false
// if no file may.
func (fo *failover) deadlineLocked(now time.Time) (first time.Time, ok bool) {
	if !fo.isActiveLocked() {
		return first, false
	}
	delay := fo.standInDelayLocked()
	for f := range fo.schedule.Waiting() {
		at, movable := f.movableAt(delay)
		if !at.After(now) {
			at = now.Add(retry.Poll.Limit()) // already due, but no collector could take it
		}
		if movable && (!ok || at.Before(first)) {
			first = at
			ok = true
		}
	}
	return first, ok
}

// reassign moves files that are not in doubt away from a collector that is failing or has left the
// table. In mode key a file goes to the next collector for its routing key, otherwise it becomes unassigned.
// It reports whether it moved any file, in which case more may be on disk.
func (fo *failover) reassign() bool {
	now := time.Now()
	cl, others := fo.substitutes(now)
	if len(others) == 0 {
		return false
	}
	fo.mu.Lock()
	if fo.isDelayedLocked(now) {
		fo.mu.Unlock()
		return false
	}
	files := fo.schedule.Remove(func(f *file, isDelayed bool) bool {
		// A file that failed at several collectors waits for its backoff, or it would circle forever.
		awaitsBackoff := isDelayed && f.Suspect()
		return f.mobility() == byMove && !awaitsBackoff
	})
	fo.mu.Unlock()
	byCollector := map[fsm.CollectorID][]*file{}
	for _, f := range files {
		var id fsm.CollectorID // empty for the unassigned queue
		if cl.Mode == fsm.ModeKey {
			id = preferredFor(f, cl, others)
		}
		byCollector[id] = append(byCollector[id], f)
	}
	moved := 0
	for id, part := range byCollector {
		moved += fo.move(part, id, false)
	}
	return moved > 0
}

// isInPool reports whether the queue's collector is a worker whose files in doubt become unassigned, and need no stand-in.
// A worker may have been silent since the sender's start.
func (fo *failover) isInPool(cl fsm.Cluster) bool {
	w := fo.queue.worker
	return cl.Mode == fsm.ModeOne && w.pool.hasWorkers.Load() && w.currentKind() != kindOther
}

// unassign returns the files without a receipt that should not wait for the queue's worker. All of them go if it has left
// the table. Those in doubt go after failover_after, and the others if it is full. The caller must hold workMu.
func (fo *failover) unassign() {
	q := fo.queue
	now := time.Now()
	cl, others := fo.substitutes(now)
	isFailing := len(others) > 0 && fo.isInPool(cl)
	hasLeft := q.queryTarget().hasLeft()
	_, notBefore := q.worker.admission()
	isFull := now.Before(notBefore)
	if !isFailing && !hasLeft && !isFull {
		return
	}
	fo.mu.Lock()
	mayMove := q.pause.OK() && !fo.isDelayedLocked(now) && !fo.env.closing.Load() && fo.collector.mode == fsm.ModeOne
	delay := fo.standInDelayLocked()
	files := fo.schedule.Remove(func(f *file, isDelayed bool) bool {
		switch {
		case !mayMove || f.mobility() == immobile:
			return false
		case hasLeft:
			return true
		case f.inDoubt():
			return isFailing && f.isDueForStandIn(delay, now)
		}
		return isFull && !f.resume && !isDelayed
	})
	fo.mu.Unlock()
	if len(files) == 0 {
		return
	}
	inDoubt := itemsOf(slices.DeleteFunc(slices.Clone(files), func(f *file) bool { return !f.inDoubt() }))
	q.dir.keepFileIDs(inDoubt)
	for _, it := range inDoubt {
		if q.isIntact(fo.env.ctx, it) {
			q.followUps.add(spool.WorkerRemove, []spool.ID{it.ID})
		}
	}
	q.followUps.store()
	fo.move(files, "", false)
}

// passOn moves files that the collector has refused individually to other collectors at once. A
// file that all collectors have refused waits here for a backoff and then starts a new round. If the
// last cause was an obstacle, the file becomes a dead letter instead, because many such files would fill the queue.
func (fo *failover) passOn(files []*file) {
	if len(files) == 0 {
		return
	}
	q := fo.queue
	now := time.Now()
	cl, others := q.uploader.alternativesTo(q, now)
	byCollector := map[fsm.CollectorID][]*file{}
	var refusedByAll, dead []*file
	for _, f := range files {
		switch untried := f.untried(others); {
		case len(untried) > 0:
			id := preferredFor(f, cl, untried)
			byCollector[id] = append(byCollector[id], f)
		case f.isUnwritable():
			dead = append(dead, f)
		default:
			refusedByAll = append(refusedByAll, f)
		}
	}
	q.release(len(dead), q.dir.deadLetter(fo.env.ctx, dead))
	for id, part := range byCollector {
		fo.move(part, id, true)
	}
	fo.mu.Lock()
	defer fo.mu.Unlock()
	for _, f := range refusedByAll {
		f.tried = nil
		fo.schedule.Delay(f, now.Add(fo.schedule.Backoff(f.attempts, 0)))
	}
	await.Signal(q.wake)
}

// move moves files to the queue of a collector, or to the unassigned queue if to is empty, and returns how many
// it moved. The files must not be in the schedule. A file that stays returns to it. refused
// means that this collector refused them individually, so the next queue must not pass them back.
func (fo *failover) move(files []*file, to fsm.CollectorID, refused bool) int {
	q := fo.queue
	items := itemsOf(files)
	for i, f := range files {
		next := f.forNextQueue()
		if refused {
			next.tried = append(slices.Clone(f.tried), q.id)
		}
		items[i].Note = next
	}
	fo.mu.Lock()
	reason := fo.collector.failureText()
	fo.mu.Unlock()
	return fo.moveItems(items, to, reason)
}

// moveItems is move for files whose items have their notes.
func (fo *failover) moveItems(items []outbox.Item, to fsm.CollectorID, reason string) int {
	q := fo.queue
	moved, left, err := q.requeue(fo.env.ctx, items, to, reason)
	q.dir.setFault(opMove, err)
	if err != nil {
		fo.mu.Lock()
		fo.reassignAt = q.dir.retryAt()
		fo.mu.Unlock()
	}
	kept := make([]*file, len(left))
	for i, it := range left {
		kept[i] = newFile(it, time.Now())
	}
	q.release(len(items), kept)
	return moved
}

// requeue gives items that the caller owns to the queue of a collector of the cluster, under new ids. If to is empty, they
// become unassigned. It returns their number, and the items that the caller still owns.
func (q *queue) requeue(ctx context.Context, items []outbox.Item, to fsm.CollectorID, reason string) (int, []outbox.Item, error) {
	target, err := q.env.outbox.Queue(outbox.QueueName(string(q.cluster), string(to)))
	if err != nil {
		return 0, items, err
	}
	moved, left, err := q.env.events.move(ctx, q.dir.files, target, items, reason, q.worker.isWorker())
	target.Return(moved...)
	q.uploader.attach(target) // also without moved files: moves that are not durable yet appear later
	return len(moved), left, err
}

// preferredFor returns the collector that the file's routing key selects among ids.
func preferredFor(f *file, cl fsm.Cluster, ids []fsm.CollectorID) fsm.CollectorID {
	return slices.MinFunc(ids, routing.Prefer(routing.KeyOf(cl, f.item.Name)))
}

// standInState records the fail-over of one file. A restart resets it.
type standInState struct {
	id      fsm.CollectorID // the stand-in that may have published the file; "" for none
	since   time.Time       // when that doubt began
	retryAt time.Time       // earliest time of the next attempt at any stand-in
}

// standIns sends the files of a queue that are in doubt to stand-ins, and remembers which collectors need the
// queue's watermarks for that reason.
type standIns struct {
	env   *environment
	queue *queue // has the files

	mu        *sync.Mutex // the queue's mutex; guards the fields below
	schedule  *schedule.Schedule[*file]
	collector *collector
	isBusy    bool     // a request to a stand-in is in flight
	used      []*queue // the queues of the collectors that have acted as stand-ins
}

func newStandIns(q *queue) *standIns {
	return &standIns{
		env:       q.env,
		queue:     q,
		mu:        &q.mu,
		schedule:  q.schedule,
		collector: &q.collector,
	}
}

// startRequest starts a request to a stand-in for files that have been in doubt for failover_after.
// A queue has at most one such request in flight.
func (s *standIns) startRequest() {
	q := s.queue
	now := time.Now()
	cl, others := q.failover.substitutes(now)
	if len(others) == 0 || q.failover.isInPool(cl) {
		return
	}
	if cl.Mode == fsm.ModeOne && q.failover.isProcessed() { // the cluster may be a pool that has not responded yet
		others = slices.DeleteFunc(others, func(id fsm.CollectorID) bool { return q.uploader.queueOf(q.cluster, id).worker.mayBeWorker(q) })
	}
	others = q.uploader.withoutFull(q.cluster, others, now)
	if len(others) == 0 {
		return
	}
	period := s.env.period.Load()
	id, due := s.takeDue(cl, others, period, now)
	if len(due) == 0 {
		return
	}
	standIn := q.uploader.queueOf(q.cluster, id)
	r, ok := standIn.standInFor(q.dir, due, period)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.schedule.Requeue(due[len(r.Files):])
	if !ok {
		return
	}
	s.isBusy = true
	s.addLocked(standIn)
	q.startLocked(r)
}

// endRequest ends the request to a stand-in, after the directory has been updated.
func (s *standIns) endRequest(standIn *queue, deliveredAny bool) {
	if deliveredAny {
		s.settleIfEmpty(standIn)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isBusy = false
	await.Signal(s.queue.wake)
}

// settleIfEmpty sends a stand-in the watermarks of an empty queue, because no later request will carry them.
func (s *standIns) settleIfEmpty(standIn *queue) {
	if s.queue.dir.files.Empty() {
		ctx, cancel := context.WithTimeout(s.env.ctx, settleTimeout)
		defer cancel()
		standIn.sendWatermarks(ctx, standInWatermarks(s.queue.dir.files))
	}
}

// addLocked records a collector that needs the final watermarks.
func (s *standIns) addLocked(standIn *queue) {
	if !slices.Contains(s.used, standIn) {
		s.used = append(s.used, standIn)
	}
}

// usedLocked returns the queues of the collectors that need the final watermarks. The result stays valid without the mutex.
func (s *standIns) usedLocked() []*queue { return s.used }

// forgetLocked forgets the stand-ins whose queues are retired.
func (s *standIns) forgetLocked(retired map[*queue]bool) {
	s.used = slices.DeleteFunc(slices.Clone(s.used), func(standIn *queue) bool { return retired[standIn] })
}

// takeDue removes files that are due for the same stand-in from the schedule: small files, or one
// large file. It returns none while a request to a stand-in is in flight.
func (s *standIns) takeDue(
	cl fsm.Cluster, others []fsm.CollectorID, period *sendPeriod, now time.Time,
) (standIn fsm.CollectorID, due []*file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isBusy {
		return "", nil
	}
	var batch standInBatch
	delay := s.queue.failover.standInDelayLocked()
	due = s.schedule.Remove(func(f *file, _ bool) bool {
		isDue := !period.holds(f) && f.isDueForStandIn(delay, now)
		if !isDue || !batch.hasRoomFor(f) {
			return false
		}
		id := s.collector.chooseStandIn(f, cl, others, now)
		if id == "" || !batch.mayGoTo(id) {
			return false
		}
		batch.add(f, id)
		return true
	})
	return batch.standIn, due
}

// standInBatch describes the files that takeDue has chosen so far.
type standInBatch struct {
	standIn  fsm.CollectorID // "" while the batch is empty
	files    int
	hasLarge bool
}

// hasRoomFor reports whether a file may join the batch. A large file travels alone.
func (b *standInBatch) hasRoomFor(f *file) bool {
	if b.files == 0 {
		return true
	}
	isFull := b.hasLarge || b.files == schedule.MaxBatchFiles
	return !isFull && !schedule.IsLarge(f.item.Size)
}

// mayGoTo reports whether the batch may go to a stand-in. Its first file decides that.
func (b *standInBatch) mayGoTo(id fsm.CollectorID) bool { return b.files == 0 || id == b.standIn }

func (b *standInBatch) add(f *file, standIn fsm.CollectorID) {
	b.standIn = standIn
	b.files++
	b.hasLarge = schedule.IsLarge(f.item.Size)
}

// chooseStandIn returns the collector that gets a file instead of c, or "" if the file has to wait. The
// choice depends on the file's name, so a restart tends to repeat it and causes no further copy.
func (c *collector) chooseStandIn(f *file, cl fsm.Cluster, others []fsm.CollectorID, now time.Time) fsm.CollectorID {
	if s := f.standIn; s.id != "" && now.Sub(s.since) < c.failoverAfter {
		if slices.Contains(others, s.id) {
			return s.id
		}
		return ""
	}
	untried := f.untried(others)
	if len(untried) == 0 { // every stand-in has failed once: start another round after a backoff
		f.tried = nil
		f.standIn.retryAt = now.Add(c.schedule.Backoff(f.attempts, 0))
		return ""
	}
	return preferredFor(f, cl, untried)
}

// standInEpoch maps an epoch of the outbox to the epoch under which stand-ins know a queue's files.
//
// A stand-in cannot use a file's own id, because the watermark of the stand-in's own queue may have
// passed it. The derived epoch has the watermarks of the file's queue. The mapping must never
// change: collectors recognize a repeated file by it, also after the sender was upgraded.
func standInEpoch(queue string, epoch uint64) uint64 {
	sum := sha256.Sum256(fmt.Appendf(nil, "stand-in %016x %s", epoch, queue))
	return binary.BigEndian.Uint64(sum[:])
}

// standInKey returns the idempotency key of a queue's file at every stand-in.
func standInKey(queue string, id spool.ID) string { return standInID(queue, id).String() }

func standInID(queue string, id spool.ID) spool.ID {
	id.Epoch = standInEpoch(queue, id.Epoch)
	return id
}

// standInFor returns a request that carries the first of another queue's files to this queue's collector. ok is false,
// and the request has no files, if the process has no file descriptors left for them.
func (q *queue) standInFor(from *queueDir, files []*file, period *sendPeriod) (r *request, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	scheduled, ok := q.env.cfg.OpenFiles.reserve(func(free int) (schedule.Request[*file], bool) { return q.schedule.Borrow(files, free) })
	return q.newRequestLocked(scheduled, from, period), ok
}

// idAt returns the id under which a collector knows a file of this queue.
func (q *queue) idAt(collector *queue, id spool.ID) spool.ID {
	if collector == q {
		return id
	}
	return standInID(q.name, id)
}

// standInWatermarks returns a queue's watermarks in the epochs that stand-ins know.
func standInWatermarks(files *outbox.Queue) []spool.Watermark {
	watermarks, _ := files.Watermarks(true)
	for i := range watermarks {
		watermarks[i].Epoch = standInEpoch(files.Name(), watermarks[i].Epoch)
	}
	return watermarks
}
