package delivery

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Wait says why a file is still in its queue. Status, Reason and Remedy are as in [httpapi.Queue].
type Wait struct {
	Status, Reason, Remedy string
	Next                   time.Time // time of the next attempt; zero if none is scheduled
	Attempts               int       // since the node started
	Since                  time.Time // time of the claim; zero if the file is not loaded into memory
}

// WaitOf returns why the file id is waiting in the named queue.
func (u *Uploader) WaitOf(name string, id spool.ID) Wait {
	cluster, _, _ := outbox.CutQueueName(name)
	u.mu.Lock()
	defer u.mu.Unlock()
	if q := u.queues[name]; q != nil {
		return q.waitOf(id)
	}
	if p := u.pools[fsm.ClusterName(cluster)]; p != nil {
		v := p.viewLocked()
		return Wait{Status: v.status, Reason: v.reason, Remedy: v.remedy}
	}
	return Wait{Status: httpapi.StatusOK}
}

func (q *queue) waitOf(id spool.ID) Wait {
	q.mu.Lock()
	defer q.mu.Unlock()
	v := q.viewLocked()
	w := Wait{Status: v.status, Reason: v.reason, Remedy: v.remedy}
	q.each(func(d *delivery) {
		if d.item.ID == id {
			w.Attempts, w.Since = d.attempts, d.item.Since
		}
	})
	if q.listed && q.breaker.open() {
		w.Next = q.breaker.until
		return w
	}
	if q.listed && len(q.faults) == 0 { // the backoff of other files does not affect this one
		w.Status, w.Reason, w.Remedy = httpapi.StatusOK, "", ""
	}
	for _, d := range q.pauses {
		if d.item.ID == id {
			w.Status, w.Reason, w.Next = httpapi.StatusWaiting, d.why, d.until
		}
	}
	return w
}
