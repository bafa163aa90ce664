package tunneling

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Network is the part of the node's network that Tunnels uses. See network.Network.
type Network interface {
	Table() (fsm.Table, <-chan struct{})
	// Gateways returns the host:port of the admin API of each other live member, by node id.
	Gateways() map[string]string
	AtServer(ctx context.Context, do func(context.Context, *httpapi.Client) error) error
	Outage() error
	Resumed() <-chan struct{}
	KeepAlive() *dial.KeepAlive
}

// Config configures Tunnels. All fields are required.
type Config struct {
	Node    config.Config
	NodeID  string
	Network Network
	Access  *access.Control
	// Outgoing holds the node's credentials, and its route to the servers.
	Outgoing httpapi.Access
	Logger   *slog.Logger
}

// Tunnels connects a node to sites, or a site to its network. Safe for concurrent use.
type Tunnels struct {
	cfg       Config
	endpoints *tunnel.Endpoints
	gateway   *tunnel.Gateway // nil unless the node is a member
	site      *tunnel.Site    // nil without network.tunnel
	dialer    *tunnel.Dialer  // nil unless the node is a client
	reach     reachability

	remote  *access.Server // the admin API for members; nil until a site starts
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	clients map[string]*httpapi.Client // for the admin APIs of sites, by node id
}

// New returns the tunnels of a node without connecting. The caller must close them.
func New(cfg Config) *Tunnels {
	t := &Tunnels{cfg: cfg, endpoints: new(tunnel.Endpoints), stop: func() {}, clients: map[string]*httpapi.Client{}}
	settings := cfg.Node.Network
	switch cfg.Node.Kind() {
	case config.KindMember:
		t.gateway = tunnel.NewGateway(tunnel.GatewayConfig{
			NodeID: cfg.NodeID, Table: t.table, Members: cfg.Network.Gateways, Endpoints: t.endpoints,
			Access: cfg.Outgoing, Authorize: cfg.Access.Authorize, Authenticates: keyring.IsClient,
		})
	case config.KindClient:
		t.dialer = &tunnel.Dialer{Servers: settings.Servers, Access: cfg.Outgoing, Always: settings.Tunnel, Outage: cfg.Network.Outage}
	}
	if settings.Tunnel {
		t.site = tunnel.NewSite(tunnel.SiteConfig{
			NodeID: cfg.NodeID, Servers: settings.Servers, Access: cfg.Outgoing, Interval: settings.Heartbeat, Endpoints: t.endpoints,
			KeepAlive: cfg.Network.KeepAlive(), Ready: cfg.Access.CertificateErr, Outage: cfg.Network.Outage, Resumed: cfg.Network.Resumed,
			Logger: cfg.Logger.With("component", "tunnel"),
		})
	}
	return t
}

func (t *Tunnels) table() fsm.Table {
	table, _ := t.cfg.Network.Table()
	return table
}

// ToCollectors returns the credentials and the route for connections to collectors.
func (t *Tunnels) ToCollectors() httpapi.Access {
	out := t.cfg.Outgoing
	switch {
	case t.gateway != nil:
		out.Route = t.gateway.Dial
	case t.dialer != nil:
		out.Route = t.dialFromClient
	}
	return out
}

func (t *Tunnels) dialFromClient(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	if node, _ := tunnel.SiteOf(address); node == t.cfg.NodeID {
		if c, listed := tunnel.CollectorAt(t.table(), address); listed {
			return t.endpoints.Dial(string(c.ID), address)
		}
	}
	return t.dialer.Dial(ctx, d, address)
}

// Listen returns the listener for the tunnels to a collector, or nil if no tunnel can lead to this
// node. exclusive reports that the collector must not open a port.
func (t *Tunnels) Listen(id fsm.CollectorID) (ln net.Listener, exclusive bool) {
	if t.site == nil && (t.gateway == nil || t.cfg.Access.Guard() == nil) {
		return nil, false
	}
	return t.endpoints.Listen(string(id)), t.site != nil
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
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.clients {
		c.Close()
	}
	if t.gateway != nil {
		t.gateway.Close()
	}
	return err
}

// authorizeRemote authorizes a request to a site's admin API that arrives through a tunnel.
func (t *Tunnels) authorizeRemote(r *http.Request, right httpapi.Right, _ string) error {
	switch {
	case !t.cfg.Access.Guard().PeerOf(r.TLS).Member:
		return fmt.Errorf("%w: only members may query a site through its tunnel", httpapi.ErrForbidden)
	case right != httpapi.RightRead && right != httpapi.RightFollow && !t.cfg.Node.Network.RemoteAdmin:
		return fmt.Errorf("%w: site %s is read-only through its tunnel; run the command on the site, or set network.remote_admin there and restart it",
			httpapi.ErrForbidden, t.cfg.Node.Name)
	}
	return nil
}

// maxClients limits the clients that SiteClient keeps.
const maxClients = 256

// SiteClient returns a client for the admin API of a site, which the Tunnels own. Its requests fail
// with ErrUnreachable if the site has no open tunnel.
func (t *Tunnels) SiteClient(node string) (*httpapi.Client, error) {
	if t.gateway == nil || t.cfg.Access.Guard() == nil || !keyring.IsClient(node) {
		return nil, errors.New("only members can query a site, and only if it has a token and network.tunnel")
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if c := t.clients[node]; c != nil {
		return c, nil
	}
	if len(t.clients) >= maxClients {
		for _, c := range t.clients {
			c.Close()
		}
		clear(t.clients)
	}
	c, err := httpapi.NewPeerClient(t.ToCollectors(), httpapi.AddressOf(node, tunnel.AdminAddress(node)))
	if err == nil {
		t.clients[node] = c
	}
	return c, err
}
