package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// inboxes holds the inboxes of a node's collectors. Safe for concurrent use.
type inboxes struct {
	life    context.Context // ends when the node closes
	log     *slog.Logger
	nodeID  string
	network *network.Network
	fail    func(error) // called when the node cannot continue
	guard   *keyring.Guard
	allow   httpapi.Authorize
	history *history.Log
	ledgers *datadir.Index[fsm.CollectorID] // the owner of each ledger, by ledger id
	mounts  *mounts
	senders senders

	mu      sync.Mutex
	roles   []*collectorRole // guarded by mu; replaced, never changed
	added   chan struct{}    // closed and replaced when a role is added; guarded by mu
	unbound map[string]error // why a collector cannot listen, by inbox; guarded by mu
}

func newInboxes(n *Node) (*inboxes, error) {
	ledgers, err := datadir.OpenIndex[fsm.CollectorID](filepath.Join(n.cfg.DataDir, datadir.LedgersFile), "ledgers")
	if err != nil {
		return nil, fmt.Errorf("%w; remove it if no inbox was moved since the node ran last", err)
	}
	return &inboxes{
		life: n.life, log: n.log, nodeID: n.id.Get().NodeID, network: n.network, fail: n.fail, guard: n.access.Guard(), allow: n.access.Authorize,
		history: n.history, ledgers: ledgers, mounts: n.mounts, added: make(chan struct{}), unbound: map[string]error{},
	}, nil
}

// all returns the running collectors.
func (in *inboxes) all() []*collectorRole {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.roles
}

// collectorRole receives files for one cluster. It consists of an inbox and its HTTP endpoint.
//
// A collector whose inbox cannot be opened still listens and registers. Senders therefore queue
// its files.
type collectorRole struct {
	cfg      config.Collector
	started  time.Time
	inbox    atomic.Pointer[inbox.Inbox]   // inbox.Unavailable until the inbox is open
	ledger   atomic.Pointer[spool.SpoolID] // the id of its ledger; nil until the inbox is open
	server   *access.Server
	listener *httpapi.Listener
	monitor  disk.Monitor
	stalled  atomic.Bool // the result of the last isStalled
	check    diskTask    // runs follow

	following sync.Mutex                   // held while the inbox may be replaced or closed
	open      func() (*inbox.Inbox, error) // nil after it has succeeded; guarded by following
	closed    bool                         // guarded by following
	each      eachLook
}

// open opens the inbox of a collector and starts to listen. former is a previous id of the
// collector, or "". The only inbox error that open returns is spool.ErrLocked, and only with
// exclusive. After any other error the inbox is reported as stuck, and follow retries.
func (in *inboxes) open(ctx context.Context, c config.Collector, former fsm.CollectorID, exclusive bool) (*collectorRole, error) {
	log := in.log.With("component", "collector", "collector", c.ID, "cluster", c.Cluster)
	r := &collectorRole{cfg: c, started: time.Now(), each: eachLook{watch: each.Watch{Inbox: c.Spool}}}
	r.open = func() (*inbox.Inbox, error) { return in.openInbox(r, log) }
	r.inbox.Store(inbox.Unavailable(errOpening))
	r.each.seen.Store(&httpapi.EachCounts{})
	in.followOne(r, openWait)
	if err := r.inbox.Load().Err(); exclusive && errors.Is(err, spool.ErrLocked) {
		return nil, errors.Join(fmt.Errorf("collector %s: %w", c.ID, err), r.closeInbox())
	}
	ln, err := in.listen(context.WithoutCancel(ctx), c) // the inbox may have used up the caller's time
	if err != nil {
		return nil, errors.Join(fmt.Errorf("collector %s: %w", c.ID, err), r.closeInbox())
	}
	r.listener = ln
	r.server = access.NewServer(context.Background(), transfer.NewCollector(transfer.CollectorConfig{
		ID: string(c.ID), Former: string(former), Cluster: string(c.Cluster), NodeID: in.nodeID, Network: in.network.ID, MaxOpenFiles: disk.MaxOpenFiles(),
		Inbox: r.endpoint, Subdirectories: c.Subdirectories, Authorize: in.senders.noting(in.allow), KeyScope: keyScope, Logger: log,
	}), log)
	r.server.Start(transfer.Listener{Listener: in.guard.ListenAll(ln)}, func(err error) {
		in.fail(fmt.Errorf("collector %s stopped listening: %w", c.ID, err))
	})
	in.mu.Lock()
	defer in.mu.Unlock()
	in.roles = append(slices.Clone(in.roles), r)
	close(in.added)
	in.added = make(chan struct{})
	log.Info("collecting", "address", ln.Addr().String(), "inbox", c.Spool)
	return r, nil
}

