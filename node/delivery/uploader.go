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

// Sender hands files to collectors. *transfer.Sender is the real one.
type Sender interface {
	Put(ctx context.Context, to transfer.Peer, o transfer.Offer) (transfer.Receipt, error)
	PutBatch(ctx context.Context, to transfer.Peer, os []transfer.Offer) ([]transfer.Result, error)
	// Reach asks whether a collector is there, without a file. A stranger may be one
	// of the original's, which is only connected to.
	Reach(ctx context.Context, to transfer.Peer, stranger bool) error
}

// Rules say to which clusters a file goes.
type Rules interface {
	// Clusters of a file; with none the reason why it stays.
	Clusters(name string, size int64) (clusters []fsm.ClusterName, reason string)
	// Named lists the clusters that the rules can lead to; none when that is not
	// known beforehand.
	Named() []fsm.ClusterName
}

// Routes are what decides where a file goes. They are replaced as a whole.
type Routes struct {
	Rules  Rules
	Filter *regexp.Regexp // nil lets every name pass
	Final  *regexp.Regexp // names that are final though they look unfinished; nil is none
	Table  fsm.Table
	// Paused says why the queue of a collector waits though it could go on, or with no collector the
	// one for all of a cluster. The zero Pause is none; nil pauses nothing.
	Paused func(cluster fsm.ClusterName, collector fsm.CollectorID) Pause
}

// Pause is why nothing is sent from a queue: somebody wants it so. Files are put into it all the same.
type Pause struct {
	Reason, Remedy string // in words
	Since          time.Time
}

func (p Pause) holds() bool { return p.Reason != "" }

func (r Routes) pausedAt(cluster fsm.ClusterName, collector fsm.CollectorID) Pause {
	if r.Paused == nil {
		return Pause{}
	}
	return r.Paused(cluster, collector)
}

// Config is what an uploader needs beside its outbox.
type Config struct {
	MaxConn int           // requests per collector at the same time
	Window  int           // files in memory, shared by the collectors
	MaxAge  time.Duration // files that wait for longer are set aside; 0: no limit
	Network func() string // the id of the network that the table is of, or ""
	Spool   string        // what the outbox is called
	History *history.Log  // is told what happens to files; may be nil
	Logger  *slog.Logger
	// OpenFiles is shared by the uploaders of a process; nil for no limit.
	OpenFiles *OpenFiles
}

// Uploader empties one outbox: it claims what is ready into the queues of those that it
// is for, and each queue sends what it holds.
//
// Goroutines: pickLoop claims; each queue and each pool has a loop of its own, and a
// goroutine for each request. Lock order: Uploader.mu before queue.mu. With either held
// only those methods of the outbox are called that never wait for the disk (Len, Empty and
// Depth), since it asks admit while it holds its own lock.
type Uploader struct {
	cfg    Config
	outbox *outbox.Outbox
	send   Sender

	cancel  context.CancelFunc
	ctx     context.Context // ends every wait when Close begins
	wg      sync.WaitGroup
	buffers buffers // for what is being sent
	closing atomic.Bool
	numbers
	afresh  atomic.Bool  // claims of version 1 are to be planned again
	trouble atomic.Value // string: why the last try to take files from the outbox failed

	mu     sync.Mutex
	routes Routes
	queues map[string]*queue // by name: the cluster and the collector
	// members are the queues of each cluster's collectors, in the order of the table.
	members  map[fsm.ClusterName][]*queue
	pools    map[fsm.ClusterName]*pool
	attached int                      // queues of the outbox that are being emptied
	down     map[fsm.CollectorID]bool // whose nodes gossip has lost
}

// Open starts an uploader on an open outbox, which Close does not close. What waits
// in its queues is taken up again.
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
	ob.SetViewer(u.viewer)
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
	u.mu.Lock() // whoever holds it may be starting a loop
	u.cancel()
	u.mu.Unlock()
	u.wg.Wait()
	u.settleAll(ctx)
	return nil
}

// Rescan is what the schedule calls: look at the whole outbox again.
func (u *Uploader) Rescan() { u.outbox.Rescan() }

// signal leaves a value unless one is waiting already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// canceled reports whether an error only says that the uploader is closing.
func (u *Uploader) canceled(err error) bool {
	return u.ctx.Err() != nil && (errors.Is(err, context.Canceled) || errors.Is(err, spool.ErrClosed))
}

// SetRoutes replaces rules and table. New rules hold for files that are claimed from
// then on: what is in a queue stays there.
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
	u.outbox.Rescan() // there may be files that waited for a cluster
}

// failoverOf returns how long a file stays with a collector that may have it.
func failoverOf(cl fsm.Cluster) time.Duration {
	if cl.FailoverAfter > 0 {
		return cl.FailoverAfter
	}
	return fsm.DefaultFailoverAfter
}

// PeerIn is the endpoint of a collector of a network's table; the id of a network is
// "" when it is static or not known. A collector that no member runs may be of another
// network, with other ids.
func PeerIn(network string, c fsm.Collector) transfer.Peer {
	p := transfer.Peer{Base: "http://" + c.HostPort()}
	if c.External {
		p.Node = cmp.Or(c.Node, httpapi.Unnamed)
	} else if network != "" {
		p.Network, p.Collector = network, string(c.ID)
	}
	return p
}

// SetDown says whose nodes gossip holds for dead: ids replaces what was said before, and
// only entries that are true count. It never blocks, and the caller may change ids
// afterwards.
//
// Gossip only ranks, the transfer decides: such a collector is asked at once whether it is
// there all the same, and gets nothing until it has answered. From then on it counts as well,
// until gossip has lost it once more.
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

// queueLocked returns what is known of a collector as one of a cluster. It has no directory
// and no loop before a file is put into its queue.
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

// attachAll begins to empty the queues that there are. None of them ever goes.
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
