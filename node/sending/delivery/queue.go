package delivery

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/message"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// queue sends the files for one collector in one cluster. A dead, slow or full collector delays
// only its own queue.
//
// The queue does the locking and connects its parts: the directory holds the files, the schedule
// decides what to send, the collector tracks health, failover gives files to other collectors,
// retention keeps delivered files until they are processed, and the cluster's pool follows the collector's load.
// The methods in this file are the queue's inputs. Those in loop.go start its work, and those in finish.go end it.
type queue struct {
	env       *environment
	uploader  *Uploader // finds the other queues; its methods take Uploader.mu, so mu must not be held
	cluster   fsm.ClusterName
	id        fsm.CollectorID
	name      string        // of the directory
	wake      chan struct{} // capacity 1: the loop has something to do
	retired   chan struct{} // closed when the uploader has forgotten the queue
	resumed   chan struct{} // closed when the jobs of an earlier run are retained again
	endResume func()        // closes resumed once
	trials    trials
	worker    *worker
	followUps *followUps

	// mu also guards the state of these parts. The caller holds it only for their methods that end in Locked.
	failover *failover
	standIns *standIns
	lookups  *lookups

	workMu longlock.Mutex // held by the loop while it works; other holders must wake the loop afterwards
	loadAt time.Time      // guarded by workMu: earliest time of the next load after a disk error

	mu            sync.Mutex // guards the fields below; never held across I/O
	dir           *queueDir  // nil before the first file; set once, so it is read without mu afterwards
	running       bool       // the loop has been started
	pause         spool.Condition
	resumedAt     time.Time // when the last pause ended
	loaded        int       // files in memory: in the schedule, in flight, or being moved or removed
	pendingClaims int       // files that the running claim may add
	schedule      *schedule.Schedule[*file]
	collector     collector
	retention     retention
	order         queueOrder
	totals        Totals
}

func newQueue(env *environment, u *Uploader, cluster fsm.ClusterName, id fsm.CollectorID, pause spool.Condition) *queue {
	s := schedule.New[*file](schedule.Config{
		MaxRequests: env.cfg.MaxConn,
		Rate:        env.cfg.Rate,
		Ordered:     env.outbox.Ordered(),
		Rand:        rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())),
	})
	q := &queue{
		env:       env,
		uploader:  u,
		cluster:   cluster,
		id:        id,
		name:      outbox.QueueName(string(cluster), string(id)),
		wake:      make(chan struct{}, 1),
		pause:     pause,
		schedule:  s,
		collector: collector{id: id, log: env.cfg.Logger, schedule: s, unlistedSince: time.Now()},
		retention: retention{limit: MaxRetained, ordered: env.outbox.Ordered()},
	}
	q.retired = make(chan struct{})
	q.resumed = make(chan struct{})
	q.endResume = sync.OnceFunc(func() { close(q.resumed) })
	q.trials.q = q
	q.worker = newWorker(u.poolLocked(cluster), q)
	q.followUps = &followUps{env: env, queue: q, wake: make(chan struct{}, 1)}
	q.failover = newFailover(q)
	q.standIns = newStandIns(q)
	q.retention.mu = &q.mu
	q.lookups = newLookups(q)
	return q
}

// attach gives the queue its directory and starts to empty it.
func (q *queue) attach(files *outbox.Queue) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dir == nil {
		q.dir = &queueDir{files: files, name: q.name, cluster: q.cluster, collector: q.id, events: q.env.events, stopped: q.env.stopped}
		q.startLoopLocked()
		await.Signal(q.wake)
	}
}

func (q *queue) attached() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dir != nil
}

// updateCollector applies news from the table or from gossip.
func (q *queue) updateCollector(update func(*collector)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	wasListed := q.collector.listed
	update(&q.collector)
	if q.collector.listed && !wasListed {
		q.followUps.resume()
	}
	q.wakeLocked()
}

// endBackoff makes the next attempt at the collector, and each failed query, due at once.
func (q *queue) endBackoff(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule.EndBackoff(now)
	q.retention.endBackoffLocked(now)
	q.wakeLocked()
}

