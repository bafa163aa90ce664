package delivery

import (
	"maps"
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

	slotsAskedAt atomic.Pointer[time.Time] // the last call of Uploader.FreeSlots, or nil

	logged map[*worker]string // the last cause for which the log has a donor's moves; only the loop uses it
}

// clusterView is a copy of what the router knows about a cluster.
type clusterView struct {
	listed, known  []*queue
	isLocal        map[fsm.CollectorID]bool
	isModeOne      bool
	invitesWorkers bool
	unassigned     int  // the number of unassigned files
	hasUnassigned  bool // also if they are not counted yet
	failoverAfter  time.Duration
}

func (u *Uploader) clusterView(name fsm.ClusterName) clusterView {
	u.mu.Lock()
	defer u.mu.Unlock()
	r := &u.router
	cl := r.Table.Clusters[name]
	view := clusterView{
		listed:         r.listed[name],
		known:          r.known[name],
		isLocal:        r.RetainingHere,
		isModeOne:      cl.Mode == fsm.ModeOne,
		invitesWorkers: r.Table.InvitesWorkers(name),
		failoverAfter:  patience(failoverAfterOf(cl)),
	}
	if uq := r.unassigned[name]; uq != nil {
		view.unassigned = uq.files.Len()
		view.hasUnassigned = !uq.files.Empty()
	}
	return view
}

// views returns a view of each listed worker. hasPending says that a consumer may still finish a file of this outbox.
func (cl clusterView) views(now time.Time) (views []workerView, hasPending bool) {
	held := map[*queue]int{}
	for _, q := range cl.known {
		q.retention.countPendingFiles(held)
	}
	views = make([]workerView, len(cl.listed))
	for i, q := range cl.listed {
		views[i] = q.worker.view(now)
		views[i].IsLocal = cl.isLocal[q.id]
		views[i].held = held[q]
	}
	return views, len(held) > 0
}

// wakeBalancer wakes the balancer of a cluster that has a worker, and first starts it if needed.
func (u *Uploader) wakeBalancer(cluster fsm.ClusterName) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch b := u.router.balancers[cluster]; {
	case b == nil && !u.router.ordered && u.ctx.Err() == nil:
		b = &balancer{env: &u.environment, uploader: u, cluster: cluster, wake: make(chan struct{}, 1), logged: map[*worker]string{}}
		u.router.balancers[cluster] = b
		u.wg.Go(b.loop)
	case b != nil && b.isAsleep.Load():
		b.signal()
	}
}

// wakeBalancerIfAny wakes the balancer of a cluster, also if its timer runs.
func (u *Uploader) wakeBalancerIfAny(cluster fsm.ClusterName) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if b := u.router.balancers[cluster]; b != nil {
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
		b.uploader.wakeUnassigned(b.cluster, true) // the shares have changed
		await.Sleep(b.env.ctx, stepPause)
	}
}

