package delivery

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Uploader empties one outbox. It claims ready files into their recipients' queues, and each queue
// sends its files. All methods are safe for concurrent use.
//
// Goroutines: claimLoop claims files, trialLoop retries unwritable dead letters, and outdatedJobs ends outdated jobs.
// Each queue and pool runs a loop, and each request and recall has its own goroutine.
//
// Lock order: the workMu of any queue, Uploader.mu, queue.mu, and then queueDir.mu, pool.mu, followUps.mu,
// patcher.mu or OpenFiles.mu. Only the methods of a type and of its parts take its locks, and no goroutine holds the mu of two queues.
// With any mu held, call only the outbox methods that never wait for the disk (such as Len, Depth and Retain), because
// the outbox calls admit under its own lock.
type Uploader struct {
	environment
	openLink link.Opener
	cancel   context.CancelFunc // ends ctx

	claimErr atomic.Pointer[error] // why the last claim failed; nil if it succeeded

	mu         sync.Mutex // guards the fields below
	router     router
	retirement retirement
	queues     map[string]*queue        // by name; only retirement removes them
	attached   int                      // outbox.Outbox.QueuesOpened at the last attachAll
	down       map[fsm.CollectorID]bool // collectors whose nodes gossip considers failed
}

// Open starts an uploader on an open outbox and resumes its queues. open supplies the link to each
// collector. Close does not close the outbox.
func Open(cfg Config, ob *outbox.Outbox, open link.Opener, r Routes) *Uploader {
	ctx, cancel := context.WithCancel(context.Background())
	if cfg.OpenFiles == nil {
		cfg.OpenFiles = NewOpenFiles(0)
	}
	u := &Uploader{
		environment: environment{
			cfg:     cfg,
			outbox:  ob,
			ctx:     ctx,
			started: time.Now(),
			reader:  newReader(),
			patcher: newPatcher(ob.Versions(), cfg.Logger),
			events:  &recorder{outbox: cfg.Spool, history: cfg.History, log: cfg.Logger},
		},
		openLink: open,
		cancel:   cancel,
		queues:   map[string]*queue{},
		router: router{
			unassigned: map[fsm.ClusterName]*unassignedQueue{},
			known:      map[fsm.ClusterName][]*queue{},
			hasMaxAge:  cfg.MaxAge > 0,
			ordered:    ob.Ordered(),
			outboxKey:  ob.SpoolID().String(),
			pools:      map[fsm.ClusterName]*pool{},
		},
	}
	u.outdated = outdatedJobs{env: &u.environment, uploader: u, wake: make(chan struct{}, 1)}
	u.runs = runRouter{env: &u.environment, uploader: u, pins: map[string]*pin{}}
	u.startSendWindow()
	u.SetRoutes(r)
	u.attachAll()
	u.wg.Go(u.claimLoop)
	if !ob.Ordered() {
		u.wg.Go(u.trialLoop)
		u.wg.Go(u.outdated.loop)
	}
	u.wg.Go(func() { ob.SealLoop(ctx) })
	u.wg.Go(func() { ob.AgeLoop(ctx) })
	return u
}

// Close stops claiming and waits for requests in flight until ctx ends, then cancels them.
// When every goroutine has ended, it sends the final watermarks to the collectors.
// Unfinished files stay in their queues for the next start.
func (u *Uploader) Close(ctx context.Context) error {
	u.closing.Store(true)
	for u.requests.Load() > 0 && ctx.Err() == nil {
		await.Sleep(ctx, 5*time.Millisecond)
	}
	u.mu.Lock() // another goroutine may be starting a loop while it holds u.mu
	u.cancel()
	u.mu.Unlock()
	u.wg.Wait()
	u.mu.Lock()
	queues := slices.Collect(maps.Values(u.queues))
	u.mu.Unlock()
	for _, q := range queues {
		q.followUps.store()
	}
	sendFinalWatermarks(ctx, queues)
	return nil
}

// SetRoutes replaces the rules and the table. New rules apply to files that are claimed afterwards.
// Queued files stay in their queues.
func (u *Uploader) SetRoutes(r Routes) {
	u.outbox.SetUrgent(r.Urgent)
	u.mu.Lock()
	now := time.Now()
	network := u.cfg.Network()
	u.router.Routes = r
	u.router.listed = map[fsm.ClusterName][]*queue{}
	listed := map[*queue]bool{}
	for name, cl := range r.Table.Clusters {
		for _, c := range cl.Collectors {
			q := u.queueLocked(name, c.ID)
			listed[q] = true
			u.router.listed[name] = append(u.router.listed[name], q)
			entry := tableEntry{
				listed:        true,
				draining:      c.State == fsm.StateDraining,
				node:          c.Node,
				token:         c.Token,
				endpoint:      link.EndpointOf(network, c),
				mode:          routing.ModeOf(cl.Mode),
				failoverAfter: failoverAfterOf(cl),
			}
			q.updateCollector(func(c *collector) { c.setEntry(entry, u.openLink, now) })
		}
	}
	for _, q := range u.queues {
		if !listed[q] { // the queue remains, and other collectors take the files that may be reassigned
			q.updateCollector(func(c *collector) { c.unlist(r.Table.Clusters[q.cluster], now) })
			if r.Table.InvitesWorkers(q.cluster) { // it may have been silent since the start
				q.worker.assumeWorker()
			}
		}
		q.configure(len(u.router.listed[q.cluster]), u.cfg.MaxLoaded/max(1, len(listed)), r.pauseOf(q.cluster, q.id))
	}
	u.startRetiringLocked()
	u.wakeQueuesLocked() // a queue also depends on the entries and pauses of its stand-ins
	for _, p := range u.router.pools {
		p.signal()
	}
	for _, uq := range u.router.unassigned {
		uq.setPausedLocked(!r.pauseOf(uq.cluster, "").OK())
		await.Signal(uq.wake)
	}
	u.mu.Unlock()
	u.outbox.Rescan() // unclaimed files may be waiting for a cluster
}

