package delivery

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/balance"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

const (
	// stepPause lets one step handle the responses that arrive together, because a step examines all workers.
	stepPause = 20 * time.Millisecond
	// stepInterval is the longest time between the steps of a pool that has work. Some decisions depend only on time.
	stepInterval = time.Second
	// slotsInterest is how long a call of [Uploader.FreeSlots] keeps the workers of a cluster followed.
	slotsInterest = 10 * time.Second
)

// pool follows the workers of one cluster (worker.go), and takes jobs back from them (recall.go). The router asks it for
// the workers that have room (pool_room.go). Package balance makes the decisions.
//
// Every cluster has a pool, because only a response shows that a collector is a worker. Its loop starts with the first
// such response, and sleeps while the outbox has no unfinished files in the cluster.
type pool struct {
	env      *environment
	uploader *Uploader
	cluster  fsm.ClusterName

	wake       chan struct{} // capacity 1: a response has arrived, a recall has ended, or a sleeping pool has work
	hasWorkers atomic.Bool   // the loop has been started
	isAsleep   atomic.Bool   // no timer will wake the loop
	// knowsUnassigned says that the last step has seen unassigned files, or that the next step is due for that reason.
	knowsUnassigned atomic.Bool

	mu           sync.Mutex // guards the field below, and the state of all workers; acquired after queue.mu
	slotsAskedAt time.Time  // the last call of Uploader.FreeSlots
}

func newPool(u *Uploader, cluster fsm.ClusterName) *pool {
	return &pool{env: &u.environment, uploader: u, cluster: cluster, wake: make(chan struct{}, 1)}
}

// rouse is called when a worker of the cluster may have files. It starts the loop, or wakes it if it sleeps. The caller is a
// goroutine for which Close waits.
func (p *pool) rouse() {
	if isFirst := !p.hasWorkers.Swap(true); isFirst {
		p.env.spawn(p.loop)
	}
	p.wakeIfAsleep()
}

func (p *pool) wakeIfAsleep() {
	if p.isAsleep.Load() {
		p.signal()
	}
}

// noticeUnassigned is called when files stay unassigned. The pool must then follow its workers, to see when they have room.
// It wakes the pool only once, because each step wakes the unassigned queue.
func (p *pool) noticeUnassigned() {
	if !p.knowsUnassigned.Swap(true) {
		p.wakeIfAsleep()
	}
}

func (p *pool) signal() { await.Signal(p.wake) }

func (p *pool) loop() {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-p.env.ctx.Done():
			return
		case <-p.wake:
		case <-timer.C:
		}
		timer.Stop()
		p.isAsleep.Store(true) // before the step, which may miss a receipt
		if next := p.step(time.Now()); !next.IsZero() {
			p.isAsleep.Store(false)
			timer.Reset(time.Until(next))
		}
		p.uploader.wakeUnassigned(p.cluster, true) // the workers may have room
		await.Sleep(p.env.ctx, stepPause)
	}
}

// step starts the requests and recalls that are due. It returns the time of the next step, or zero if there is no work.
func (p *pool) step(now time.Time) (next time.Time) {
	p.knowsUnassigned.Store(false)
	cl := p.uploader.clusterView(p.cluster)
	p.knowsUnassigned.CompareAndSwap(false, cl.hasUnassigned)
	views, held := cl.views(now)
	mayAsk := p.env.acceptsWork() && !p.env.period.Load().closed
	isActive := mayAsk && p.hasWork(cl, views, held, now)
	stepBy := func(at time.Time) {
		if !at.IsZero() && (next.IsZero() || at.Before(next)) {
			next = at
		}
	}
	if isActive {
		stepBy(now.Add(stepInterval))
		p.recallJobs(cl, views)
	}
	for q := range held {
		if p.env.acceptsWork() && q.queryTarget().hasLeft() {
			q.worker.startRecall(cl.known, departedPlan(q.worker.view(now).Worker))
			stepBy(now.Add(stepInterval))
		}
	}
	isBusy := slices.ContainsFunc(views, func(v workerView) bool { return v.Unfinished() > 0 })
	for i, q := range cl.listed {
		if mayAsk {
			q.worker.releaseIfEmpty(views[i])
		}
		if awaitsRoom := mayAsk && views[i].awaitsRoom(); isActive || awaitsRoom {
			stepBy(now.Add(stepInterval))
			stepBy(q.worker.startFollowing(isBusy))
		} else {
			q.worker.stopFollowing()
		}
	}
	return next
}

