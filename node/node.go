package node

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/node/status/backupcheck"
	"github.com/bucket-relay/bucket-relay/node/status/expect"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool/connector/cache"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// drainTimeout limits how long Close waits for requests in flight.
const drainTimeout = 10 * time.Second

// Node is one running node: its admin API, its collectors and its uploaders.
// All methods are safe for concurrent use.
type Node struct {
	cfg    config.Config // the configuration at Open
	env    Environment
	log    *slog.Logger
	life   context.Context // context of requests and loops; canceled when Close begins
	stop   context.CancelFunc
	loops  sync.WaitGroup
	failed chan error // capacity 1: a fatal error

	closing  longlock.Mutex // held during Close; guards the fields below
	isClosed bool
	closeErr error

	reloaded chan struct{} // capacity 1: wakes rightsLoop after a reload

	logging namingHandler // of log; wraps the handler that Open has received

	historyErr   error // why the history could not be opened, or nil
	isFirstStart bool  // the data directory had no state of a node

	networkFlags   networkFlags // used by Open, then by networkFlagLoop, then by Close
	hadNetworkFlag bool         // the member has started without a network, and has found a networkFlag

	// The parts, in the order of their construction.
	state    *status.State
	lock     *os.File
	id       *datadir.Keeper
	access   *access.Control
	network  *network.Network
	tunnels  *site.Tunnels
	gateway  *fleet.Gateway
	history  *history.Log // nil if no history is kept
	mounts   *diskguard.Mounts
	own      *disk.Own
	cache    *cache.Jobs // nil unless the node belongs to the command work
	inboxes  *receiving.Inboxes
	outboxes *sending.Outboxes
	dead     *deadletter.Letters
	reporter *status.Reporter
	activity *status.Recorder
	notifier *notify.Notifier
	expected *expect.Monitor
	backups  *backupcheck.Monitor
	overview *query.Overview
	admin    *access.Server

	reading   longlock.Mutex // held for a whole reload, even on a hung disk; acquired before reloading
	reloading longlock.Mutex // held during Open and while a configuration is applied; acquired before the parts' locks
	inForce   config.Config  // the configuration in effect; guarded by reloading

}

// Open starts a node. It returns when crash recovery is complete and every listener is open.
// An outbox or inbox that cannot be opened is reported as stuck and retried, and does not fail
// Open unless another process has locked it at the first start. cfg must come from Load.
// After an error nothing is open.
//
// ctx bounds the start only. version is reported by the API.
func Open(ctx context.Context, cfg config.Config, version string, log *slog.Logger) (*Node, error) {
	return Environment{}.Open(ctx, cfg, version, log)
}

// Environment holds everything for which a node waits, except the clock and the spools. The zero value is the
// operating system. In another environment, several nodes can share a process and a simulated clock.
type Environment struct {
	Machine *dial.Machine // opens all sockets
	Poller  intake.Poller // decides when the outboxes read their file system events
	// SyncDelay, if not nil, returns how much longer each sync of raft's store takes. It must be safe for concurrent use.
	SyncDelay func() time.Duration
	// Syncs, if not nil, applies to all inboxes and outboxes. Only the command work sets it.
	Syncs *disk.Deferral
	// Level, if not 0, is the feature level that the node states, as if it ran another release.
	Level int
}

