package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/proxy"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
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

// RemedyProxy is the remedy for a client node whose proxy denies its connections.
const RemedyProxy = "correct network.proxy and restart this node, or let the proxy allow CONNECT to the port of the servers"

// RemedyPassThrough is the remedy for a proxy that alters the connections to the servers.
const RemedyPassThrough = "check network.servers, and let every proxy on the way pass TCP through unchanged; the node then connects by itself"

// Statuses returns the state of a site's tunnel to each server, or nil on other nodes.
func (t *Tunnels) Statuses() (all []httpapi.TunnelStatus) {
	if t.site == nil {
		return nil
	}
	for _, s := range t.site.States() {
		status := httpapi.TunnelStatus{Server: s.Server, Connected: s.Err == nil}
		if s.Err != nil {
			status.Error = s.Cause()
		}
		all = append(all, status)
	}
	return all
}

// Condition reports a site that has no open tunnel. The site is stuck if no retry can open one.
func (t *Tunnels) Condition() spool.Condition {
	if t.site == nil {
		return spool.Condition{}
	}
	var causes []string
	var remedy message.Text
	lasting := true
	for _, s := range t.site.States() {
		if s.Err == nil {
			return spool.Condition{}
		}
		causes = append(causes, fmt.Sprintf("%s: %s", s.Server, s.Cause()))
		remedy = t.remedyFor(s.Err)
		lasting = lasting && remedy != nil
	}
	reason := fmt.Sprintf("no tunnel is open (%s)", strings.Join(causes, "; "))
	if lasting {
		return spool.Stuck(spool.CodeNetwork, reason, remedy)
	}
	return spool.Waiting(spool.CodeNetwork, reason, "if this persists, check the link to the servers; the tunnels reconnect by themselves")
}

// remedyFor returns what an operator must do about a tunnel's error, or nil if a retry may succeed.
func (t *Tunnels) remedyFor(err error) message.Text {
	switch {
	case errors.Is(err, httpapi.ErrClone):
		return httpapi.CloneRemedy()
	case errors.Is(err, proxy.ErrDenied):
		return message.Of(RemedyProxy)
	case keyring.IsProxyFault(err):
		return message.Of(RemedyPassThrough)
	case errors.Is(err, httpapi.ErrNoToken):
		return t.remedies.Rejected()
	}
	return nil
}

// RegistrationErr returns why a site may not register its collectors at a server now, or nil. The tunnel to
// that server must be open, because the registration of an absent collector ends the backoff of its senders, which
// then connect at once.
func (t *Tunnels) RegistrationErr(server string) error {
	if t.site != nil && !t.site.IsOpen(server) {
		return fmt.Errorf("waiting for a tunnel to %s", server)
	}
	return nil
}

// InboxCondition reports a collector of this node that senders cannot reach. contacted is when a
// sender last did, or zero.
func (t *Tunnels) InboxCondition(id fsm.CollectorID, contacted time.Time) spool.Condition {
	if t.site != nil {
		return t.Condition()
	}
	failure, found := t.reach.failureOf(id)
	if !found || contacted.After(failure.since.Add(-contactGrace)) { // senders on its own LAN may be enough
		return spool.Condition{}
	}
	remedy := "set `network.tunnel: true` on this node and restart it; or open that port, and set `advertise` to an address that senders can reach"
	if t.cfg.Access.Guard() == nil {
		remedy += ". A tunnel needs a network key and a token"
	}
	c := spool.Stuck(spool.CodeAddress, message.Format("server %s cannot connect to inbox %s at %s, and no sender has reached it", failure.server, message.Inbox(id), failure.address), remedy)
	c.Since = failure.since
	return c
}

