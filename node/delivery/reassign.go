package delivery

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// mayMoveAt returns when a file may go to another collector: at once if its collector certainly has
// not published it, otherwise after failover_after. ever is false if it never may.
func (q *queue) mayMoveAt(d *delivery) (at time.Time, ever bool) {
	if !d.inDoubt() {
		return at, !d.item.Fixed
	}
	if at = d.unknown.Add(q.failover); at.Before(d.standIn.retryAt) {
		at = d.standIn.retryAt
	}
	return at, !d.item.Fixed && q.failover != fsm.FailoverNever
}

// mayReassignLocked reports whether the queue has files and should offer them to other collectors.
func (q *queue) mayReassignLocked() bool {
	return q.unhealthyLocked() && !q.paused.holds() && q.total > 0 && !q.u.closing.Load()
}

// reassign moves files that are not in doubt away from a collector that fails or has left the
// table. In mode key a file goes to the next collector for its routing key, otherwise to the pool.
// It reports whether more files may be on disk. Files in doubt are handled by failOver.
func (q *queue) reassign() bool {
	now := time.Now()
	q.mu.Lock()
	needed := q.mayReassignLocked()
	q.mu.Unlock()
	if !needed {
		return false
	}
	cl, working := q.u.substitutes(q, now)
	if len(working) == 0 {
		return false
	}
	q.mu.Lock()
	ds := q.cull(func(d *delivery, paused bool) bool {
		// A file that failed at several collectors waits for its backoff, or it would circle forever.
		return !d.item.Fixed && !d.inDoubt() && (!paused || d.blamed < 2)
	})
	q.mu.Unlock()
	to := map[string][]*delivery{}
	for _, d := range ds {
		name := outbox.QueueName(string(q.cluster), "")
		if cl.Mode == fsm.ModeKey {
			name = preferredQueue(cl, working, d)
		}
		to[name] = append(to[name], d)
	}
	moved := 0
	for name, part := range to {
		moved += q.moveTo(name, part, false)
	}
	return moved > 0
}

// firstMovableLocked returns the earliest time at which a file may go to another collector. It
// returns zero if no file may, or if the collector is healthy or paused.
func (q *queue) firstMovableLocked() (first time.Time) {
	if !q.unhealthyLocked() || q.paused.holds() {
		return first
	}
	now := time.Now()
	q.each(func(d *delivery) {
		at, ever := q.mayMoveAt(d)
		if !at.After(now) {
			at = now.Add(time.Second) // already due, but no collector could take it
		}
		if ever && (first.IsZero() || at.Before(first)) {
			first = at
		}
	})
	return first
}

// substitutes returns q's cluster and the other available collectors in it.
func (u *Uploader) substitutes(q *queue, now time.Time) (cl fsm.Cluster, working []fsm.CollectorID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, other := range u.members[q.cluster] {
		if other != q && other.works(now) {
			working = append(working, other.id)
		}
	}
	return u.routes.Table.Clusters[q.cluster], working
}

// preferredQueue returns the name of the queue that the file's routing key selects among ids.
func preferredQueue(cl fsm.Cluster, ids []fsm.CollectorID, d *delivery) string {
	return outbox.QueueName(string(cl.Name), string(slices.MinFunc(ids, routing.Prefer(routing.KeyOf(cl, d.item.Name)))))
}

// passOn moves temporarily rejected files to other collectors at once. A file that all collectors
// have rejected waits here for a backoff and then starts a new round.
func (q *queue) passOn(ds []*delivery) {
	if len(ds) == 0 {
		return
	}
	now := time.Now()
	cl, working := q.u.substitutes(q, now)
	to := map[string][]*delivery{}
	for _, d := range ds {
		name := ""
		others := slices.DeleteFunc(slices.Clone(working), func(id fsm.CollectorID) bool { return slices.Contains(d.tried, id) })
		if len(others) > 0 {
			name = preferredQueue(cl, others, d)
		}
		to[name] = append(to[name], d)
	}
	for name, part := range to {
		if name != "" {
			q.moveTo(name, part, true)
			continue
		}
		q.mu.Lock()
		for _, d := range part {
			d.tried = nil
			q.pause(d, now.Add(Backoff(d.attempts)))
		}
		signal(q.wake)
		q.mu.Unlock()
	}
}

// moveTo moves files to another queue and returns how many it moved. The caller must have removed
// them from the queue's lists. Files that cannot be moved stay. refused means that this collector
// rejected them individually, so the next queue must not pass them back.
func (q *queue) moveTo(name string, ds []*delivery, refused bool) int {
	items := make([]outbox.Item, len(ds))
	for i, d := range ds {
		h := d.passedOn() // the file's attempt history moves with it
		if refused {
			h.tried = append(slices.Clone(d.tried), q.id)
		}
		d.item.Note = h
		items[i] = d.item
	}
	left := items
	var moved []outbox.Item
	files, err := q.u.outbox.Queue(name)
	if err == nil {
		moved, left, err = q.files.Move(q.u.ctx, items, files)
		q.u.noteMoved(q.name(), name, moved, q.lastFailure())
		files.Return(moved...)
		q.u.attach(files) // moves that are not durable yet appear later
	}
	q.noteFault("files can't be given to another collector", err)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.dropLocked(len(ds) - len(left))
	now := time.Now()
	for _, it := range left {
		q.pause(newDelivery(it, now), now.Add(loadPause))
	}
	return len(moved)
}