// SetDown replaces the set of collectors whose nodes gossip considers failed. Only true entries
// count. SetDown never blocks, and the caller may modify ids afterwards.
//
// Gossip is only a hint. Such a collector is probed at once and gets no files until it responds. It
// then counts as healthy until gossip reports its node as failed again.
func (u *Uploader) SetDown(ids map[fsm.CollectorID]bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	before := u.down
	u.down = map[fsm.CollectorID]bool{}
	for id, down := range ids {
		if down {
			u.down[id] = true
		}
	}
	now := time.Now()
	for _, q := range u.queues {
		if u.down[q.id] != before[q.id] {
			q.updateCollector(func(c *collector) { c.setGossip(u.down[q.id], now) })
		}
	}
}

// EndBackoff makes the next attempt at each failing collector due at once. Call it when the network
// or the node's credentials may work again.
func (u *Uploader) EndBackoff() {
	u.mu.Lock()
	defer u.mu.Unlock()
	now := time.Now()
	for _, q := range u.queues {
		q.endBackoff(now)
	}
}

// routes returns the argument of the last SetRoutes.
func (u *Uploader) routes() Routes {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.router.Routes
}

// alternativesTo returns the cluster of q and its other available collectors.
func (u *Uploader) alternativesTo(q *queue, now time.Time) (fsm.Cluster, []fsm.CollectorID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.router.others(q, now)
}

// queueOf is queueLocked for a caller without the mutex.
func (u *Uploader) queueOf(cluster fsm.ClusterName, id fsm.CollectorID) *queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.queueLocked(cluster, id)
}

// queueLocked returns the queue of a collector in a cluster, creating it if needed. A new queue has
// no directory until it receives a file.
func (u *Uploader) queueLocked(cluster fsm.ClusterName, id fsm.CollectorID) *queue {
	name := outbox.QueueName(string(cluster), string(id))
	q := u.queues[name]
	if q == nil {
		q = newQueue(&u.environment, u, cluster, id, u.router.pauseOf(cluster, id))
		u.queues[name] = q
		u.router.known[cluster] = append(u.router.known[cluster], q)
		if u.down[id] {
			q.updateCollector(func(c *collector) { c.setGossip(true, time.Now()) })
		}
	}
	return q
}

// poolLocked returns the pool of a cluster, creating it if needed.
func (u *Uploader) poolLocked(cluster fsm.ClusterName) *pool {
	if u.router.pools[cluster] == nil {
		u.router.pools[cluster] = newPool(u, cluster)
	}
	return u.router.pools[cluster]
}

func (u *Uploader) wakeQueuesLocked() {
	for _, q := range u.queues {
		await.Signal(q.wake)
	}
}

// enter makes Close cancel and await an operator's request. The caller must call leave.
func (u *Uploader) enter(ctx context.Context) (_ context.Context, leave func(), err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.ctx.Err() != nil {
		return nil, nil, spool.ErrClosed
	}
	u.wg.Add(1)
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(u.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
		u.wg.Done()
	}, nil
}

func (u *Uploader) allQueues() []*queue {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.queues))
}

// NamedClusters returns the clusters that the current rules name, or nil if they are not known in advance.
func (u *Uploader) NamedClusters() []fsm.ClusterName { return u.routes().Rules.Named() }

// environment is what all queues and requests of one uploader share. Each field is constant or safe for
// concurrent use, so no caller needs Uploader.mu.
type environment struct {
	cfg      Config
	outbox   *outbox.Outbox
	reader   *reader
	patcher  *patcher
	events   *recorder
	uploads  uploads
	outdated outdatedJobs
	runs     runRouter
	started  time.Time

	ctx       context.Context // canceled by Close
	wg        sync.WaitGroup
	closing   atomic.Bool                // no new work starts
	requests  atomic.Int64               // in flight
	followers atomic.Int64               // open values of type Follower
	period    atomic.Pointer[sendPeriod] // the state of the send window; never nil
}

// spawn runs f in a goroutine for which Close waits.
func (e *environment) spawn(f func()) { e.wg.Go(f) }

// acceptsWork reports whether Close has not been called.
func (e *environment) acceptsWork() bool { return e.ctx.Err() == nil && !e.closing.Load() }

// stopped reports whether err only means that the uploader has stopped.
func (e *environment) stopped(err error) bool {
	return e.ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, spool.ErrClosed))
}

// nodeName returns the name of a node of the table, or "".
func (e *environment) nodeName(node string) string {
	if e.cfg.NodeName != nil && node != "" {
		return e.cfg.NodeName(node)
	}
	return ""
}

// unusedID returns an id of the outbox that no file has.
func (e *environment) unusedID() spool.ID {
	return spool.ID{Spool: e.outbox.SpoolID(), Epoch: 1, Seq: 1}
}

// withoutFull returns the collectors of a cluster that would not reject a file because of their limit.
func (u *Uploader) withoutFull(cluster fsm.ClusterName, ids []fsm.CollectorID, now time.Time) []fsm.CollectorID {
	return slices.DeleteFunc(ids, func(id fsm.CollectorID) bool {
		_, notBefore := u.queueOf(cluster, id).worker.admission()
		return now.Before(notBefore)
	})
}