// step starts the polls and moves that are due. It returns the time of the next step, or zero if there is no work.
func (b *balancer) step(now time.Time) (next time.Time) {
	cl := b.uploader.clusterView(b.cluster)
	maps.DeleteFunc(b.logged, func(w *worker, _ string) bool { return !slices.Contains(cl.listed, w.queue) })
	views, hasPending := cl.views(now)
	mayAsk := b.env.acceptsWork() && !b.env.period.Load().closed
	isActive := mayAsk && b.needsLoads(cl, views, hasPending, now)
	isBusy := slices.ContainsFunc(views, func(v workerView) bool { return v.Unfinished() > 0 })
	if isActive {
		next = now.Add(shareWait)
		b.startMoves(cl, views)
	}
	for i, q := range cl.listed {
		if mayAsk {
			q.worker.releaseIfEmpty(views[i])
		}
		if !isActive {
			q.worker.expireLoad()
			continue
		}
		q.worker.emptyLeaving(views[i], cl.known)
		q.worker.startWatch(b.signal)
		if at := q.worker.startPoll(isBusy, b.signal); !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// needsLoads reports whether the sender has files and a choice of workers or a limited worker, or files that wait for a
// free slot. An outbox with max_age retains no files, but needs the loads while it sends.
func (b *balancer) needsLoads(cl clusterView, views []workerView, hasPending bool, now time.Time) bool {
	hasWorker := slices.ContainsFunc(views, func(v workerView) bool { return v.kind == kindWorker })
	if !cl.isModeOne || !hasWorker {
		return false
	}
	if at := b.slotsAskedAt.Load(); at != nil && now.Sub(*at) < slotsInterest {
		return true
	}
	isSending := slices.ContainsFunc(views, func(v workerView) bool { return now.Sub(v.lastReceipt) < shareWait })
	hasFiles := isSending || cl.hasUnassigned || hasPending
	hasLimit := slices.ContainsFunc(views, func(v workerView) bool { return v.IsLimited() || v.isRejecting })
	return hasFiles && (len(views) > 1 || hasLimit)
}

// startMoves starts at most one move for each taker.
func (b *balancer) startMoves(cl clusterView, views []workerView) {
	workers := workersForMoves(views)
	advanceTurns(cl.listed, workers)
	for _, i := range balance.Takers(workers) {
		taker := cl.listed[i].worker
		if workers[i].State == balance.Working {
			delete(b.logged, taker)
		}
		if !views[i].mayTake {
			continue
		}
		for _, offer := range balance.Offers(workers, i, cl.failoverAfter) {
			if views[offer.Donor].held == 0 || views[offer.Donor].givesBack(offer.Reach) {
				continue
			}
			donor := workers[offer.Donor]
			keepsUp := donor.State == balance.Working && !donor.GivesUp()
			if cl.hasUnassigned && keepsUp && donor.IsLimited() { // unassigned files would only refill the donor
				continue
			}
			plan := movePlan{
				donor: cl.listed[offer.Donor].worker,
				taker: taker,
				from:  donor,
				to:    workers[i],
				reach: offer.Reach,
			}
			m := reserveMove(cl.known, plan, offer.Files)
			if m == nil {
				continue
			}
			workers[offer.Donor].Unread = max(0, plan.from.Unread-len(m.files))
			workers[i].Unsent += len(m.files)
			b.logOnce(m)
			m.start(cl.failoverAfter, b.signal)
			break
		}
	}
	for i, q := range cl.listed {
		q.worker.setWasFull(views[i].IsLimited() && views[i].Limit <= views[i].Unread+views[i].Running)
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
		if v.State == balance.Lost || v.State == balance.Abandoned { // its load still has the files that have moved
			workers[i].Unread = v.held
			workers[i].Running = 0
		}
		if !isReliable {
			workers[i].State = balance.Unsure
		}
	}
	return workers
}

// advanceTurns sets the delay of each worker.
func advanceTurns(listed []*queue, workers []balance.Worker) {
	var pool balance.Progress
	progress := make([]balance.Progress, len(workers))
	for i, q := range listed {
		progress[i] = balance.Progress{Finished: q.worker.takeFinished(), Unfinished: workers[i].Unfinished()}
		pool.Finished += progress[i].Finished
		pool.Unfinished += progress[i].Unfinished
	}
	for i, q := range listed {
		workers[i].Delay = q.worker.advanceTurn(workers[i].State, progress[i], pool)
	}
}

// logOnce logs the first move from a worker that does not work.
func (b *balancer) logOnce(m *move) {
	cause := m.fault()
	if cause == "" || b.logged[m.donor] == cause {
		return
	}
	b.logged[m.donor] = cause
	b.env.cfg.Logger.Info("giving the files of a worker to the other workers", "cluster", b.cluster, "worker", m.donorName, "cause", cause)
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

// slotsInterest is how long a call of [Uploader.FreeSlots] keeps the polls of a cluster's workers going.
const slotsInterest = 10 * time.Second

// FreeSlots returns the number of further files that the workers of a cluster would begin at once. Files of this outbox
// that are on their way, or that wait at another worker, count against it. It is 0 if the cluster is no pool of workers.
//
// The first result after a pause may be 0, because the call only starts the polls. It never waits for the disk.
func (u *Uploader) FreeSlots(cluster fsm.ClusterName) int {
	u.mu.Lock()
	b := u.router.balancers[cluster]
	u.mu.Unlock()
	if b == nil {
		return 0
	}
	now := time.Now()
	b.slotsAskedAt.Store(&now)
	u.wakeBalancer(cluster)
	cl := u.clusterView(cluster)
	views, _ := cl.views(now)
	free := -cl.unassigned
	for _, v := range views {
		switch {
		case v.kind == kindOther, !cl.isModeOne:
			return 0
		case v.isCurrent && v.isHealthy:
			free += v.FreeSlots()
		}
		if mayMove := v.State != balance.Unsure; mayMove {
			free -= min(v.held+v.Unsent, v.Waiting())
		}
	}
	return max(0, free)
}

// NonWorkers returns the active collectors that lack the option worker, although another active collector of their
// cluster has it. Such a collector ends the balancing of its cluster. The result follows the collectors' last responses.
func (u *Uploader) NonWorkers() (all []fsm.Collector) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for name := range u.router.balancers {
		if cluster := u.router.Table.Clusters[name]; cluster.Mode == fsm.ModeOne {
			all = append(all, nonWorkersOf(cluster, u.router.listed[name])...)
		}
	}
	return all
}

// nonWorkersOf is [Uploader.NonWorkers] for one cluster and its queues.
func nonWorkersOf(cluster fsm.Cluster, queues []*queue) []fsm.Collector {
	byKind := map[collectorKind][]fsm.Collector{}
	for _, q := range queues {
		if c, _ := cluster.Collector(q.id); c.State == fsm.StateActive {
			kind := q.worker.view(time.Now()).kind
			byKind[kind] = append(byKind[kind], c)
		}
	}
	if len(byKind[kindWorker]) == 0 {
		return nil
	}
	return byKind[kindOther]
}
