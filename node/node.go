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
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// drainTime bounds how long Close waits for requests that are under way.
const drainTime = 10 * time.Second

// Node is one running node: its admin API, its collectors and its uploaders.
// All methods are safe for concurrent use.
type Node struct {
	cfg  config.Config // as the node was opened with
	log  *slog.Logger
	lock *os.File
	id   *datadir.Keeper
	life context.Context // of requests and loops; ends when close begins
	stop context.CancelFunc
	security

	network  *network.Network
	history  *history.Log // nil when none is kept
	outboxes *outboxes
	inboxes  *inboxes
	mounts   *mounts
	admin    *server
	loops    sync.WaitGroup
	troubles troubleLog
	failed   chan error   // capacity 1: the node can't go on
	close    func() error // does what Close says, once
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
	n.reloading.Lock() // a reload that comes meanwhile waits until all is open
	defer func() {
		if err != nil {
			n.stop() // and does nothing then
		}
		n.reloading.Unlock()
		if err != nil {
			err = errors.Join(err, n.Close())
		}
	}()
	if err := n.openDataDir(); err != nil {
		return nil, err
	}
	// The admin API is first, so that a start that takes long explains itself.
	if err := n.openAdmin(ctx); err != nil {
		return nil, err
	}
	if err := n.network.Open(ctx, n.Addr()); err != nil {
		return nil, err
	}
	// Collectors come before uploaders: a node that relays to itself finds them.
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
	if n.guard != nil {
		n.loops.Go(n.tokenLoop)
	}
	if n.client != nil {
		n.loops.Go(n.certifyLoop)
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

// openDataDir makes the data directory, locks it and counts the start. It reads what an
// earlier run has left there for each part.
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
	switch {
	case n.cfg.Security.Keys != nil:
		n.guard = n.newGuard(keyring.NewMember(n.cfg.Security.Keys, hostsOf(n.cfg)))
		n.guard.UseCertificate(n.cfg.Security.HTTPS.Certificate)
	case n.cfg.Security.Token != "":
		if err := n.openClient(); err != nil {
			return err
		}
	}
	if err := n.keepToken(); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	if n.network, err = network.New(n.cfg, n.id, host{n}, n.log, n.guard, n.access()); err != nil {
		return err
	}
	if n.history, err = history.Open(filepath.Join(dir, datadir.HistoryDir), n.cfg.Log.HistoryBytes, func() int64 { return spareAt(dir) }, n.log); err != nil {
		n.log.Warn("no history of files is kept, so 'trace' knows only where they are", "err", err)
	}
	if n.mounts, err = openMounts(dir); err != nil {
		return err
	}
	if n.inboxes, err = newInboxes(n); err != nil {
		return err
	}
	n.outboxes, err = newOutboxes(n.life, n.cfg, n.id.Get().NodeID, n.network, n.log, n.access(), n.history, n.mounts)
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
	guard, authorize := n.adminGuard()
	n.admin = newServer(httpapi.NewAdmin(httpapi.AdminConfig{
		Node: n, Network: n.network.API(), Overview: overview{n}, Page: page.New(overview{n}, authorize), Tokens: tokens{n}, Registry: registry, Hosts: hosts, Authorize: authorize, Certify: n.certifier(),
		Logger: n.log.With("component", "admin"),
	}), n.log)
	n.admin.BaseContext = func(net.Listener) context.Context { return n.life }
	n.admin.start(guard.ListenAll(ln), func(err error) { n.fail(fmt.Errorf("admin API stopped: %w", err)) })
	return nil
}

// host is the node as its network sees it.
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

// tellLoop has the log tell how all stands, which no disk can hold up.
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

// placeLoop looks whether outboxes and inboxes are still the directories at their paths, and goes on
// with those that are there now. It also looks how much room their disks have.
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
func (n *Node) Addr() string { return n.admin.addr }

// Failed yields an error when the node can't go on; then Close it.
func (n *Node) Failed() <-chan error { return n.failed }

func (n *Node) fail(err error) {
	select {
	case n.failed <- err:
	default:
	}
}

// Gone is closed when the node has left its network for good; then Close it.
func (n *Node) Gone() <-chan struct{} { return n.network.Gone() }

// Table returns who collects for which cluster, as the node knows it now.
func (n *Node) Table() fsm.Table {
	t, _ := n.network.Table()
	return t
}

// Close stops the node and returns when all of it has stopped. The order: be unready, so that
// nobody new comes; end the loops, and long polls, which would hold up the admin API; stop
// registering, which opens collectors; stop the uploaders, whose last requests may go to our own
// collectors; then the collectors; then the part in the network, while others still answer; last
// the admin API, which can tell about the stop till then, and the lock.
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
	if n.outboxes != nil { // then all that was read from the data directory is there
		n.network.StopRegistering()
		errs = append(errs, n.outboxes.closePending(ctx), n.outboxes.close(ctx), sideBySide(ctx, n.inboxes.all()), n.network.Close())
	}
	if n.mounts != nil {
		n.saveMounts()
	}
	errs = append(errs, n.history.Close())
	if n.admin != nil {
		errs = append(errs, n.admin.close(ctx))
	}
	if n.outboxes != nil {
		errs = append(errs, n.network.Forget())
	}
	if n.lock != nil {
		errs = append(errs, n.lock.Close())
	}
	return errors.Join(errs...)
}

// sideBySide closes roles, which share the time to drain.
func sideBySide[R interface{ Close(context.Context) error }](ctx context.Context, roles []R) error {
	errs := make([]error, len(roles))
	var wg sync.WaitGroup
	for i, r := range roles {
		wg.Go(func() { errs[i] = r.Close(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}
