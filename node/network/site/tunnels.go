package site

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
)

// Network is the part of the node's network that Tunnels uses. See network.Network.
type Network interface {
	Table() (fsm.Table, <-chan struct{})
	AtServer(ctx context.Context, do func(context.Context, *httpapi.Client) error) error
	Outage() error
	Resumed() <-chan struct{}
	KeepAlive() *dial.KeepAlive
}

// TunnelsConfig configures Tunnels. All fields are required.
type TunnelsConfig struct {
	Node    config.Config
	NodeID  string
	Network Network
	Access  *access.Control
	Roster  *Roster // nil unless the node is a client with a token
	// OptedOut reports whether the site has "managed: false" now. A reload can change that.
	OptedOut func() bool
	// Outgoing holds the node's credentials, and its route to the servers.
	Outgoing httpapi.Access
	Logger   *slog.Logger
}

// Tunnels carries the connections of a client node to and from collectors. With network.tunnel, it holds the
// site's tunnels and serves the admin API to members. Otherwise it asks a server whether the node's
// collectors are reachable. It does nothing on other kinds of nodes. Safe for concurrent use.
type Tunnels struct {
	cfg       TunnelsConfig
	endpoints *tunnel.Endpoints
	site      *tunnel.Site   // nil without network.tunnel
	dialer    *tunnel.Dialer // nil unless the node is a client
	reach     reachability
	remedies  config.TokenRemedies

	remote  *access.Server // the admin API for members; nil until a site starts
	stop    context.CancelFunc
	running sync.WaitGroup
}

// NewTunnels returns the tunnels of a node without connecting. The caller must close them.
func NewTunnels(cfg TunnelsConfig) *Tunnels {
	t := &Tunnels{cfg: cfg, endpoints: new(tunnel.Endpoints), remedies: cfg.Node.TokenRemedies(), stop: func() {}}
	settings := cfg.Node.Network
	var selector tunnel.Selector
	if cfg.Roster != nil {
		selector = cfg.Roster
	}
	if cfg.Node.Kind() == config.KindClient {
		t.dialer = &tunnel.Dialer{
			Servers:  settings.Servers,
			Selector: selector,
			Access:   cfg.Outgoing,
			Always:   settings.Tunnel,
			Outage:   cfg.Network.Outage,
		}
	}
	if settings.Tunnel {
		t.site = tunnel.NewSite(tunnel.SiteConfig{
			NodeID:    cfg.NodeID,
			Servers:   settings.Servers,
			Selector:  selector,
			Access:    cfg.Outgoing,
			Interval:  settings.Heartbeat,
			Endpoints: t.endpoints,
			KeepAlive: cfg.Network.KeepAlive(),
			Ready:     cfg.Access.CertificateErr,
			Outage:    cfg.Network.Outage,
			Resumed:   cfg.Network.Resumed,
			Logger:    cfg.Logger.With("component", "tunnel"),
		})
	}
	return t
}

// ToCollectors returns the credentials and the route for connections to collectors.
func (t *Tunnels) ToCollectors() httpapi.Access {
	out := t.cfg.Outgoing
	if t.dialer != nil {
		out.Route = t.route
	}
	return out
}

func (t *Tunnels) route(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	if node, _ := tunnel.SiteOf(address); node == t.cfg.NodeID {
		table, _ := t.cfg.Network.Table()
		if c, listed := tunnel.CollectorAt(table, address); listed {
			return t.endpoints.Dial(d.From, string(c.ID), address)
		}
	}
	return t.dialer.Dial(ctx, d, address)
}

// Listen returns the listener for the tunnels to a collector, or nil if no tunnel can lead to this
// node. exclusive reports that the collector must not open a port.
func (t *Tunnels) Listen(id fsm.CollectorID) (ln net.Listener, exclusive bool) {
	if t.site == nil {
		return nil, false
	}
	return t.endpoints.Listen(string(id)), true
}

// Start opens the tunnels of a site, or starts to test the addresses of another client node. admin
// returns the admin API for requests that arrive through a tunnel. They end with base.
func (t *Tunnels) Start(base context.Context, admin func(httpapi.Authorize) http.Handler) {
	ctx, stop := context.WithCancel(context.Background()) // uploads in flight outlast base
	t.stop = stop
	switch {
	case t.site != nil:
		t.remote = access.NewServer(base, admin(t.authorizeRemote), t.cfg.Logger)
		t.remote.Start(t.cfg.Access.Guard().ListenAll(t.endpoints.Listen(tunnel.AdminName)), func(error) {}) // this listener cannot fail
		t.running.Go(func() { t.site.Run(ctx) })
	case t.dialer != nil:
		t.running.Go(func() { t.reachLoop(base) })
	}
}

// Close closes all tunnels. Call it after the context of Start has ended, and after the uploaders and
// the collectors have stopped.
func (t *Tunnels) Close(ctx context.Context) (err error) {
	if t.remote != nil {
		err = t.remote.Close(ctx)
	}
	t.stop()
	t.running.Wait()
	return err
}