// hasWork reports whether the sender has unfinished jobs that any worker of the cluster may take, or is looking for free slots.
func (p *pool) hasWork(cl clusterView, views []workerView, held map[*queue]int, now time.Time) bool {
	if !cl.sharesJobs || !slices.ContainsFunc(views, func(v workerView) bool { return v.kind == kindWorker }) {
		return false
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return cl.hasUnassigned || len(held) > 0 || now.Sub(p.slotsAskedAt) < slotsInterest
}

// recallJobs starts at most one recall for each worker.
func (p *pool) recallJobs(cl clusterView, views []workerView) {
	workers := reliableWorkers(views)
	p.recordProgress(cl.listed, workers)
	demand := balance.DemandOf(workers, cl.hasUnassigned, cl.failoverAfter)
	for i, q := range cl.listed {
		if views[i].held == 0 || views[i].kind != kindWorker {
			continue
		}
		if wanted := demand.RecallFrom(workers[i]); wanted.Jobs > 0 {
			q.worker.startRecall(cl.known, recallPlan{Recall: wanted, from: workers[i]})
		}
	}
}

// reliableWorkers returns the workers, without relying on doubtful states.
func reliableWorkers(views []workerView) []balance.Worker {
	workers := make([]balance.Worker, len(views))
	for i, v := range views {
		workers[i] = v.Worker
		isReliable := v.isCurrent && (v.isHealthy || v.held > 0)
		if v.State == balance.Lost { // the silence may have been the sender's own outage
			isReliable = slices.ContainsFunc(views, func(other workerView) bool {
				return !other.respondingSince.IsZero() && !other.respondingSince.After(v.lastSilence)
			})
		}
		if !isReliable {
			workers[i].State = balance.Unsure
		}
		if !v.isHealthy { // it may give jobs back, but can get none
			workers[i].Limit = 0
		}
	}
	return workers
}

// recordProgress lets each gauge see how many jobs have overtaken its worker's jobs.
func (p *pool) recordProgress(listed []*queue, workers []balance.Worker) {
	p.mu.Lock()
	defer p.mu.Unlock()
	finished, unfinished := 0, 0
	for i, q := range listed {
		finished += q.worker.gauge.TakeFinished()
		unfinished += max(workers[i].Slots, workers[i].Unfinished())
	}
	for _, q := range listed {
		q.worker.gauge.Overtake(finished, unfinished)
	}
}

// views returns a view of each listed worker. held counts the unfinished files of this outbox at each collector that has any.
func (cl clusterView) views(now time.Time) (views []workerView, held map[*queue]int) {
	held = map[*queue]int{}
	for _, q := range cl.known {
		q.retention.countPendingFiles(held)
	}
	views = make([]workerView, len(cl.listed))
	for i, q := range cl.listed {
		views[i] = q.worker.view(now)
		views[i].IsLocal = cl.isLocal[q.id]
		views[i].held = held[q]
	}
	return views, held
}

// clusterView is a copy of what the router knows about a cluster.
type clusterView struct {
	listed, known  []*queue
	isLocal        map[fsm.CollectorID]bool
	isModeOne      bool
	sharesJobs     bool // its jobs may go from one worker to another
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
		sharesJobs:     cl.Mode == fsm.ModeOne && !r.ordered,
		invitesWorkers: r.Table.InvitesWorkers(name),
		failoverAfter:  patience(failoverAfterOf(cl)),
	}
	if uq := r.unassigned[name]; uq != nil {
		view.unassigned = uq.files.Len()
		view.hasUnassigned = !uq.files.Empty()
	}
	return view
}
