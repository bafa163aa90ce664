package delivery

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// A queue gives files to other collectors of its cluster in two ways. A file that the queue's collector certainly has
// not published moves to another queue (this file). A file in doubt stays, and is sent to a stand-in (standin.go).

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

// deadlineLocked returns the earliest time at which a file may go to another collector. ok is false
// if no file may.
func (fo *failover) deadlineLocked(now time.Time) (first time.Time, ok bool) {
	if !fo.isActiveLocked() {
		return first, false
	}
	for f := range fo.schedule.Waiting() {
		at, movable := f.movableAt(fo.collector.standInDelay())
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
	q.release(len(files), kept)
	return moved
}

// requeue gives items that the caller owns to the queue of a collector of the cluster, under new ids. If to is empty, they
// become unassigned. It returns their number, and the items that the caller still owns.
func (q *queue) requeue(ctx context.Context, items []outbox.Item, to fsm.CollectorID, reason string) (int, []outbox.Item, error) {
	target, err := q.env.outbox.Queue(outbox.QueueName(string(q.cluster), string(to)))
	if err != nil {
		return 0, items, err
	}
	moved, left, err := q.env.events.move(ctx, q.dir.files, target, items, reason)
	target.Return(moved...)
	q.uploader.attach(target) // also without moved files: moves that are not durable yet appear later
	return len(moved), left, err
}

// preferredFor returns the collector that the file's routing key selects among ids.
func preferredFor(f *file, cl fsm.Cluster, ids []fsm.CollectorID) fsm.CollectorID {
	return slices.MinFunc(ids, routing.Prefer(routing.KeyOf(cl, f.item.Name)))
}
