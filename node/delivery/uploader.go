package delivery

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"regexp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// Sender sends files to collectors. *transfer.Sender is the production implementation.
type Sender interface {
	Put(ctx context.Context, to transfer.Peer, o transfer.Offer) (transfer.Receipt, error)
	PutBatch(ctx context.Context, to transfer.Peer, os []transfer.Offer) ([]transfer.Result, error)
	// Reach probes a collector without sending a file. If stranger is set, the peer may be a Node.js
	// collector, and Reach only opens a connection.
	Reach(ctx context.Context, to transfer.Peer, stranger bool) error
}

// Rules selects the clusters for a file.
type Rules interface {
	// Clusters returns the clusters for a file. If there are none, reason says why.
	Clusters(name string, size int64) (clusters []fsm.ClusterName, reason string)
	// Named lists the clusters that the rules can select. It returns none if they are not known in
	// advance.
	Named() []fsm.ClusterName
}

// Routes holds everything that determines where a file goes. It is replaced as a whole.
type Routes struct {
	Rules  Rules
	Filter *regexp.Regexp // nil lets every name pass
	Final  *regexp.Regexp // names that are final although they look temporary; may be nil
	Table  fsm.Table
	// Paused returns the pause of a collector's queue, or of the cluster's pool if collector is
	// empty. The zero Pause means not paused. A nil function pauses nothing.
	Paused func(cluster fsm.ClusterName, collector fsm.CollectorID) Pause
}

// Pause describes why an operator has suspended sending from a queue. A paused queue still receives
// files.
type Pause struct {
	Reason, Remedy string // human-readable text
	Since          time.Time
}

func (p Pause) holds() bool { return p.Reason != "" }

func (r Routes) pausedAt(cluster fsm.ClusterName, collector fsm.CollectorID) Pause {
	if r.Paused == nil {
		return Pause{}
	}
	return r.Paused(cluster, collector)
}

// Config configures an Uploader.
type Config struct {
	MaxConn int           // maximum concurrent requests per collector
	Window  int           // files in memory, shared by the collectors
	MaxAge  time.Duration // older files become dead letters; 0 means no limit
	Network func() string // returns the id of the table's network, or ""
	// NodeName returns the name of the node that the table calls node, or "" if it is unknown. It must
	// not block or call the Uploader. If it is nil, messages name only the collector.
	NodeName func(node string) string
	Spool    string       // name of the outbox
	History  *history.Log // records file events; may be nil
	Logger   *slog.Logger
	// OpenFiles is shared by the uploaders of a process; nil for no limit.
	OpenFiles *OpenFiles
}

// Uploader empties one outbox. It claims ready files into their recipients' queues, and each queue
// sends its files.
//
// Goroutines: pickLoop claims files, each queue and each pool runs a loop, and each request has its
// own goroutine.
//
// Lock order: Uploader.mu before queue.mu. With either held, call only the outbox methods that never
// wait for the disk (Len, Empty and Depth), because the outbox calls admit under its own lock.
type Uploader struct {
	cfg    Config
	outbox *outbox.Outbox
	send   Sender

	cancel  context.CancelFunc
	ctx     context.Context // canceled by Close
	wg      sync.WaitGroup
	buffers buffers // for small files in flight
	closing atomic.Bool
	numbers
	afresh  atomic.Bool  // claims in format version 1 must be routed again
	trouble atomic.Value // string: why the last claim from the outbox failed

	mu     sync.Mutex
	routes Routes
	queues map[string]*queue // by name: the cluster and the collector
	// members are the queues of each cluster's collectors, in the order of the table.
	members  map[fsm.ClusterName][]*queue
	pools    map[fsm.ClusterName]*pool
	attached int                      // number of outbox queues that have been attached
	down     map[fsm.CollectorID]bool // collectors whose nodes gossip has lost
}

// Open starts an uploader on an open outbox and resumes its queues. Close does not close the outbox.
func Open(cfg Config, ob *outbox.Outbox, send Sender, r Routes) *Uploader {
	ctx, cancel := context.WithCancel(context.Background())
	if cfg.OpenFiles == nil {
		cfg.OpenFiles = NewOpenFiles(0)
	}
	u := &Uploader{
		cfg: cfg, outbox: ob, send: send, ctx: ctx, cancel: cancel,
		queues: map[string]*queue{}, pools: map[fsm.ClusterName]*pool{},
	}
	u.SetRoutes(r)
	u.attachAll()
	u.wg.Go(u.pickLoop)
	u.wg.Go(func() { ob.SealLoop(ctx) })
	return u
}

