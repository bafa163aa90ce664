package fleet

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// GatewayConfig configures a Gateway. All fields are required.
type GatewayConfig struct {
	Kind   config.NetworkKind
	NodeID string
	Table  func() (fsm.Table, <-chan struct{})
	// Members returns the host:port of the admin API of each other live member, by node id.
	Members func() map[string]string
	Access  *access.Control
	// Outgoing holds the node's credentials.
	Outgoing httpapi.Access
}

// Gateway holds the tunnels of sites on a member, and connects the member and other callers to them. On
// other kinds of nodes it only rejects requests. Safe for concurrent use.
type Gateway struct {
	cfg       GatewayConfig
	endpoints tunnel.Endpoints
	tunnels   *tunnel.Gateway // nil unless the node is a member

	mu      sync.Mutex
	clients map[string]*httpapi.Client // for the admin APIs of sites, by node id
}

// NewGateway returns the gateway of a node. The caller must close it.
func NewGateway(cfg GatewayConfig) *Gateway {
	g := &Gateway{cfg: cfg, clients: map[string]*httpapi.Client{}}
	if cfg.Kind == config.KindMember {
		g.tunnels = tunnel.NewGateway(tunnel.GatewayConfig{
			NodeID:        cfg.NodeID,
			Table:         g.table,
			Members:       cfg.Members,
			Endpoints:     &g.endpoints,
			Access:        cfg.Outgoing,
			Authorize:     cfg.Access.Authorize,
			Authenticates: keyring.IsClient,
		})
	}
	return g
}

func (g *Gateway) table() fsm.Table {
	table, _ := g.cfg.Table()
	return table
}

// ToCollectors returns the credentials and the route for a member's connections to collectors.
func (g *Gateway) ToCollectors() httpapi.Access {
	out := g.cfg.Outgoing
	out.Route = g.tunnels.Dial
	return out
}

// Listen returns the listener for the tunnels to a member's collector, or nil in a network without a
// network key. exclusive is false, because the collector opens a port too.
func (g *Gateway) Listen(id fsm.CollectorID) (ln net.Listener, exclusive bool) {
	if g.cfg.Access.Guard() == nil {
		return nil, false
	}
	return g.endpoints.Listen(string(id)), false
}

// Close closes all tunnels. Call it after the uploaders and the collectors have stopped.
func (g *Gateway) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range g.clients {
		c.Close()
	}
	if g.tunnels != nil {
		g.tunnels.Close()
	}
}

// maxClients limits the clients that SiteClient keeps.
const maxClients = 256

// SiteClient returns a client for the admin API of a site, which the Gateway owns. Its requests fail
// with ErrUnreachable if the site has no open tunnel.
func (g *Gateway) SiteClient(node string) (*httpapi.Client, error) {
	if g.tunnels == nil || g.cfg.Access.Guard() == nil || !keyring.IsClient(node) {
		return nil, errors.New("only members can query a site, and only if it has a token and network.tunnel")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if c := g.clients[node]; c != nil {
		return c, nil
	}
	if len(g.clients) >= maxClients {
		for _, c := range g.clients {
			c.Close()
		}
		clear(g.clients)
	}
	c, err := httpapi.NewSiteClient(g.ToCollectors(), httpapi.AddressOf(node, tunnel.AdminAddress(node)))
	if err == nil {
		g.clients[node] = c
	}
	return c, err
}

// Admission decides whether a site may open a tunnel; see [Clones.BeginTunnel].
type Admission func(r *admin.Request, node string) (life context.Context, end func(), err error)

// Handlers returns the gateway's handlers of the admin API. On a client node they reject every request,
// and a static network has none.
func (g *Gateway) Handlers(admit Admission) admin.Handlers {
	if g.cfg.Kind == config.KindStatic {
		return nil
	}
	handlers := admin.Handlers{
		"GET /v1/tunnel":           g.parkIf(admit),
		"GET /v1/tunnel/{address}": admin.FromHTTP(http.HandlerFunc(g.tunnels.Connect)),
		"GET /v1/tunnels":          g.serveTunnels,
		"GET /v1/tunnels/{node}":   g.serveParked,
		"GET /v1/reach/{address}":  g.serveReach,
	}
	if g.tunnels == nil {
		for pattern := range handlers {
			handlers[pattern] = notAGateway
		}
	}
	return handlers
}

func (g *Gateway) parkIf(admit Admission) admin.Handler {
	return func(w http.ResponseWriter, r *admin.Request) error {
		life, end, err := admit(r, r.URL.Query().Get("node"))
		if err != nil {
			return err
		}
		defer end()
		g.tunnels.Park(life, w, r.Request)
		return nil
	}
}

func (g *Gateway) serveTunnels(w http.ResponseWriter, r *admin.Request) error {
	return admin.WriteLarge(w, r, g.tunnels.Tunnels(r.URL.Query().Get("version")))
}

func (g *Gateway) serveParked(w http.ResponseWriter, r *admin.Request) error {
	return admin.WriteJSON(w, g.tunnels.Parked(r.PathValue("node"), r.URL.Query().Get("via")))
}

func (g *Gateway) serveReach(w http.ResponseWriter, r *admin.Request) error {
	reach, err := g.tunnels.Reach(r.Request)
	if err != nil {
		return err
	}
	return admin.WriteJSON(w, reach)
}

func notAGateway(http.ResponseWriter, *admin.Request) error {
	return httpapi.Problemf(httpapi.ErrClientOnly, "only members are gateways")
}
