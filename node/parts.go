package node

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/node/history/deadletter"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/internal/display"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/diskguard"
	"github.com/bucket-relay/bucket-relay/node/network"
	"github.com/bucket-relay/bucket-relay/node/network/fleet"
	"github.com/bucket-relay/bucket-relay/node/network/site"
	"github.com/bucket-relay/bucket-relay/node/receiving"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/node/status"
	"github.com/bucket-relay/bucket-relay/node/status/notify"
	"github.com/bucket-relay/bucket-relay/node/status/query"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// openParts creates and locks the data directory and increments the start count. It then constructs
// each part with the state that an earlier run saved. The outboxes come last, because closeAll
// takes a non-nil n.outboxes to mean that all these parts exist.
func (n *Node) openParts() error {
	if err := n.lockDataDir(); err != nil {
		return err
	}
	if err := n.openCredentials(); err != nil {
		return err
	}
	if err := n.newNetwork(); err != nil {
		return err
	}
	n.openHistory()
	if err := n.openMounts(); err != nil {
		return err
	}
	if err := n.newInboxes(); err != nil {
		return err
	}
	return n.newOutboxes()
}

// lockDataDir creates the data directory, and locks it against a second process.
func (n *Node) lockDataDir() (err error) {
	dir := n.cfg.DataDir
	if err := safepath.MkdirAll(dir, 0o750); err != nil {
		return fmt.Errorf("data_dir: %w", err)
	}
	n.lock, err = datadir.Lock(filepath.Join(dir, datadir.LockFile))
	if err != nil {
		return spool.ErrorAt("data_dir", dir, err)
	}
	return nil
}

// openCredentials opens the identity and access control, and applies the rights of the node's token to the
// configuration. The node id is final only after this step, because access.Open sets the id of a client node.
func (n *Node) openCredentials() (err error) {
	n.id, err = n.openIdentity()
	if err != nil {
		return err
	}
	n.access, err = access.Open(n.accessConfig())
	if err != nil {
		return err
	}
	n.cfg = n.withRights(n.cfg)
	n.inForce = n.cfg
	return nil
}

// newNetwork constructs the network and both ends of the tunnels: a site's tunnels and a member's gateway.
func (n *Node) newNetwork() (err error) {
	nodeID := n.id.Get().NodeID
	outgoing := n.access.Outgoing()
	outgoing.Route, err = proxy.Route(string(n.cfg.Network.Proxy))
	if err != nil {
		return fmt.Errorf("network.proxy: %w", err)
	}
	n.network, err = network.New(n.cfg, n.id, host{n}, n.log, n.access.Guard(), outgoing)
	if err != nil {
		return err
	}
	n.logging.names.Store(n.network.Names())
	n.access.Attach(n.network)
	n.tunnels = site.NewTunnels(site.TunnelsConfig{
		Node:     n.cfg,
		NodeID:   nodeID,
		Network:  n.network,
		Roster:   n.network.Roster(),
		Access:   n.access,
		Outgoing: outgoing,
		Logger:   n.log,
		OptedOut: func() bool { return n.config().Managed.Off },
	})
	n.gateway = fleet.NewGateway(fleet.GatewayConfig{
		Kind:     n.cfg.Kind(),
		NodeID:   nodeID,
		Table:    n.network.Table,
		Members:  n.network.Gateways,
		Access:   n.access,
		Outgoing: outgoing,
	})
	return nil
}

// openHistory opens the file history. If that fails, the node runs without it.
func (n *Node) openHistory() {
	dir := n.cfg.DataDir
	usable := func() int64 { return diskguard.SpaceAt(dir).UsableBytes() }
	n.history, n.historyErr = history.Open(history.Config{
		Dir:        filepath.Join(dir, datadir.HistoryDir),
		LimitBytes: n.cfg.Log.HistoryBytes,
		Keep:       n.cfg.Log.HistoryKeep,
		FreeBytes:  usable,
		FirstStart: n.id.Get().Incarnation == 1,
		Logger:     n.log,
		Observe:    n.recordTransfers,
		OnRemoval:  n.network.Names().ForgetWorkers,
	})
	if n.historyErr != nil {
		n.log.Warn("cannot open the file history; trace shows only the current locations of files", "err", n.historyErr)
	}
	n.network.Collectors.OnSuccession(n.history.Succeed)
}