// Close stops claiming and waits for requests in flight until ctx ends, then cancels them.
// When every goroutine has ended, it sends the final watermarks to the collectors.
// Unfinished files stay in their queues for the next start.
func (u *Uploader) Close(ctx context.Context) error {
	u.closing.Store(true)
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for u.sending.Load() > 0 && ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
	u.mu.Lock() // the current holder may be starting a loop
	u.cancel()
	u.mu.Unlock()
	u.wg.Wait()
	u.settleAll(ctx)
	return nil
}

// Rescan requests a full scan of the outbox. The schedule calls it.
func (u *Uploader) Rescan() { u.outbox.Rescan() }

// signal sends on c without blocking.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// canceled reports whether err was caused by closing the uploader.
func (u *Uploader) canceled(err error) bool {
	return u.ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, spool.ErrClosed))
}

// SetRoutes replaces the rules and the table. New rules apply to files that are claimed afterwards.
// Queued files stay in their queues.
func (u *Uploader) SetRoutes(r Routes) {
	u.mu.Lock()
	u.routes = r
	now := time.Now()
	listed := map[string]bool{}
	u.members = map[fsm.ClusterName][]*queue{}
	for name, cl := range r.Table.Clusters {
		for _, c := range cl.Collectors {
			q := u.queueLocked(name, c.ID)
			listed[q.name()] = true
			u.members[name] = append(u.members[name], q)
			q.isInTable(tableEntry{
				mode: routing.ModeOf(cl.Mode), failover: failoverOf(cl),
				draining: c.State == fsm.StateDraining, peer: PeerIn(u.cfg.Network(), c), node: c.Node, listed: true,
			}, now)
		}
	}
	for name, q := range u.queues {
		if !listed[name] {
			q.leftTable(r.Table.Clusters[q.cluster], now)
		}
	}
	room := max(roomLeast, u.cfg.Window/max(1, len(listed)))
	for _, q := range u.queues {
		q.setLimits(room, r.pausedAt(q.cluster, q.id))
	}
	for _, p := range u.pools {
		signal(p.wake)
	}
	u.mu.Unlock()
	u.afresh.Store(true)
	u.outbox.Rescan() // unclaimed files may be waiting for a cluster
}

// failoverOf returns how long a file in doubt waits before it fails over.
func failoverOf(cl fsm.Cluster) time.Duration {
	if cl.FailoverAfter > 0 {
		return cl.FailoverAfter
	}
	return fsm.DefaultFailoverAfter
}

// PeerIn returns the endpoint of a collector in a network's table. network is "" if the network is
// static or unknown. An external collector may belong to another network and have other ids there.
func PeerIn(network string, c fsm.Collector) transfer.Peer {
	p := transfer.Peer{Base: "http://" + c.HostPort()}
	if c.External {
		p.Node = cmp.Or(c.Node, httpapi.Unnamed)
	} else if network != "" {
		p.Network, p.Collector = network, string(c.ID)
	}
	return p
}

// SetDown replaces the set of collectors whose nodes gossip considers failed. Only true entries
// count. SetDown never blocks, and the caller may modify ids afterwards.
//
// Gossip is only a hint. Such a collector is probed at once and gets no files until it responds. It
// then counts as healthy until gossip loses its node again.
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
			q.seenByGossip(!u.down[q.id], now)
		}
	}
}

// queueLocked returns the queue of a collector in a cluster, creating it if needed. A new queue has
// no directory until it receives a file.
func (u *Uploader) queueLocked(cluster fsm.ClusterName, id fsm.CollectorID) *queue {
	name := outbox.QueueName(string(cluster), string(id))
	q := u.queues[name]
	if q == nil {
		q = newQueue(u, cluster, id)
		q.paused = u.routes.pausedAt(cluster, id)
		u.queues[name] = q
		if u.down[id] {
			q.seenByGossip(false, time.Now())
		}
	}
	return q
}

// attachAll starts draining every queue of the outbox. Outbox queues are never removed.
func (u *Uploader) attachAll() {
	all := u.outbox.Queues()
	u.mu.Lock()
	known := u.attached
	u.attached = max(known, len(all))
	u.mu.Unlock()
	if len(all) > known {
		for _, files := range all {
			u.attach(files)
		}
	}
}

func (u *Uploader) attach(files *outbox.Queue) {
	name, collector, _ := outbox.CutQueueName(files.Name())
	cluster := fsm.ClusterName(name)
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case collector != "":
		u.queueLocked(cluster, fsm.CollectorID(collector)).begin(files)
	case u.pools[cluster] == nil && u.ctx.Err() == nil:
		p := &pool{u: u, cluster: cluster, files: files, wake: make(chan struct{}, 1)}
		u.pools[cluster] = p
		u.wg.Go(p.loop)
	}
}