// configure sets the size of the queue's cluster, the number of files that it may keep in memory, and its pause.
func (q *queue) configure(clusterSize, maxLoaded int, p spool.Condition) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.schedule.SetClusterSize(clusterSize)
	q.schedule.SetMaxLoaded(maxLoaded)
	if !q.pause.OK() && p.OK() {
		q.resumedAt = time.Now()
	}
	q.pause = p
	await.Signal(q.wake)
}

// addPendingClaim counts a file that the running claim may add to this queue.
func (q *queue) addPendingClaim() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pendingClaims++
}

func (q *queue) clearPendingClaims() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pendingClaims = 0
}

// available reports whether the collector may be chosen for a file that others could also take.
// That is the case if it is healthy or needs a file for a trial request.
func (q *queue) available(now time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.availableLocked(now, false)
}

// acceptsUrgent reports whether the collector is healthy and may be given files.
func (q *queue) acceptsUrgent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.stateLocked() == StateOK && !q.retention.fullLocked()
}

// isResponding reports whether the table lists the collector, and its last request has not failed.
func (q *queue) isResponding() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.listed && q.schedule.Health().OK()
}

// ignoresPositions reports whether the collector's last receipt has said that it does not order versions.
func (q *queue) ignoresPositions() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.collector.ignoresPositions
}

// pauseState reports whether the queue is paused, and when its last pause ended.
func (q *queue) pauseState() (isPaused bool, resumedAt time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.pause.OK(), q.resumedAt
}

// capacity returns how many more files the collector can accept and how full its queue is, from 0
// to 1. It returns 0 and 1 if the collector is unavailable, or if bulk is set and less than a
// quarter of its capacity is free. alone means that no other collector is available.
func (q *queue) capacity(now time.Time, bulk, alone bool) (n int, fullness float64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case !q.availableLocked(now, alone) || q.retention.fullLocked():
		return 0, 1
	case !q.schedule.Health().OK():
		return 1, 0
	}
	n = q.capacityLocked()
	pace := q.schedule.Pace()
	if bulk && n*4 < pace { // each move costs two syncs
		return 0, 1
	}
	return min(n, q.retention.roomLocked(q.depthLocked())), 1 - float64(n)/float64(pace)
}

// stateLocked returns the state of the queue, which follows from the table, the pause and the breaker.
func (q *queue) stateLocked() State {
	switch {
	case !q.collector.listed:
		return StateGone
	case !q.pause.OK():
		return StatePaused
	case !q.schedule.Health().OK():
		return StateBackoff
	case q.collector.draining:
		return StateDraining
	}
	return StateOK
}

func (q *queue) availableLocked(now time.Time, alone bool) bool {
	state := q.stateLocked()
	if state == StateBackoff && !q.collector.draining {
		// A file that is still on disk can serve for the trial.
		return q.schedule.NeedsTrialFile(now, alone) && q.depthLocked() <= q.loaded
	}
	return state == StateOK
}

// mayAskLocked reports whether the queue may ask collectors for the states of files, in a query or a lookup.
func (q *queue) mayAskLocked(period *sendPeriod) bool {
	return q.pause.OK() && !period.closed && !q.env.closing.Load()
}

// diskFaultLocked describes one disk operation of the queue that is failing, or returns nil if there is none.
func (q *queue) diskFaultLocked() error {
	if q.dir == nil {
		return nil
	}
	return q.dir.fault()
}

// depthLocked returns the number of files that are queued or being claimed for the collector, without retained files.
func (q *queue) depthLocked() int {
	if q.dir == nil {
		return q.pendingClaims
	}
	return q.pendingClaims + q.dir.files.Len()
}

// capacityLocked returns how many more files the collector may be given.
func (q *queue) capacityLocked() int {
	unsent := q.depthLocked()
	if q.dir != nil {
		n, _ := q.dir.pendingRemovals()
		unsent -= n
	}
	return q.schedule.Capacity(unsent)
}

