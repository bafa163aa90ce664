package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// failover gives the files of a queue to other collectors of its cluster. A file that the queue's
// collector certainly has not published moves to another queue (this file). A file in doubt stays
// and is sent to a stand-in (standin.go).
type failover struct {
	q *queue

	// Guarded by q.mu:
	reassignAt  time.Time // no reassignment before this time, because a move has failed
	standInBusy bool      // a request to a stand-in is in flight
	standIns    []*queue  // the queues of the collectors that have acted as stand-ins
}

// substitutes returns the queue's cluster and its other available collectors, if the queue has
// files that may fail over and its collector is failing or has left the table. Otherwise it returns
// no collectors.
func (fo *failover) substitutes(now time.Time) (fsm.Cluster, []fsm.CollectorID) {
	q := fo.q
	q.mu.Lock()
	_, movable := fo.deadlineLocked(now) // otherwise each offline site of a broadcast would examine all others
	q.mu.Unlock()
	if !movable || q.u.closing.Load() {
		return fsm.Cluster{}, nil
	}
	return fo.others(now)
}

// others returns the queue's cluster and its other available collectors.
func (fo *failover) others(now time.Time) (fsm.Cluster, []fsm.CollectorID) {
	u := fo.q.u
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.router.others(fo.q, now)
}

// activeLocked reports whether files should leave for other collectors.
func (fo *failover) activeLocked() bool { return !fo.q.collector.healthy() && fo.q.pause.OK() }

// deadlineLocked returns the earliest time at which a file may go to another collector. ok is false
// if no file may.
func (fo *failover) deadlineLocked(now time.Time) (first time.Time, ok bool) {
	if !fo.activeLocked() {
		return first, false
	}
	for f := range fo.q.schedule.Waiting() {
		at, movable := f.movableAt(fo.q.collector.standInDelay())
		if !at.After(now) {
			at = now.Add(retry.Poll.Limit()) // already due, but no collector could take it
		}
		if movable && (!ok || at.Before(first)) {
			first, ok = at, true
		}
	}
	return first, ok
}

// reassign moves files that are not in doubt away from a collector that is failing or has left the
// table. In mode key a file goes to the next collector for its routing key, otherwise to the pool.
// It reports whether it moved any file, in which case more may be on disk.
func (fo *failover) reassign() bool {
	q, now := fo.q, time.Now()
	cl, others := fo.substitutes(now)
	if len(others) == 0 {
		return false
	}
	q.mu.Lock()
	if now.Before(fo.reassignAt) {
		q.mu.Unlock()
		return false
	}
	files := q.schedule.Remove(func(f *file, isDelayed bool) bool {
		// A file that failed at several collectors waits for its backoff, or it would circle forever.
		awaitsBackoff := isDelayed && f.Suspect()
		return f.mobility() == byMove && !awaitsBackoff
	})
	q.mu.Unlock()
	byCollector := map[fsm.CollectorID][]*file{}
	for _, f := range files {
		var id fsm.CollectorID // empty for the pool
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
// file that all collectors have refused waits here for a backoff and then starts a new round.
func (fo *failover) passOn(files []*file) {
	if len(files) == 0 {
		return
	}
	q, now := fo.q, time.Now()
	cl, others := fo.others(now)
	byCollector := map[fsm.CollectorID][]*file{}
	var refusedByAll []*file
	for _, f := range files {
		if untried := f.untried(others); len(untried) > 0 {
			id := preferredFor(f, cl, untried)
			byCollector[id] = append(byCollector[id], f)
		} else {
			refusedByAll = append(refusedByAll, f)
		}
	}
	for id, part := range byCollector {
		fo.move(part, id, true)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, f := range refusedByAll {
		f.tried = nil
		q.schedule.Delay(f, now.Add(q.schedule.Backoff(f.attempts, 0)))
	}
	signal(q.wake)
}

// move moves files to the queue of a collector, or to the pool if to is empty, and returns how many
// it moved. The files must not be in the schedule. A file that stays returns to it. refused
// means that this collector refused them individually, so the next queue must not pass them back.
func (fo *failover) move(files []*file, to fsm.CollectorID, refused bool) int {
	q := fo.q
	items := itemsOf(files)
	for i, f := range files {
		next := f.forNextQueue()
		if refused {
			next.tried = append(slices.Clone(f.tried), q.id)
		}
		items[i].Note = next
	}
	var moved []outbox.Item
	left := items
	target, err := q.u.outbox.Queue(outbox.QueueName(string(q.cluster), string(to)))
	if err == nil {
		q.mu.Lock()
		reason := q.collector.failureText()
		q.mu.Unlock()
		moved, left, err = q.u.events.move(q.u.ctx, q.dir.files, target, items, reason)
		target.Return(moved...)
		q.u.attach(target) // also without moved files: moves that are not durable yet appear later
	}
	q.dir.setFault(opMove, err)
	if err != nil {
		q.mu.Lock()
		fo.reassignAt = q.dir.retryAt()
		q.mu.Unlock()
	}
	kept := make([]*file, len(left))
	for i, it := range left {
		kept[i] = newFile(it, time.Now())
	}
	q.release(len(files), kept)
	return len(moved)
}

// preferredFor returns the collector that the file's routing key selects among ids.
func preferredFor(f *file, cl fsm.Cluster, ids []fsm.CollectorID) fsm.CollectorID {
	return slices.MinFunc(ids, routing.Prefer(routing.KeyOf(cl, f.item.Name)))
}
