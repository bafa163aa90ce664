package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/page"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// drainTime limits how long Close waits for requests in flight.
const drainTime = 10 * time.Second

// Node is one running node: its admin API, its collectors and its uploaders.
// All methods are safe for concurrent use.
type Node struct {
	cfg  config.Config // the configuration at Open
	log  *slog.Logger
	lock *os.File
	id   *datadir.Keeper
	life context.Context // context of requests and loops; canceled when Close begins
	stop context.CancelFunc

	access   *access.Control
	network  *network.Network
	history  *history.Log // nil if no history is kept
	outboxes *outboxes
	inboxes  *inboxes
	mounts   *mounts
	admin    *access.Server
	loops    sync.WaitGroup
	troubles troubleLog
	failed   chan error   // capacity 1: a fatal error
	close    func() error // runs closeAll once
	condition
}

// Open starts a node. It returns when crash recovery is complete and every listener is open.
// An outbox or inbox that cannot be opened is reported as stuck and retried, and does not fail
// Open unless another process has locked it. cfg must come from Load. After an error nothing is open.
//
// ctx bounds the start only. version is reported by the API.
func Open(ctx context.Context, cfg config.Config, version string, log *slog.Logger) (_ *Node, err error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	n := &Node{condition: condition{version: version, started: time.Now()}, log: log, cfg: cfg, troubles: troubleLog{log: log}, failed: make(chan error, 1)}
	n.inForce = cfg
	n.setReason(reasonStarting)
	n.noteLoad(nil)
	n.life, n.stop = context.WithCancel(context.Background())
	n.close = sync.OnceValue(n.closeAll)
	n.reloading.Lock() // a concurrent reload waits until the node is open
	defer func() {
		if err != nil {
			n.stop() // makes a waiting reload return without effect
		}
		n.reloading.Unlock()
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if err := n.openDataDir(); err != nil {
		return nil, err
	}
	// The admin API starts first, so that it can report the status during a slow start.
	if err := n.openAdmin(ctx); err != nil {
		return nil, err
	}
	if err := n.network.Open(ctx, n.Addr()); err != nil {
		return nil, err
	}
	// Collectors start before uploaders, so that a node that relays to itself finds them.
	for _, c := range namedFirst(cfg.Collectors) {
		if err := n.network.AddCollector(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := n.outboxes.start(ctx); err != nil {
		return nil, err
	}
	n.loops.Go(n.tellLoop)
	n.loops.Go(func() { n.outboxes.pauses.loop(n.life.Done(), n.outboxes.route) })
	n.loops.Go(func() { n.access.TokenLoop(n.life) })
	n.loops.Go(func() { n.access.CertificateLoop(n.life, n.network) })
	if n.access.Guard() != nil { // only such a node has certificates that expire
		n.loops.Go(n.warningLoop)
	}
	if cfg.Kind() != config.KindStatic {
		n.loops.Go(n.routeLoop)
	}
	n.network.StartRegistering()
	n.inboxes.noteLedgers()
	n.warn(ctx)
	n.saveMounts()
	n.loops.Go(n.placeLoop)
	n.loops.Go(n.outboxes.sweepLoop)
	n.setReason("")
	n.log.Info("ready", "name", cfg.Name, "node", n.id.Get().NodeID, "http", n.Addr(), "version", version)
	return n, nil
}

// openDataDir creates and locks the data directory and increments the start count. It loads the
// state that an earlier run saved for each part.
func (n *Node) openDataDir() (err error) {
	dir := n.cfg.DataDir
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	if n.lock, err = datadir.Lock(filepath.Join(dir, datadir.LockFile)); err != nil {
		return fmt.Errorf("data_dir %s: %w", dir, err)
	}
	if n.id, err = datadir.OpenIdentity(dir, n.cfg.Name); err != nil {
		return err
	}
	if n.access, err = access.Open(n.accessConfig()); err != nil {
		return err
	}
	if n.network, err = network.New(n.cfg, n.id, host{n}, n.log, n.access.Guard(), n.access.Outgoing()); err != nil {
		return err
	}
	n.access.Attach(n.network)
	if n.history, err = history.Open(filepath.Join(dir, datadir.HistoryDir), n.cfg.Log.HistoryBytes, func() int64 { return spareAt(dir) }, n.log); err != nil {
		n.log.Warn("no history of files is kept, so 'trace' knows only where they are", "err", err)
	}
	if n.mounts, err = openMounts(dir); err != nil {
		return err
	}
	if n.inboxes, err = newInboxes(n); err != nil {
		return err
	}
	n.outboxes, err = newOutboxes(n.life, n.cfg, n.id.Get().NodeID, n.network, n.log, n.access.Outgoing(), n.history, n.mounts)
	return err
}

// openAdmin starts the admin API.
func (n *Node) openAdmin(ctx context.Context) error {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
		httpapi.NewMetrics(n))
	ln, err := httpapi.Listen(ctx, n.cfg.HTTP, httpapi.DefaultLimits())
	if err != nil {
		return fmt.Errorf("http: %w", err)
	}
	hosts := slices.Clone(n.cfg.HTTPNames)
	if n.cfg.Advertise != "" {
		hosts = append(hosts, n.cfg.Advertise)
	}
	guard, authorize := n.access.Admin()
	n.admin = access.NewServer(n.life, httpapi.NewAdmin(httpapi.AdminConfig{
		Node: n, Network: n.network.API(), Overview: overview{n}, Page: page.New(overview{n}, authorize), Tokens: n.access.Tokens(n.network), Registry: registry, Hosts: hosts, Authorize: authorize, Certify: n.access.Certifier(),
		Logger: n.log.With("component", "admin"),
	}), n.log)
	n.admin.Start(guard.ListenAll(ln), func(err error) { n.fail(fmt.Errorf("admin API stopped: %w", err)) })
	return nil
}

// host adapts a Node to network.Host.
type host struct{ *Node }

// OpenCollector implements network.Host.
func (h host) OpenCollector(ctx context.Context, c config.Collector, former fsm.CollectorID) (func(context.Context) error, error) {
	r, err := h.inboxes.open(ctx, c, former, h.notReady() == reasonStarting)
	return func(ctx context.Context) error { return h.inboxes.remove(ctx, r) }, err
}

// DownChanged implements network.Host.
func (h host) DownChanged() { h.outboxes.setDown() }

// Fail implements network.Host.
func (h host) Fail(err error) { h.fail(err) }

// tellLoop logs the node's troubles. A hung disk cannot block it.
func (n *Node) tellLoop() {
	n.troubles.loop(n.life.Done(), func() []trouble {
		_, all := n.report()
		return all
	})
}

// routeLoop gives the uploaders every new table.
func (n *Node) routeLoop() {
	for {
		_, changed := n.network.Table()
		n.outboxes.route()
		select {
		case <-n.life.Done():
			return
		case <-changed:
		}
	}
}

// placeLoop detects outboxes and inboxes whose directories were replaced, and switches to the new
// directories. It also samples the free space of their disks.
func (n *Node) placeLoop() {
	pause := placePause
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		n.noteRoom(roomAt(n.cfg.DataDir))
		select {
		case <-n.life.Done():
			return
		case <-n.outboxes.moved:
			pause = movedPause
		case <-timer.C:
			n.inboxes.follow(n.life)
			n.outboxes.follow()
			n.saveMounts()
			pause = min(2*pause, placePause)
		}
		timer.Reset(pause)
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
func (n *Node) Gone() <-chan struct{} { return n.network.Gone() }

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
// this node. It then closes the network, while other nodes still respond. The admin API closes last,
// so that it can report on the shutdown. Finally the lock is released.
func (n *Node) Close() error { return n.close() }

func (n *Node) closeAll() error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTime)
	defer cancel()
	n.setReason(reasonStopping)
	n.stop()
	n.reloading.Lock()
	//lint:ignore SA2001 the one that runs has ended now, and none begins after it
	n.reloading.Unlock()
	n.loops.Wait()
	var errs []error
	if n.outboxes != nil { // implies that openDataDir succeeded
		n.network.StopRegistering()
		errs = append(errs, n.outboxes.closePending(ctx), n.outboxes.close(ctx), sideBySide(ctx, n.inboxes.all()), n.network.Close())
	}
	if n.mounts != nil {
		n.saveMounts()
	}
	errs = append(errs, n.history.Close())
	if n.admin != nil {
		errs = append(errs, n.admin.Close(ctx))
	}
	if n.outboxes != nil {
		errs = append(errs, n.network.Forget())
	}
	if n.lock != nil {
		errs = append(errs, n.lock.Close())
	}
	return errors.Join(errs...)
}

// sideBySide closes roles concurrently, so that they share the drain timeout.
func sideBySide[R interface{ Close(context.Context) error }](ctx context.Context, roles []R) error {
	errs := make([]error, len(roles))
	var wg sync.WaitGroup
	for i, r := range roles {
		wg.Go(func() { errs[i] = r.Close(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (n *Node) accessConfig() access.Config {
	c := n.cfg
	names := append([]string{c.Name, c.Advertise}, c.HTTPNames...)
	if host, _, err := net.SplitHostPort(c.HTTP); err == nil {
		names = append(names, host) // no interface lists all of 127.0.0.0/8
	}
	return access.Config{
		Name: c.Name, DataDir: c.DataDir, HostNames: names, Static: c.Kind() == config.KindStatic, Servers: c.Network.Servers,
		Identity: n.id, Settings: accessSettings(c), Logger: n.log,
	}
}

func accessSettings(c config.Config) access.Settings {
	return access.Settings{Security: c.Security, Insecure: c.Insecure}
}

// Unproved implements network.Host.
func (h host) Unproved() error { return h.access.CertificateErr() }

// ShownToken implements network.Host.
func (h host) ShownToken(ctx context.Context) string { return access.TokenID(ctx) }

// warningLoop refreshes the configuration warnings daily.
func (n *Node) warningLoop() {
	tick := time.NewTicker(24 * time.Hour)
	defer tick.Stop()
	for {
		select {
		case <-n.life.Done():
			return
		case <-tick.C:
			n.noteConfig(nil)
		}
	}
}