// neededLocked reports whether the collector's return matters: files are queued for it, or other
// collectors are taking its share.
func (q *queue) neededLocked() bool {
	return q.collector.listed && (q.loaded > 0 || !routing.IsAll(q.collector.mode))
}

// wakeLocked wakes the loop, and first starts it if the collector needs probing.
func (q *queue) wakeLocked() {
	if q.schedule.Health().State == schedule.Unreachable && q.neededLocked() {
		q.startLoopLocked()
	}
	await.Signal(q.wake)
}

// startLoopLocked starts the loop, which is not needed until there is a file to send or a collector
// to probe.
func (q *queue) startLoopLocked() {
	if !q.running && q.env.ctx.Err() == nil {
		q.running = true
		q.env.spawn(q.loop)
	}
}

// release ends a disk operation on n files, and wakes the loop. The files in kept are still in the
// queue and return to the schedule after a delay.
func (q *queue) release(n int, kept []*file) {
	if n == 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.loaded -= n - len(kept)
	if len(kept) > 0 {
		retryAt := q.dir.retryAt()
		for _, f := range kept {
			q.schedule.Delay(f, retryAt)
		}
	}
	await.Signal(q.wake)
}

// unload returns the files in memory to the directory, and waits for requests in flight. The caller
// must hold workMu.
func (q *queue) unload(ctx context.Context) error {
	for !q.tryUnload() {
		if !await.Sleep(ctx, 5*time.Millisecond) {
			return fmt.Errorf("the queue still has files in flight: %w", ctx.Err())
		}
	}
	return nil
}

// tryUnload returns the waiting files to the directory, and reports whether no file is left in memory.
// The caller must hold workMu.
func (q *queue) tryUnload() bool {
	q.mu.Lock()
	files := q.schedule.Remove(func(*file, bool) bool { return true })
	for _, f := range files {
		f.item.Note = f
	}
	q.loaded -= len(files)
	unloaded := q.loaded == 0
	q.mu.Unlock()
	if len(files) > 0 { // Return wakes the loop
		q.dir.files.Return(itemsOf(files)...)
	}
	q.retryRemovals()
	return unloaded
}

func (q *queue) queryTarget() queryTarget {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := &q.collector
	// A worker that drains gives its files back and deletes them, so they cannot wait for it.
	waitsForEver := c.failoverAfter == fsm.FailoverNever && !c.draining
	return queryTarget{
		link:       c.link,
		endpoint:   c.endpoint,
		node:       c.node,
		listed:     c.listed,
		paused:     !q.pause.OK(),
		returns:    c.returns,
		isWorker:   q.worker.isWorker(),
		failsOver:  c.mode == fsm.ModeOne && !waitsForEver && !q.env.outbox.Ordered(),
		isFollowed: q.worker.isFollowed(),
		isDraining: c.draining,
	}
}

func (q *queue) workerFacts() workerFacts {
	q.mu.Lock()
	defer q.mu.Unlock()
	c := &q.collector
	return workerFacts{
		link:          c.link,
		isNear:        c.link != nil && c.link.Path().Near,
		isPaused:      !q.pause.OK(),
		isDraining:    c.draining,
		isHealthy:     q.stateLocked() == StateOK,
		unsent:        q.depthLocked(),
		failoverAfter: patience(c.failoverAfter),
	}
}

// failureWith describes the failure of the queue's collector. It returns nil unless the collector fails with code.
func (q *queue) failureWith(code string) message.Text {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.collector.failing() || q.collector.failureCode() != code {
		return nil
	}
	return diagnosis{q: q}.failure()
}

// lateLocked returns how long the queue's oldest file has waited while it was allowed to go.
func (q *queue) lateLocked(oldest time.Time) (late time.Duration) {
	if !q.pause.OK() {
		return 0
	}
	late = q.env.lateSince(oldest, q.resumedAt)
	for f := range q.schedule.Waiting() { // urgent files come first, and need no window
		if !f.Urgent() {
			break
		}
		late = max(late, time.Since(later(f.item.Since, q.resumedAt)))
	}
	return late
}