// openMounts reads the mount records, and prepares the checks of directories that inboxes and outboxes share.
func (n *Node) openMounts() (err error) {
	n.mounts, err = diskguard.OpenMounts(n.cfg.DataDir)
	if err != nil {
		return err
	}
	n.markDirectories()
	n.own = disk.NewOwn(n.cfg.OwnPaths())
	return nil
}

// newInboxes constructs the receiving role, with the recorder of traffic and a worker's cache. It opens no inbox yet.
func (n *Node) newInboxes() (err error) {
	listen := n.tunnels.Listen
	if n.cfg.Kind() == config.KindMember {
		listen = n.gateway.Listen
	}
	n.activity = status.NewRecorder()
	n.cache = n.newCache()
	n.inboxes, err = receiving.New(n.life, receiving.Config{
		Machine:        n.env.Machine,
		DataDir:        n.cfg.DataDir,
		Backlog:        n.id.Backlog(),
		NodeID:         n.id.Get().NodeID,
		NetworkID:      n.network.ID,
		Network:        n.network.Collectors,
		Guard:          n.access.Guard(),
		Authorize:      n.authorizeUpload,
		Identify:       n.access.Sender,
		IsOwnHost:      n.access.IsInboxHost,
		IsStranger:     n.access.IsStranger,
		KeyScope:       n.access.KeyScope,
		MayCollect:     n.access.MayCollect,
		Tunnels:        listen,
		Mounts:         n.mounts,
		History:        n.history,
		Arrived:        n.activity.CountArrival,
		Fail:           n.fail,
		Logger:         n.log,
		IsMember:       n.cfg.Kind() == config.KindMember,
		OnMemberName:   n.network.Names().RecordSender,
		Own:            n.own,
		CheckDirectory: n.checkDirectory,
		AdminAddr:      n.Addr,
		Cache:          n.cache,
		DropResults:    n.dropResults,
		HeldJobs:       n.heldJobs,
		Syncs:          n.env.Syncs,
		Pause:          func(id fsm.CollectorID) (httpapi.Pause, bool) { return n.outboxes.CollectorPause(id) },
		Mode:           n.modeOf,
		Reopened:       func() { n.outboxes.Router.CollectorOpened() },

		ReplacementBehind: func(ctx context.Context, dir string) transfer.Replacement {
			return n.outboxes.ReplacementBehind(ctx, dir)
		},
	})
	return err
}

// newOutboxes constructs the sending role. It opens no outbox yet.
func (n *Node) newOutboxes() (err error) {
	toCollectors := n.tunnels.ToCollectors()
	if n.cfg.Kind() == config.KindMember {
		toCollectors = n.gateway.ToCollectors()
	}
	n.outboxes, err = sending.New(n.life, n.withJobs(sending.Config{
		Outboxes:       n.cfg.Uploaders,
		DataDir:        n.cfg.DataDir,
		NodeID:         n.id.Get().NodeID,
		NodeName:       n.cfg.Name,
		Network:        n.network,
		NodeNames:      n.network.Names().PresentNodes,
		Access:         toCollectors,
		Mounts:         n.mounts,
		Own:            n.own,
		History:        n.history,
		Logger:         n.log,
		MaySend:        n.access.MaySend,
		Remedies:       n.cfg.TokenRemedies(),
		Catalog:        n.catalog,
		NewRender:      func() func(message.Text) string { return n.viewer().View().Text },
		RetainingHere:  n.inboxes.AcknowledgingProcessed,
		CheckDirectory: n.checkDirectory,
		IsInbox:        n.isInbox,
		Poller:         n.env.Poller,
		Syncs:          n.env.Syncs,
		HasCollector:   n.inboxes.Has,
		Generation:     func() uint64 { return n.id.Get().NetworkGeneration },
		IsFirstStart:   n.isFirstStart,
		IsFirstDevice:  n.network.IsFirstDevice,
	}))
	if err != nil {
		return err
	}
	n.network.BeforeForeignTable(n.outboxes.Router.Restored.BeforeForeignTable)
	return nil
}