// openInbox opens the inbox of a collector, which includes crash recovery.
func (in *inboxes) openInbox(r *collectorRole, log *slog.Logger) (*inbox.Inbox, error) {
	c := r.cfg
	if err := in.mounts.checkSpool(c.Spool, inbox.LedgerIDAt); err != nil {
		return nil, err
	}
	if err := in.checkLedger(c); err != nil {
		return nil, err
	}
	return inbox.Open(in.life, inbox.Config{
		Dir: c.Spool, OnConflict: inbox.Conflict(c.OnConflict), Subdirectories: c.Subdirectories,
		FileMode: c.FileMode, Group: c.FileGroup, MaxFileBytes: c.MaxFileBytes, ReserveBytes: c.ReserveBytes, Logger: log,
		Published: noteReceived(in.history, string(c.ID), httpapi.QueueName(string(c.Cluster), string(c.ID))),
		Monitor:   &r.monitor,
	})
}

// listen opens the port of a collector and records a failure for listenErr. A port that is in use
// is not recorded, because the registrar then asks for another one.
func (in *inboxes) listen(ctx context.Context, c config.Collector) (*httpapi.Listener, error) {
	ln, err := httpapi.Listen(ctx, net.JoinHostPort(c.Address, strconv.Itoa(c.Port)), httpapi.DefaultLimits())
	in.mu.Lock()
	defer in.mu.Unlock()
	if delete(in.unbound, c.Spool); err != nil && !errors.Is(err, syscall.EADDRINUSE) {
		in.unbound[c.Spool] = err
	}
	return ln, err
}

// listenErr returns why the collector of the inbox at path cannot listen, or nil.
func (in *inboxes) listenErr(path string) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.unbound[path]
}

// endpoint returns the inbox that handles a request.
func (r *collectorRole) endpoint() transfer.Inbox {
	if r.stalled.Load() {
		return stalledInbox{r.inbox.Load()}
	}
	return r.inbox.Load()
}

// stalledInbox rejects new uploads while the disk hangs. Each would block a thread, and its sender
// would wait for a timeout before it tries another collector.
type stalledInbox struct{ *inbox.Inbox }

var errInboxStalled = fmt.Errorf("%w: %w", spool.ErrUnavailable, errStalled)

func (stalledInbox) Begin(spool.Arrival) (spool.Staging, error) { return nil, errInboxStalled }

func (stalledInbox) Resume(spool.Arrival, int64) (spool.Staging, error) { return nil, errInboxStalled }

func (stalledInbox) Progress(string) (spool.Progress, error) {
	return spool.Progress{}, errInboxStalled
}

// remove closes a collector, for example to reopen it with another port or id.
func (in *inboxes) remove(ctx context.Context, r *collectorRole) error {
	in.mu.Lock()
	in.roles = slices.DeleteFunc(slices.Clone(in.roles), func(one *collectorRole) bool { return one == r })
	in.mu.Unlock()
	return r.Close(ctx)
}

