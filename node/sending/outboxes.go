package sending

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/robfig/cron/v3"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/message"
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
	// Refusal is healthy unless a node is too old to exchange files. The channel of Table signals a change.
	Refusal(nodeID string) spool.Condition
	// AwaitsFounders reports whether the table with an index may lack the inbox of a founding member.
	AwaitsFounders(index uint64) bool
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
	Catalog   func() httpapi.Catalog    // resolves the names of collectors and queues in requests
	Access    httpapi.Access            // credentials for requests to collectors
	MaySend   func(cluster string) bool // reports whether the node's token, if any, permits sending to a cluster
	Remedies  config.TokenRemedies
	Mounts    *diskguard.Mounts
	Own       *disk.Own      // the node's own files, which no outbox sends; may be nil
	Syncs     *disk.Deferral // may be nil
	History   *history.Log
	Logger    *slog.Logger
	// NewRender, if not nil, returns the function that words the remedies in one status. That function may cache names.
	NewRender func() func(message.Text) string
	// IsFirstStart reports that the data directory had no state of a node.
	IsFirstStart bool
	// IsFirstDevice, if not nil, asks the network whether no other machine has run under the node's name.
	IsFirstDevice func(context.Context) (bool, error)
	// Generation, if not nil, returns the generation of a member's network.
	Generation func() uint64
	// CheckDirectory, if not nil, returns why an outbox or archive must not be opened.
	CheckDirectory func(path string) error
	// IsInbox, if not nil, reports whether a directory is one of the node's inboxes.
	IsInbox func(path string) bool
	// HasCollector, if not nil, reports whether a collector belongs to this node.
	HasCollector func(fsm.CollectorID) bool
	// Poller, if not nil, decides when the outboxes read their file system events.
	Poller intake.Poller
	// RetainingHere returns the collectors of this node that acknowledge processed files.
	RetainingHere func() map[fsm.CollectorID]bool
	// Jobs, if not nil, learns what becomes of the results in the outboxes. It requires RetainingHere.
	Jobs Jobs
	// AwaitSend is set only for the command work. It returns nil once the results of a job may be sent. If they may be
	// sent already, it does so even with a context that has ended.
	AwaitSend func(context.Context, spool.TrackingID) error
}

// Outboxes opens and closes the outboxes as their directories and the configuration change, and reports on them. Safe
// for concurrent use.
//
// The mutexes are locked in the order Outboxes.changing, Router.mu, outboxDirs.mu. Only the first is held while an
// outbox is opened or closed. A status report does not need that mutex, so a hung disk cannot block
// the report.
type Outboxes struct {
	Router  *Router
	Flusher *Flusher
	Results *Results // nil without Config.Jobs

	life    context.Context // ends when the node closes
	node    *Config         // as given to New; dirs has the current outboxes
	dirs    *outboxDirs
	opener  *opener
	names   nameCache
	moved   chan struct{} // capacity 1: an outbox may have been replaced
	rescans *cron.Cron

	changing longlock.Mutex // held while directories change
}

// New loads the saved state from the data directory. It opens no outbox. The context "life" must
// end when the node begins to close.
func New(life context.Context, cfg Config) (*Outboxes, error) {
	dirs, err := loadOutboxDirs(cfg)
	if err != nil {
		return nil, err
	}
	paused, err := openPauses(cfg.DataDir, cfg.Logger)
	if err != nil {
		return nil, err
	}
	o := &Outboxes{life: life, node: &cfg, dirs: dirs, names: nameCache{load: cfg.NodeNames}, moved: make(chan struct{}, 1)}
	o.Router = &Router{
		node:          o.node,
		nodeName:      cfg.NodeName,
		life:          life,
		dirs:          dirs,
		network:       cfg.Network,
		pauses:        paused,
		retainingHere: cfg.RetainingHere,
		checkSoon:     o.checkSoon,
		reroute:       make(chan struct{}, 1),
	}
	o.Router.Restored, err = openHold(cfg, o.Router.routeSoon)
	if err != nil {
		return nil, err
	}
	o.Flusher = &Flusher{dirs: dirs, log: cfg.Logger}
	o.rescans = cron.New(cron.WithLocation(time.UTC), cron.WithLogger(cron.DiscardLogger),
		cron.WithChain(cron.SkipIfStillRunning(cron.DiscardLogger), cron.Recover(cron.DiscardLogger)))
	common := delivery.Config{
		Network:   cfg.Network.ID,
		OwnAddrs:  sync.OnceValue(cfg.Access.From.Addrs),
		NodeName:  o.names.of,
		History:   cfg.History,
		OpenFiles: delivery.NewOpenFiles(disk.MaxOpenFiles()),
	}
	if cfg.Jobs != nil {
		o.Results = newResults(o)
	}
	if cfg.AwaitSend != nil {
		common.MaySendResult = o.Results.gate.allows
	}
	o.opener = &opener{node: o.node, common: common, router: o.Router, results: o.Results, moved: o.checkSoon}
	o.followCopies(slices.Sorted(maps.Keys(cfg.Mounts.Saved())), cfg.Outboxes)
	return o, nil
}