// connectReporting constructs the parts that only use other parts and need no closing.
func (n *Node) connectReporting() {
	name := n.cfg.Name
	nodeID := n.id.Get().NodeID
	isClient := n.cfg.Kind() == config.KindClient
	n.dead = deadletter.New(deadletter.Config{
		Sources:        []deadletter.Source{n.outboxes, n.inboxes},
		History:        n.history,
		CollectorNames: n.collectorNames,
		CountAtWorkers: n.outboxes.AwaitFailed,
	})
	n.notifier = notify.New(notify.Config{
		Node:    name,
		Machine: n.env.Machine,
		DataDir: n.cfg.DataDir,
		Proxy:   string(n.cfg.Network.Proxy),
		Peers:   n.reachableMembers,
		Logger:  n.log.With("component", "notify"),
	})
	n.notifier.Configure(n.cfg.Notify)
	n.expected = n.newMonitor()
	n.backups = n.openBackupCheck()
	n.reporter = status.NewReporter(status.Config{
		Name:         name,
		NodeID:       nodeID,
		DataDir:      n.cfg.DataDir,
		IsClient:     isClient,
		UsesToken:    n.access.UsesToken(),
		State:        n.state,
		Collectors:   n.network.Collectors,
		Departure:    n.network.Departure,
		Network:      n.network,
		Access:       n.access,
		Outboxes:     n.outboxes,
		Inboxes:      n.inboxes,
		Webhooks:     n.notifier,
		Tunnels:      n.tunnels,
		History:      n.history,
		HistoryErr:   n.historyErr,
		Expectations: n.expected,
		Viewer:       n.viewer(),
		Sources:      []status.Source{n.outboxes.Router, n.backups},
	})
	n.network.CompleteHealthWith(n.reporter.CompleteHealth)
	n.network.Departure.CheckWith(n.inboxes.LeftBehind)
	n.network.ReportWith(siteSource{samples: n.reporter.Sampler(), config: n.config, access: n.access, network: n.network, level: n.env.Level})
	tracer := trace.New(trace.Config{
		Name:          name,
		NodeID:        nodeID,
		History:       n.history,
		Locators:      []trace.Locator{n.outboxes, n.inboxes},
		NodeNames:     n.network.Names().PresentNodes,
		KnownNames:    n.network.Names().RecordedNodes,
		SenderAddress: n.inboxes.SenderAddress,
	})
	n.overview = query.New(query.Config{
		Name:             name,
		NodeID:           nodeID,
		IsClient:         isClient,
		Network:          n.network,
		Reporter:         n.reporter,
		Tracer:           tracer,
		SourceOf:         n.sourceOf,
		MarkLate:         n.expected.MarkLate,
		AuthorizeForward: n.access.AuthorizeForward,
		SiteClient:       n.gateway.SiteClient,
		Activity:         n.activity.Activity,
		Viewer:           n.viewer(),
		FailedCommand:    n.inboxes.FailedCommand,
		InvitedPools:     n.network.InvitedPools,
	})
}

// sourceOf resolves an absolute path for a trace. A directory that is both an outbox and an inbox counts as an outbox.
func (n *Node) sourceOf(path string) (trace.Source, bool) {
	if source, ok := n.outboxes.SourceOf(path); ok {
		return source, true
	}
	return n.inboxes.SourceOf(path)
}