// checkLedger rejects an inbox that belongs to another collector of this node. The collectors of a
// cluster receive the same files under the same ids, so a collector with another's ledger would
// acknowledge files that it never received. A collector without a known ledger may have been
// renamed, and is accepted.
func (in *inboxes) checkLedger(c config.Collector) error {
	id, err := inbox.LedgerIDAt(c.Spool)
	if err != nil {
		return nil // inbox.Open creates the ledger or reports the error
	}
	owners := in.ledgers.All()
	owner := owners[id.String()]
	if owner == "" || owner == c.ID || !slices.Contains(slices.Collect(maps.Values(owners)), c.ID) {
		return nil
	}
	return &spool.RemedyError{
		Err: fmt.Errorf("%s was the inbox of collector %s", c.Spool, owner),
		Remedy: fmt.Sprintf("put back the directory, or the id, that was there, or remove %s/.relay/ledger* "+
			"to start a new ledger: files that were delivered before may then be published again", c.Spool),
	}
}

// noteLedgers records the owner of each ledger for the next start.
func (in *inboxes) noteLedgers() {
	owners := map[string]fsm.CollectorID{}
	for _, r := range in.all() {
		if id := r.ledger.Load(); id != nil {
			owners[id.String()] = r.cfg.ID
		}
	}
	if err := in.ledgers.Put(owners); err != nil {
		in.log.Debug("the ledgers of the inboxes can't be noted", "err", err)
	}
}

// follow checks every inbox. It opens an inbox that is not open yet, and switches to the directory
// that is now at an inbox's path. A hung inbox delays the others once, by checkWait.
func (in *inboxes) follow(ctx context.Context) {
	for _, r := range in.all() {
		if ctx.Err() != nil {
			return
		}
		in.followOne(r, checkWait)
	}
	in.noteLedgers()
}

// followOne checks one inbox and waits at most timeout for the result.
func (in *inboxes) followOne(r *collectorRole, timeout time.Duration) {
	r.check.run(timeout, func() {
		r.following.Lock()
		defer r.following.Unlock()
		if !r.closed {
			_ = r.monitor.Run(func() error { return in.followLocked(r) }) // the inbox reports the error
		}
	})
}

func (in *inboxes) followLocked(r *collectorRole) error {
	defer r.each.look()
	var box *inbox.Inbox
	var err error
	if r.open == nil {
		box, err = r.inbox.Load().Follow(in.life)
	} else if box, err = r.open(); err == nil {
		r.open = nil
	} else {
		box = inbox.Unavailable(err)
	}
	if box != nil {
		r.inbox.Store(box)
	}
	if err != nil || box.Err() != nil {
		return err
	}
	id, err := box.LedgerID()
	if was := r.ledger.Load(); err == nil && (was == nil || *was != id) {
		r.ledger.Store(&id)
		in.mounts.record(r.cfg.Spool, id.String())
	}
	return err
}

// Close stops listening, lets running requests finish until ctx ends, aborts the others, and closes
// the inbox. Senders retry the files that were not acknowledged.
func (r *collectorRole) Close(ctx context.Context) error {
	return errors.Join(r.server.Close(ctx), r.closeInbox())
}

// closeInbox closes the inbox. If its disk is hung, closing continues in the background.
func (r *collectorRole) closeInbox() error {
	err := unlessStalled(&r.monitor, func() error {
		r.following.Lock()
		defer r.following.Unlock()
		r.closed = true
		return r.inbox.Load().Close()
	})
	if err != nil {
		return fmt.Errorf("close inbox %s: %w", r.cfg.Spool, err)
	}
	return nil
}

// namedFirst sorts collectors with a configured id first, so that no other collector resumes such an
// id from an earlier run.
func namedFirst(all []config.Collector) []config.Collector {
	named := slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID == "" })
	return append(named, slices.DeleteFunc(slices.Clone(all), func(c config.Collector) bool { return c.ID != "" })...)
}

// keyScope returns the scope of the idempotency keys in an authorized request: the id of its
// token, or "" if it has none.
func keyScope(r *http.Request) string { return access.TokenID(r.Context()) }
