package delivery

import (
	"cmp"
	"math"
	"math/rand/v2"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// This file says why a recall begins, and starts it.

// recallPlan says which jobs a recall takes, and why.
type recallPlan struct {
	balance.Recall
	from    balance.Worker // when the recall was planned
	hasLeft bool           // the worker has left the table, so even a damaged copy is all that remains

	// The recall for a retry names its job, and the worker that has a free slot.
	only *retainedFile
	to   fsm.CollectorID
}

func departedPlan(from balance.Worker) recallPlan {
	from.State = balance.Lost
	return recallPlan{Recall: balance.Recall{Jobs: math.MaxInt, Reach: balance.All}, from: from, hasLeft: true}
}

// fault returns why the worker does not work, or "".
func (p recallPlan) fault() string {
	switch state := p.from.State; {
	case p.hasLeft:
		return "the worker has left the table"
	case state == balance.Lost:
		return "the worker does not respond"
	case p.from.IsDraining:
		return "the worker is draining"
	case state == balance.Stopped, state == balance.Abandoned:
		return "the worker's `each` is not running"
	case p.Reach == balance.Retries && p.only == nil:
		return "the worker's `each` is failing"
	}
	return ""
}

// reason explains the recall to an operator.
func (p recallPlan) reason() string {
	if p.only != nil {
		return "an attempt has failed, and another worker has a free slot"
	}
	return cmp.Or(p.fault(), "another worker could begin it sooner")
}

func (p recallPlan) mayTake(f *retainedFile) bool {
	if f.Fixed() || f.job().HasEnded() || (p.IsStalled && f.job().HasStalled) {
		return false
	}
	if p.only != nil {
		return f == p.only
	}
	return !p.MayRecur || f.job().MayTravel()
}

// recalls spaces out the recalls from one worker. The pool's mutex guards it.
type recalls struct {
	isRunning bool
	nextAt    time.Time
	backoff   retry.Backoff // grows while recalls find nothing, as when the waiting jobs belong to other senders
	lastFault string        // recallPlan.fault of the last recall
	logged    string        // the last fault that the log has
}

// startRecall starts a recall of the worker's jobs in some queues, unless another is running or has just found nothing.
func (w *worker) startRecall(queues []*queue, plan recallPlan) {
	w.mu.Lock()
	defer w.mu.Unlock()
	rs := &w.recalls
	if rs.isRunning || (time.Now().Before(rs.nextAt) && plan.fault() == rs.lastFault) {
		return
	}
	rs.isRunning = true
	rs.lastFault = plan.fault()
	w.spawnRecall(queues, plan, func(taken int) { w.endRecall(plan, taken) })
}

// spawnRecall runs a recall, for which Close waits as for a request.
func (w *worker) spawnRecall(queues []*queue, plan recallPlan, done func(taken int)) {
	w.env.requests.Add(1)
	w.env.spawn(func() {
		defer w.env.requests.Add(-1)
		r := &recall{recallPlan: plan, env: w.env, worker: w, at: newJobsAt(w.queue), load: w.load()}
		done(r.run(queues))
	})
}

func (w *worker) endRecall(plan recallPlan, taken int) {
	name := newJobsAt(w.queue).name()
	w.mu.Lock()
	defer w.mu.Unlock()
	defer w.pool.signal()
	rs := &w.recalls
	rs.isRunning = false
	if taken > 0 || plan.from.IsDraining || plan.hasLeft {
		rs.backoff.Reset()
	}
	if taken == 0 {
		rs.nextAt = time.Now().Add(rs.backoff.Next(retry.Await))
		return
	}
	if plan.IsStalled {
		w.gauge.Freeze()
	}
	if fault := plan.fault(); fault != "" && fault != rs.logged {
		w.env.cfg.Logger.Info("giving the files of a worker to the other workers", "cluster", w.pool.cluster, "worker", name, "cause", fault)
	}
	rs.logged = plan.fault()
}

// recallForRetry gives a job of a queue that awaits its retry to a worker with a free slot, unless the job has failed there too.
func (w *worker) recallForRetry(q *queue, f *retainedFile, j job.Job) {
	cl := q.uploader.clusterView(q.cluster)
	if !cl.sharesJobs {
		return
	}
	now := time.Now()
	for _, i := range rand.Perm(len(cl.listed)) {
		taker := cl.listed[i]
		v := taker.worker.view(now)
		isFree := v.isCurrent && v.isHealthy && v.State == balance.Working && v.FreeSlots() > 0
		if taker == w.queue || !isFree || j.HasFailedAt(string(taker.id)) {
			continue
		}
		plan := recallPlan{Recall: balance.Recall{Jobs: 1, Reach: balance.Retries}, from: w.view(now).Worker, only: f, to: taker.id}
		w.spawnRecall([]*queue{q}, plan, func(int) {})
		return
	}
}