// Start opens the configured outboxes and starts their schedules. An outbox that cannot be opened
// stays pending. A locked outbox fails the start only if the node has never opened any directory, because the
// node is then most likely a second copy of a running one.
func (o *Outboxes) Start(ctx context.Context) error {
	o.changing.Lock()
	defer o.changing.Unlock()
	if err := o.openPending(diskguard.OpenWait); errors.Is(err, spool.ErrLocked) && o.node.Mounts.IsEmpty() {
		return err
	}
	o.rescans.Start()
	o.dirs.findEarlierStrays()
	o.dirs.survey()
	return ctx.Err()
}

// Close closes all outboxes concurrently. Requests in flight may finish until ctx ends. An outbox
// whose disk hangs results in diskguard.ErrStalled. Before the call, the loops of Router, SweepLoop,
// Check and Reload must have returned. Close logs the files that stay.
func (o *Outboxes) Close(ctx context.Context) error {
	o.changing.Lock()
	defer o.changing.Unlock()
	attemptErr := o.closeAttempts(ctx)
	<-o.rescans.Stop().Done()
	o.Flusher.countBeforeClose(ctx)
	closeErr := diskguard.CloseAll(ctx, o.dirs.roles())
	if o.Results != nil {
		o.Results.gate.waits.Wait()
	}
	o.dirs.close()
	o.Flusher.logBacklogs()
	return errors.Join(attemptErr, closeErr)
}

// Configuration returns the current configuration of all outboxes.
func (o *Outboxes) Configuration() []config.Uploader { return o.dirs.configuration() }

// Pauses returns the active pauses, sorted by kind and name.
func (o *Outboxes) Pauses() []httpapi.Pause { return o.Router.pauses.all() }

// CollectorPause returns the active pause of a collector, if it has one. It does not block.
func (o *Outboxes) CollectorPause(id fsm.CollectorID) (httpapi.Pause, bool) {
	return o.Router.pauses.get(httpapi.PauseCollector, string(id))
}

// Monitor returns the disk monitor of the open outbox at path, or nil. Tests use it to simulate a
// hung disk.
func (o *Outboxes) Monitor(path string) *disk.Monitor {
	for _, v := range o.dirs.views(stateOpen, stateAway) {
		if v.configuredPath == path {
			return v.role.monitor
		}
	}
	return nil
}

// closeAttempts waits for the running attempts and closes the outboxes that they have opened.
func (o *Outboxes) closeAttempts(ctx context.Context) error {
	var errs []error
	for _, d := range o.dirs.in() {
		if a := d.attempt; a != nil {
			errs = append(errs, diskguard.UnlessStalled(d.opening, func() error {
				<-a.done
				if a.err != nil {
					return nil
				}
				return a.role.Close(ctx)
			}))
		}
	}
	return errors.Join(errs...)
}

// schedule registers the rescan schedule of an outbox, replacing any previous one.
func (o *Outboxes) schedule(d *outboxDir, c config.Uploader) {
	schedule, err := config.ParseCron(c.CronTime)
	if err != nil { // Load has checked the schedule
		d.role.log.Error("cannot schedule the rescans of the outbox", "err", err)
		return
	}
	o.rescans.Remove(d.rescans) // no entry has the id 0
	d.rescans = o.rescans.Schedule(schedule, cron.FuncJob(func() { o.rescan(c.Spool) }))
}

func (o *Outboxes) rescan(path string) {
	for _, r := range o.dirs.roles() {
		if r.cfg.Spool != path {
			continue
		}
		r.outbox.ScanOnSchedule()
		if r.copying != nil {
			r.copying.ScanOnSchedule()
		}
	}
}
