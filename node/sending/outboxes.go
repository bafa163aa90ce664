package sending

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Network is the part of the node's network that the outboxes use.
type Network interface {
	// ID returns the id of the network, or "".
	ID() string
	// Table returns the table, and a channel that is closed when it changes.
	Table() (fsm.Table, <-chan struct{})
	// AwaitingTable returns why the node has never received a table, or a healthy condition.
	AwaitingTable() spool.Condition
	// Outdated is healthy unless the table belongs to an older generation. The channel of Table signals a change.
	Outdated() spool.Condition
	// TokenRejection returns why the servers do not accept a client node's token, or "".
	TokenRejection() string
	// Down returns the collectors that uploaders should choose last.
	Down() map[fsm.CollectorID]bool
	// Resumed returns a channel that is closed at the next reload, or when a client node reaches a
	// server again.
	Resumed() <-chan struct{}
	// Loopback returns a check for collectors that other hosts cannot reach.
	Loopback() network.LoopbackCheck
}

// Config configures Outboxes. All fields but History, MaySend, RetainingHere and Remedies are required.
type Config struct {
	Outboxes  []config.Uploader
	DataDir   string
	NodeID    string
	NodeName  string // stated to collectors; may be empty
	Network   Network
	NodeNames func() map[string]string  // returns the names of the known nodes by id
	Access    httpapi.Access            // credentials for requests to collectors
	MaySend   func(cluster string) bool // reports whether the node's token, if any, permits sending to a cluster
	Remedies  config.TokenRemedies
	Mounts    *diskguard.Mounts
	History   *history.Log
	Logger    *slog.Logger
	// CheckDirectory, if not nil, returns why an outbox or archive must not be opened.
	CheckDirectory func(path string) error
	// IsInbox, if not nil, reports whether a directory is one of the node's inboxes.
	IsInbox func(path string) bool
	// Poller, if not nil, decides when the outboxes read their file system events.
	Poller intake.Poller
	// RetainingHere returns the collectors of this node that acknowledge processed files.
	RetainingHere func() map[fsm.CollectorID]bool
}

// Outboxes holds the configured outboxes and the former outboxes that are not empty yet. Each open
// outbox is represented by a value of type role, whose uploader sends its files. Safe for
// concurrent use.
//
// The mutexes are locked in the order o.changing, o.routing, o.mu. Only o.changing is held while an
// outbox is opened or closed. A status report does not need that mutex, so a hung disk cannot block
// the report.
type Outboxes struct {
	life        context.Context // ends when the node closes
	log         *slog.Logger
	nodeID      string
	nodeName    string
	network     Network
	names       nameCache
	access      httpapi.Access
	poller      intake.Poller             // may be nil
	maySend     func(cluster string) bool // may be nil
	common      delivery.Config           // settings that all uploaders share
	pauses      *pauses
	saved       *datadir.Index[formerRecord] // former outboxes, saved for the next start
	closed      *closedOutboxes
	straysSaved *datadir.Index[strayRecord]
	moved       chan struct{} // capacity 1: an outbox may have been replaced
	reroute     chan struct{} // capacity 1: the routes are outdated, although the table is the same
	rescans     *cron.Cron
	mounts      *diskguard.Mounts

	remedies       config.TokenRemedies
	retainingHere  func() map[fsm.CollectorID]bool // may be nil
	checkDirectory func(path string) error         // may be nil
	isInbox        func(path string) bool          // may be nil
	flushQuiet     atomic.Pointer[time.Duration]   // how long Flush waits for a further file; nil before Flush
	flushed        atomic.Bool                     // Flush has left nothing to send

	changing     longlock.Mutex          // held while roles are opened or closed
	scans        map[string]cron.EntryID // scheduled rescans, by path; guarded by changing
	strayWatches map[string]*strayWatch  // by path; guarded by changing

	routing sync.Mutex // held while routes are given to the uploaders, so that the newest win

	mu         sync.Mutex                // guards the fields below
	cfg        []config.Uploader         // with the rules as last loaded
	roles      []*role                   // copy-on-write
	pending    map[string]*pendingOutbox // configured outboxes that are not open, by path
	waiting    map[string]formerRecord   // former outboxes that are not open, by path
	waitingErr map[string]error          // why each of them could not be opened
	strays     map[string]strayRecord    // by path; copy-on-write
}