// viewer describes the node to the code that renders conditions.
func (n *Node) viewer() display.Viewer {
	place := n.cfg.Place()
	place.Accepts = n.tunnels.Accepts
	return display.Viewer{
		Place: place,
		Names: n.collectorNames,
		Table: func() fsm.Table {
			table, _ := n.network.Table()
			return table
		},
	}
}

func (n *Node) accessConfig() access.Config {
	c := n.cfg
	names := append([]string{c.Name, c.Advertise}, c.HTTPNames...)
	if host, _, err := net.SplitHostPort(c.HTTP); err == nil {
		names = append(names, host) // an address such as 127.0.0.2 works although no interface lists it
	}
	for _, address := range c.SiteURLs() { // a link to the page may have such an address
		if u, err := url.Parse(address); err == nil {
			names = append(names, u.Hostname())
		}
	}
	return access.Config{
		Name:      c.Name,
		DataDir:   c.DataDir,
		HostNames: names,
		Static:    c.Kind() == config.KindStatic,
		Servers:   c.Network.Servers,
		Machine:   n.env.Machine,
		Identity:  n.id,
		Settings:  accessSettings(c),
		Logger:    n.log,
	}
}

func accessSettings(c config.Config) access.Settings {
	return access.Settings{Security: c.Security, Insecure: c.Insecure}
}

// collectorNames returns the names of the collectors in the node's table, and of those that have left it.
func (n *Node) collectorNames() httpapi.CollectorNames {
	return n.network.Names().Collectors(n.outboxes.FormerCollectors())
}

// catalog returns the resolver for the names of collectors and queues.
func (n *Node) catalog() httpapi.Catalog {
	table, _ := n.network.Table()
	catalog := httpapi.NewCatalog(table, n.collectorNames())
	catalog.Contested = httpapi.ContestedIDs(table, n.network.Names().PresentNodes())
	return catalog
}

// siteSource adapts the node's sampler to site.Source.
type siteSource struct {
	samples *status.Sampler
	config  func() config.Config
	access  *access.Control
	network *network.Network
	level   int // see Environment.Level
}

// Sampled implements site.Source.
func (s siteSource) Sampled() (httpapi.SiteReport, <-chan struct{}) {
	latest := s.samples.Latest()
	report := reportManaged(site.ReportOf(latest.Status, latest.Spools), s.config())
	report.Level = cmp.Or(s.level, fsm.LevelCurrent)
	report.FallbackExpires = s.access.FallbackExpiry()
	report.StoredKey = s.access.StoredKey()
	report.UnlistedRevocations = s.access.UnlistedRevocations()
	report.Reach = s.network.Reach()
	return report, latest.Outdated()
}

// Refresh implements site.Source.
func (s siteSource) Refresh() { s.samples.Sample() }

// host adapts a Node to network.Host.
type host struct{ *Node }

// OpenCollector implements network.Host. If another process has locked the inbox, that is an error
// only during the first start, because a second copy of a node must not register the same collector. Later the
// node keeps retrying instead.
func (h host) OpenCollector(ctx context.Context, c config.Collector, former fsm.CollectorID) (func(context.Context) error, error) {
	defer h.outboxes.Router.CollectorOpened()
	return h.inboxes.Open(ctx, c, former, h.state.Phase() == status.Starting && len(h.mounts.Saved()) == 0)
}

// Flowing implements network.Host.
func (h host) Flowing() []string { return h.reporter.WithoutLeader() }

// ToMembers implements network.Host.
func (h host) ToMembers() *dial.Machine { return h.access.ToMembers() }

// DownChanged implements network.Host.
func (h host) DownChanged() { h.outboxes.Router.SetDown() }

// Fail implements network.Host.
func (h host) Fail(err error) { h.fail(err) }

// RegistrationErr implements network.Host.
func (h host) RegistrationErr(server string) error {
	return cmp.Or(h.id.UnsavedID(), h.access.UnsavedKey(), h.access.CertificateErr(), h.tunnels.RegistrationErr(server))
}

// ShownToken implements network.Host.
func (h host) ShownToken(ctx context.Context) string { return access.TokenID(ctx) }