// Open is like the function [Open], for a node in this environment.
func (env Environment) Open(ctx context.Context, cfg config.Config, version string, log *slog.Logger) (_ *Node, err error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	n := &Node{cfg: cfg, env: env, inForce: cfg, state: status.NewState(version, log), failed: make(chan error, 1)}
	n.logging = namingHandler{log.Handler(), new(atomic.Pointer[naming.Book])}
	n.log = slog.New(n.logging)
	n.reloaded = make(chan struct{}, 1)
	n.life, n.stop = context.WithCancel(context.Background())
	n.reloading.Lock() // a concurrent reload waits until the node is open
	defer func() {
		if err != nil {
			n.stop() // makes a waiting reload return without effect
		}
		n.reloading.Unlock()
		if err != nil {
			err = errors.Join(explainOtherOwner(err, cfg), n.Close())
		}
	}()
	n.warnOfRoot()
	if err := n.openParts(); err != nil {
		return nil, err
	}
	n.network.DelaySyncs(env.SyncDelay)
	n.network.StateLevel(env.Level)
	n.connectReporting()
	n.decideWait()
	// The admin API starts first, so that it can report the status during a slow start.
	if err := n.openAdmin(ctx); err != nil {
		return nil, err
	}
	if _, err := n.followMoves(slices.Collect(maps.Keys(n.mounts.Saved())), n.cfg.Collectors); err != nil {
		return nil, err
	}
	if err := n.network.Open(ctx, n.Addr()); err != nil {
		return nil, err
	}
	n.own.Record(n.cfg.OwnPaths()) // the data directory now has raft's subdirectory
	// Collectors start before uploaders, so that a node that relays to itself finds them.
	for _, c := range receiving.NamedFirst(n.cfg.Collectors) {
		if err := n.network.Collectors.Add(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := n.outboxes.Start(ctx); err != nil {
		return nil, err
	}
	n.tunnels.Start(n.life, n.remoteAdmin)
	n.startSampling()
	n.startLoops()
	n.network.Collectors.StartRegistering()
	n.inboxes.SaveLedgers()
	n.logWarnings(ctx)
	n.saveMounts()
	n.loops.Go(n.directoryLoop)
	if n.access.UsesToken() {
		n.loops.Go(n.rightsLoop)
	}
	n.loops.Go(n.outboxes.SweepLoop)
	n.loops.Go(func() { n.outboxes.Results.Loop(n.life) })
	n.state.SetPhase(status.Running)
	n.log.Info("ready", "name", cfg.Name, "node", n.id.Get().NodeID, "http", n.Addr(), "version", version)
	return n, nil
}

// startSampling starts the sampler, and the log, the chart and the webhooks, which follow it.
func (n *Node) startSampling() {
	samples := n.reporter.Sampler()
	n.loops.Go(func() { samples.Loop(n.life) })
	n.loops.Go(func() { samples.Follow(n.life, status.NewLog(n.log).Observe) })
	n.loops.Go(func() { samples.Follow(n.life, n.activity.Observe) })
	n.loops.Go(func() { n.notifier.Loop(n.life, samples) })
}

// startLoops starts the loops that keep credentials, routes, pauses and expectations up to date.
func (n *Node) startLoops() {
	n.loops.Go(n.outboxes.Router.PauseLoop)
	if n.cache != nil {
		n.loops.Go(func() { n.cache.WatchLoop(n.life) })
	}
	if n.cfg.Kind() == config.KindMember {
		n.loops.Go(n.expectLoop)
		n.loops.Go(n.networkFlagLoop)
		n.loops.Go(n.restoreLoop)
	}
	n.loops.Go(func() { n.access.TokenLoop(n.life) })
	n.loops.Go(func() { n.access.CertificateLoop(n.life, n.network) })
	if n.access.Guard() != nil { // only a node in a secured network has credentials that expire
		n.loops.Go(func() { n.state.WarningLoop(n.life) })
	}
	if n.cfg.Kind() != config.KindStatic {
		n.loops.Go(n.outboxes.Router.RouteLoop)
		n.loops.Go(n.outboxes.Router.ReleaseLoop)
	}
}

// logWarnings logs the configuration warnings at the start.
func (n *Node) logWarnings(ctx context.Context) {
	n.state.SetConfig(n.cfg)
	n.state.LogWarnings(n.cfg.HiddenListeners(func(host string) ([]string, error) { return n.env.Machine.LookupHost(ctx, host) }))
	if mount.IsMissing() {
		n.log.Warn("the service cannot detect that the host unmounts a disk",
			"remedy", "install this version's unit, or add StandardInput=file:/proc/1/mountinfo with `sudo systemctl edit bucket-relay`")
	}
	if warning := n.access.InsecureWarning(); warning != "" {
		n.log.Warn("insecure", "warning", warning)
	}
}

// Addr is the address that the admin API listens on.
func (n *Node) Addr() string { return n.admin.Addr() }

// Failed returns a channel that receives a fatal error. The caller must then call Close.
func (n *Node) Failed() <-chan error { return n.failed }

func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// Gone returns a channel that is closed when the node has permanently left its network. The caller
// must then call Close.
func (n *Node) Gone() <-chan struct{} { return n.network.Departure.Gone() }

// Status returns the node's identity and state, as in GET /v1/status.
func (n *Node) Status() httpapi.Status { return n.reporter.Status() }

// Spools returns the state of the node's outboxes and inboxes, as in GET /v1/spools.
func (n *Node) Spools() httpapi.Spools { return n.reporter.Spools() }

// Table returns the node's current table of clusters and collectors.
func (n *Node) Table() fsm.Table {
	t, _ := n.network.Table()
	return t
}

// Close stops the node and waits until all of its parts have stopped.
//
// The node first reports not ready, so that no new clients arrive. It ends its loops and the long
// polls, which would delay the admin API's shutdown. It stops registration, which could open
// collectors. It stops the uploaders before the collectors, because their last requests may go to
// this node. It then closes the tunnels and disconnects from the network, where a member announces
// that it is stopping. The admin API closes last, so that it can report on the shutdown. Finally the
// lock is released.
func (n *Node) Close() error { return n.closeWithin(drainTimeout, func() {}) }

// closeWithin closes the node once. timeout limits the wait for requests in flight. afterOutboxes runs when the
// backlogs are final, and the network is still open.
func (n *Node) closeWithin(timeout time.Duration, afterOutboxes func()) error {
	n.closing.Lock()
	defer n.closing.Unlock()
	if !n.isClosed {
		n.closeErr = n.closeAll(timeout, afterOutboxes)
		n.isClosed = true
	}
	return n.closeErr
}

func (n *Node) closeAll(timeout time.Duration, afterOutboxes func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	n.state.SetPhase(status.Stopping)
	n.stop()
	n.reloading.Lock()
	//lint:ignore SA2001 waits for a running reload; later reloads see that life has ended
	n.reloading.Unlock()
	n.loops.Wait()
	var errs []error
	if n.outboxes != nil { // implies that openParts succeeded
		n.network.StopRegistering()
		errs = append(errs, n.outboxes.Close(ctx), n.inboxes.Close(ctx), n.tunnels.Close(ctx))
		n.gateway.Close()
		afterOutboxes()
		errs = append(errs, n.network.Close())
	}
	if n.mounts != nil {
		n.saveMounts()
		n.id.Backlog().Retry()
	}
	errs = append(errs, n.history.Close())
	if n.admin != nil {
		errs = append(errs, n.admin.Close(ctx))
	}
	if n.outboxes != nil {
		n.removeFlagsAfterLeaving()
		errs = append(errs, n.network.Forget())
	}
	if n.lock != nil {
		errs = append(errs, datadir.Unlock(n.lock))
	}
	return errors.Join(errs...)
}