// New loads the saved state from the data directory. It opens no outbox. The context "life" must
// end when the node begins to close.
func New(life context.Context, cfg Config) (*Outboxes, error) {
	saved, err := datadir.OpenIndex[formerRecord](filepath.Join(cfg.DataDir, datadir.FormersFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; the file lists former outboxes with unsent files: move those files to an outbox, then remove it", err)
	}
	closed, err := openClosedOutboxes(cfg.DataDir, cfg.Mounts.Host(), cfg.Logger)
	if err != nil {
		return nil, err
	}
	strays, err := datadir.OpenIndex[strayRecord](filepath.Join(cfg.DataDir, datadir.StraysFile), "outboxes")
	if err != nil {
		return nil, fmt.Errorf("%w; check for files underneath the mounts of the outboxes, then remove the file", err)
	}
	paused, err := openPauses(cfg.DataDir, cfg.Logger)
	if err != nil {
		return nil, err
	}
	o := &Outboxes{
		life: life, log: cfg.Logger, nodeID: cfg.NodeID, nodeName: cfg.NodeName, network: cfg.Network, access: cfg.Access, maySend: cfg.MaySend, mounts: cfg.Mounts,
		names: nameCache{load: cfg.NodeNames}, pauses: paused, saved: saved, closed: closed, moved: make(chan struct{}, 1), reroute: make(chan struct{}, 1),
		rescans: cron.New(cron.WithLocation(time.UTC), cron.WithLogger(cron.DiscardLogger),
			cron.WithChain(cron.SkipIfStillRunning(cron.DiscardLogger), cron.Recover(cron.DiscardLogger))),
		scans: map[string]cron.EntryID{}, cfg: slices.Clone(cfg.Outboxes), waiting: map[string]formerRecord{}, waitingErr: map[string]error{},
		pending: map[string]*pendingOutbox{}, remedies: cfg.Remedies, retainingHere: cfg.RetainingHere, checkDirectory: cfg.CheckDirectory,
		poller: cfg.Poller, isInbox: cfg.IsInbox, straysSaved: strays, strayWatches: map[string]*strayWatch{},
	}
	o.common = delivery.Config{
		Network: cfg.Network.ID, OwnAddrs: sync.OnceValue(cfg.Access.From.Addrs), NodeName: o.names.of, History: cfg.History, OpenFiles: delivery.NewOpenFiles(disk.MaxOpenFiles()),
	}
	maps.Copy(o.waiting, saved.All())
	return o, nil
}

// Start opens the configured outboxes and starts their schedules. An outbox that cannot be opened
// stays pending. A locked outbox fails the start only if the node has never opened any directory, because the
// node is then most likely a second copy of a running one.
func (o *Outboxes) Start(ctx context.Context) error {
	o.changing.Lock()
	defer o.changing.Unlock()
	if err := o.openPending(diskguard.OpenWait); errors.Is(err, spool.ErrLocked) && o.mounts.IsEmpty() {
		return err
	}
	o.rescans.Start()
	o.findEarlierStrays()
	o.checkClosed()
	o.checkStrays()
	return ctx.Err()
}

// Close closes all outboxes concurrently. Requests in flight may finish until ctx ends. An outbox
// whose disk hangs results in diskguard.ErrStalled. Before the call, RouteLoop, PauseLoop, SweepLoop,
// Check and Reload must have returned. Close logs the files that stay.
func (o *Outboxes) Close(ctx context.Context) error {
	err := o.closePending(ctx)
	<-o.rescans.Stop().Done()
	o.countBeforeClose(ctx)
	defer o.logBacklogs()
	defer o.recordBacklogs()
	defer o.closeStrays()
	return errors.Join(err, diskguard.CloseAll(ctx, o.all()))
}

// Monitor returns the disk monitor of the open outbox at path, or nil. Tests use it to simulate a
// hung disk.
func (o *Outboxes) Monitor(path string) *disk.Monitor {
	if r := o.at(path); r != nil {
		return r.monitor
	}
	return nil
}

func (o *Outboxes) locked(do func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	do()
}

// all returns the open outboxes, including former ones.
func (o *Outboxes) all() []*role {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.roles
}

// schedule registers the rescan schedule of an outbox, replacing any previous one.
func (o *Outboxes) schedule(c config.Uploader) error {
	schedule, err := config.ParseCron(c.CronTime)
	if err != nil {
		return err
	}
	o.rescans.Remove(o.scans[c.Spool]) // no entry has the id 0
	o.scans[c.Spool] = o.rescans.Schedule(schedule, cron.FuncJob(func() { o.rescan(c.Spool) }))
	return nil
}

func (o *Outboxes) rescan(path string) {
	for _, r := range o.all() {
		if r.cfg.Spool != path {
			continue
		}
		if r.outbox.ScanOnSchedule(); r.copying != nil {
			r.copying.ScanOnSchedule()
		}
	}
}

// configured returns the configuration of the outbox at a path, with the rules as last loaded.
func (o *Outboxes) configured(spool string) (config.Uploader, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	i := slices.IndexFunc(o.cfg, func(u config.Uploader) bool { return u.Spool == spool })
	if i < 0 {
		return config.Uploader{}, false
	}
	return o.cfg[i], true
}

// Configuration returns the current configuration of all outboxes.
func (o *Outboxes) Configuration() []config.Uploader {
	o.mu.Lock()
	defer o.mu.Unlock()
	return slices.Clone(o.cfg)
}

// at returns the role of the outbox at path, or nil.
func (o *Outboxes) at(path string) *role {
	for _, r := range o.all() {
		if !r.former && r.cfg.Spool == path {
			return r
		}
	}
	return nil
}