// authorizeRemote authorizes a request to a site's admin API that arrives through a tunnel.
func (t *Tunnels) authorizeRemote(r *http.Request, right httpapi.Right, _ string) error {
	switch {
	case !t.cfg.Access.Guard().PeerOf(r.TLS).Member:
		return fmt.Errorf("%w: only members may query a site through its tunnel", httpapi.ErrForbidden)
	case right == httpapi.RightRead || right == httpapi.RightFollow || t.cfg.Node.Network.RemoteAdmin:
		return nil
	case t.cfg.OptedOut():
	case r.URL.Path == "/v1/queues/move", r.URL.Path == "/v1/queues/drop":
		return t.authorizeQueueChange(r)
	case r.URL.Path == "/v1/failed/retry": // the jobs go where they went before
		return nil
	case r.URL.Path == "/v1/resend":
		return t.authorizeResend(r)
	}
	return fmt.Errorf("%w: site %s is read-only through its tunnel; run the command on the site, or set network.remote_admin there and restart it",
		httpapi.ErrForbidden, t.cfg.Node.Name)
}

// peekBody decodes the body of r, whose size the server has limited, and leaves a copy for the handler.
func peekBody[T httpapi.QueueChange | httpapi.Resend](r *http.Request) (request T, _ error) {
	body, err := io.ReadAll(r.Body)
	r.Body = io.NopCloser(bytes.NewReader(body))
	if err != nil || json.Unmarshal(body, &request) != nil {
		return request, httpapi.Problemf(httpapi.ErrInvalid, "the body is not valid for this request")
	}
	return request, nil
}

// authorizeResend permits a resend by the site's own rules, and limits the request to the files that the site has meant
// to send.
func (t *Tunnels) authorizeResend(r *http.Request) error {
	resend, err := peekBody[httpapi.Resend](r)
	if err != nil {
		return err
	}
	if resend.IgnoreRules {
		return fmt.Errorf("%w: site %s does not let members ignore its rules; run the command on the site", httpapi.ErrForbidden, t.cfg.Node.Name)
	}
	resend.OmitsSkipped = true
	body, err := json.Marshal(resend)
	r.Body = io.NopCloser(bytes.NewReader(body))
	r.ContentLength = int64(len(body))
	return err
}

// authorizeQueueChange permits a move or a drop only if the queue has lost its collector. That gives a member no new
// power over the files, because it could register that collector and receive them.
func (t *Tunnels) authorizeQueueChange(r *http.Request) error {
	change, err := peekBody[httpapi.QueueChange](r)
	if err != nil {
		return err
	}
	if err := change.Check(); err != nil {
		return err
	}
	return t.checkStranded(change.Queue)
}

// Accepts reports whether the site would run a command that a member forwards through the tunnel.
func (t *Tunnels) Accepts(c message.Command) bool {
	switch {
	case t.site == nil:
		return false
	case t.cfg.Node.Network.RemoteAdmin, c.Name == "dead ls", c.Name == "queue ls":
		return true
	case c.Name == "resend":
		return !t.cfg.OptedOut()
	}
	changesQueue := c.Name == "queue move" || c.Name == "queue drop"
	return changesQueue && !t.cfg.OptedOut() && t.checkStranded(c.Queue()) == nil
}

// checkStranded returns ErrForbidden unless a queue has lost its collector.
func (t *Tunnels) checkStranded(queue string) error {
	cluster, _, _ := httpapi.CutQueueName(queue)
	table, _ := t.cfg.Network.Table()
	switch name := t.cfg.Node.Name; {
	case !t.cfg.Access.MaySend(cluster): // the site's table then lacks the cluster, even if it has collectors
		return message.Errorf("%w: site %s may not send to cluster %s, and keeps the files until that right returns; run %s",
			httpapi.ErrForbidden, name, cluster, message.RunOnMember("sites set", message.Site(name)).With("--send", message.Cluster(cluster)))
	case table.Index == 0 || !httpapi.IsStranded(table, httpapi.CollectorNames{}, queue):
		return fmt.Errorf("%w: site %s lets members change only a queue whose inbox has left the table; remove the inbox first, or run the command on the site",
			httpapi.ErrForbidden, name)
	}
	return nil
}
