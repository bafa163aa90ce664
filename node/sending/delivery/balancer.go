package delivery

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// stepPause lets one step handle the polls that end together, because a step compares all pairs of workers.
const stepPause = 20 * time.Millisecond

// balancer polls the workers of one cluster, and starts the moves that package balance proposes. It exists from the
// first response of a worker, and sleeps while the outbox has no unfinished files in the cluster.
type balancer struct {
	env      *environment
	uploader *Uploader
	cluster  fsm.ClusterName
	wake     chan struct{} // capacity 1: a poll or a move has ended, or a sleeping balancer has work
	isAsleep atomic.Bool   // no timer will wake the loop

	logged map[*queue]balance.State // the last state for which the log has a donor's moves; only the loop uses it
}

// clusterView is a copy of what the router knows about a cluster.
type clusterView struct {
	listed, known []*queue
	isLocal       map[fsm.CollectorID]bool
	isModeOne     bool
	hasPooled     bool // files wait in the pool
	failoverAfter time.Duration
}

func (u *Uploader) clusterView(name fsm.ClusterName) clusterView {
	u.mu.Lock()
	defer u.mu.Unlock()
	r := &u.router
	cl, p := r.Table.Clusters[name], r.pools[name]
	return clusterView{
		listed: r.listed[name], known: r.known[name], isLocal: r.RetainingHere, isModeOne: cl.Mode == fsm.ModeOne,
		hasPooled: p != nil && !p.files.Empty(), failoverAfter: patience(failoverAfterOf(cl)),
	}
}

// wakeBalancer wakes the balancer of a cluster that has a worker, and first starts it if needed.
func (u *Uploader) wakeBalancer(cluster fsm.ClusterName) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch b := u.router.balancers[cluster]; {
	case b == nil && !u.router.ordered && u.ctx.Err() == nil:
		b = &balancer{env: &u.environment, uploader: u, cluster: cluster, wake: make(chan struct{}, 1), logged: map[*queue]balance.State{}}
		u.router.balancers[cluster] = b
		u.wg.Go(b.loop)
	case b != nil && b.isAsleep.Load():
		b.signal()
	}
}

func (b *balancer) signal() { await.Signal(b.wake) }

func (b *balancer) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-b.env.ctx.Done():
			return
		case <-b.wake:
		case <-timer.C:
		}
		timer.Stop()
		b.isAsleep.Store(true) // before the step, which may miss a receipt
		if next := b.step(time.Now()); !next.IsZero() {
			b.isAsleep.Store(false)
			timer.Reset(time.Until(next))
		}
		b.uploader.wakePool(b.cluster, true) // the shares have changed
		await.Sleep(b.env.ctx, stepPause)
	}
}

// step starts the polls and moves that are due. It returns the time of the next step, or zero if there is no work.
func (b *balancer) step(now time.Time) (next time.Time) {
	cl := b.uploader.clusterView(b.cluster)
	views := make([]workerView, len(cl.listed))
	for i, q := range cl.listed {
		views[i] = q.worker.view(now)
		views[i].IsLocal = cl.isLocal[q.id]
	}
	mayAsk := b.env.acceptsWork() && !b.env.period.Load().closed
	isActive := mayAsk && cl.needsBalancing(views, now)
	isBusy := slices.ContainsFunc(views, func(v workerView) bool { return v.Unfinished() > 0 })
	if isActive {
		next = now.Add(shareWait)
		b.startMoves(cl, views)
	}
	for i, q := range cl.listed {
		if !isActive {
			q.worker.expireLoad()
		}
		needsPoll := isActive || (mayAsk && views[i].hasFollowUps)
		if !needsPoll {
			continue
		}
		next = cmp.Or(next, now.Add(shareWait))
		if at := q.worker.startPoll(isBusy, b.signal); !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// needsBalancing reports whether the sender has a choice of workers, and files for which it matters. An outbox with
// max_age retains no files, but needs the loads while it sends.
func (cl clusterView) needsBalancing(views []workerView, now time.Time) bool {
	hasWorker := slices.ContainsFunc(views, func(v workerView) bool { return v.kind == kindWorker })
	if !cl.isModeOne || !hasWorker || len(views) < 2 {
		return false
	}
	isSending := slices.ContainsFunc(views, func(v workerView) bool { return now.Sub(v.lastReceipt) < shareWait })
	return isSending || cl.hasPooled || slices.ContainsFunc(cl.known, (*queue).hasPendingFiles)
}

// startMoves starts at most one move for each taker.
func (b *balancer) startMoves(cl clusterView, views []workerView) {
	workers := workersForMoves(views)
	isExhausted := make([]bool, len(workers)) // the donor has no file that this sender can move
	for i, taker := range cl.listed {
		if workers[i].State == balance.Working {
			delete(b.logged, taker)
		}
		if !views[i].mayTake {
			continue
		}
		for _, offer := range balance.Offers(workers, i, cl.failoverAfter) {
			if isExhausted[offer.Donor] {
				continue
			}
			donor := &workers[offer.Donor]
			m := reserveMove(cl.known, cl.listed[offer.Donor], donor.State, offer.Files)
			if m == nil {
				isExhausted[offer.Donor] = true
				continue
			}
			donor.Unread = max(0, donor.Unread-len(m.files))
			workers[i].Unsent += len(m.files)
			b.logOnce(m)
			m.start(taker.worker, cl.failoverAfter, b.signal)
			break
		}
	}
}

// workersForMoves returns the workers, without relying on doubtful states.
func workersForMoves(views []workerView) []balance.Worker {
	workers := make([]balance.Worker, len(views))
	for i, v := range views {
		workers[i] = v.Worker
		isReliable := v.isCurrent && !v.hasFollowUps
		if v.State == balance.Lost { // the silence may have been the sender's own outage
			isReliable = v.kind == kindWorker && slices.ContainsFunc(views, func(other workerView) bool {
				return !other.respondingSince.IsZero() && !other.respondingSince.After(v.lastSilence)
			})
		}
		if !isReliable {
			workers[i].State = balance.Unsure
		}
	}
	return workers
}

// logOnce logs the first move from a worker that does not work.
func (b *balancer) logOnce(m *move) {
	donor := m.holder.to
	if m.donorState <= balance.OnTrial || b.logged[donor] == m.donorState {
		return
	}
	b.logged[donor] = m.donorState
	b.env.cfg.Logger.Info("giving the files of a worker to the other workers", "cluster", b.cluster, "worker", m.donorName, "cause", m.reason())
}

// hasPendingFiles reports whether the queue retains files that a consumer may still finish.
func (q *queue) hasPendingFiles() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.retention.holders, func(h *holder) bool { return len(h.files) > h.failed })
}

// dealsWithWorker reports whether the queue's collector or one of its holders is a worker.
func (q *queue) dealsWithWorker() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.worker.isWorker() || slices.ContainsFunc(q.retention.holders, func(h *holder) bool { return h.target.isWorker })
}
