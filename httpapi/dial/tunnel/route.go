package tunnel

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// verifyTimeout limits the connection that verifies the address of a client node.
const verifyTimeout = time.Minute

// destination is a collector in the table, or the admin API of a site.
type destination struct {
	address   string
	site      string        // node id; empty unless the address is a site's
	collector fsm.Collector // zero for an admin API
	revoked   bool          // the token that registered the collector is revoked
	// outer may replace the caller's handshake if the collector is this member's own. It may be nil; see offeredState.
	outer *tls.ConnectionState
}

func (d destination) isAdmin() bool { return d.site != "" && d.collector.ID == "" }

// CollectorAt finds the collector with a host:port in a table.
func CollectorAt(table fsm.Table, address string) (fsm.Collector, bool) {
	host, _, _ := net.SplitHostPort(address) // an invalid address matches nothing
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if c.Address == host && c.HostPort() == address {
				return c, true
			}
		}
	}
	return fsm.Collector{}, false
}

// resolve returns the destination at an address, or ErrNotFound.
func (g *Gateway) resolve(address string) (destination, error) {
	site, isSite := SiteOf(address)
	if isSite && address == AdminAddress(site) {
		return destination{address: address, site: site}, nil
	}
	table := g.cfg.Table()
	c, listed := CollectorAt(table, address)
	namesOtherSite := isSite && c.Node != site
	if !listed || namesOtherSite {
		return destination{}, fmt.Errorf("%w: the gateway's table has no inbox at %.300q", httpapi.ErrNotFound, address)
	}
	to := destination{address: address, collector: c, revoked: table.IsRevoked(c.Token)}
	if isSite {
		to.site = site
	}
	return to, nil
}

// Dial is the [dial.Route] of the member itself. It reaches sites through their tunnels, and all other
// addresses directly.
func (g *Gateway) Dial(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	if _, isSite := SiteOf(address); !isSite {
		return d.Dial(ctx, address)
	}
	conn, err := g.dialSite(ctx, d, address)
	if p, ok := errors.AsType[*httpapi.Problem](err); ok {
		err = &gatewayError{causes: []string{describe(p)}, rejection: p} // no handshake has crossed a slow link
	}
	if err != nil {
		return nil, dialError(err)
	}
	return conn, nil
}

func (g *Gateway) dialSite(ctx context.Context, d dial.Dialer, address string) (net.Conn, error) {
	to, err := g.resolve(address)
	if err != nil {
		return nil, err
	}
	return g.open(ctx, d, to, hop{})
}

// open connects to a destination. If h.local is set, it uses no other gateway.
func (g *Gateway) open(ctx context.Context, d dial.Dialer, to destination, h hop) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(g.life, cancel)()
	switch c := to.collector; {
	case to.site != "":
		return g.openSite(ctx, d, to, h)
	case c.External:
		return g.openClient(ctx, d, to)
	case c.Node == g.cfg.NodeID:
		return g.openOwn(to)
	}
	return g.openMember(ctx, d, to, h.local)
}

// openOwn connects to a collector of this member.
func (g *Gateway) openOwn(to destination) (conn net.Conn, err error) {
	name := string(to.collector.ID)
	if to.outer != nil {
		conn, err = g.cfg.Endpoints.connectEnclosed(name, *to.outer)
	} else {
		conn, err = g.cfg.Endpoints.connect(name)
	}
	if err != nil {
		return nil, unreachable("%v", err)
	}
	return conn, nil
}

// openSite uses a tunnel to this gateway, or else a tunnel to another member.
func (g *Gateway) openSite(ctx context.Context, d dial.Dialer, to destination, h hop) (net.Conn, error) {
	conn, err := g.openParked(ctx, d, to, h.waiting)
	if moved, ok := errors.AsType[movedError](err); ok {
		if h.local {
			return nil, err
		}
		conn, err = g.follow(ctx, d, to, moved)
	}
	if err == nil {
		return conn, nil
	}
	if errors.Is(err, errNoEndpoint) {
		return nil, unreachable("the site is connected, but %v", err)
	}
	if err = unreachable("the site has no open tunnel"); to.isAdmin() {
		err = unreachable("the site has no open tunnel; if it does not set network.tunnel, run the command on its host")
	}
	if !h.local {
		g.others.search(slices.Collect(maps.Values(g.cfg.Members())), to.site, func(member string) bool {
			var failure error
			conn, failure = connectAt(ctx, g.cfg.Access, member, d, to.address, hop{local: true})
			if moved, ok := errors.AsType[movedError](failure); ok {
				conn, failure = g.follow(ctx, d, to, moved)
			}
			if _, rejected := errors.AsType[*httpapi.Problem](failure); rejected {
				err = failure
			}
			return failure == nil || ctx.Err() != nil
		})
	}
	switch {
	case conn != nil:
		return conn, nil
	case to.revoked:
		return nil, httpapi.ProblemOf(fmt.Errorf("%w: the site's token was revoked", httpapi.ErrTokenOver))
	}
	return nil, err
}

// openParked uses a tunnel to this gateway. It returns the errors of lot.connect.
func (g *Gateway) openParked(ctx context.Context, d dial.Dialer, to destination, waitingElsewhere int) (net.Conn, error) {
	p, err := g.parked.connect(ctx, to.site, string(to.collector.ID), waitingElsewhere)
	if err != nil {
		return nil, err
	}
	return newStream(p, dial.Relay{From: d.From, Address: to.address, Total: p.roundTrip, Stall: d.Stall}).timing, nil
}

// follow uses a tunnel that has moved. It moves again only if another caller has taken it first.
func (g *Gateway) follow(ctx context.Context, d dial.Dialer, to destination, moved movedError) (conn net.Conn, err error) {
	for {
		switch address := g.cfg.Members()[moved.member]; {
		case moved.member == g.cfg.NodeID:
			conn, err = g.openParked(ctx, d, to, moved.waiting)
		case address == "":
			return nil, errNotParked
		default:
			conn, err = connectAt(ctx, g.cfg.Access, address, d, to.address, hop{local: true, waiting: moved.waiting})
		}
		if !errors.As(err, &moved) {
			return conn, err
		}
	}
}

// openMember connects to the collector of another member through that member's gateway. The collector
// then allows for a slow link, and may listen on loopback.
func (g *Gateway) openMember(ctx context.Context, d dial.Dialer, to destination, local bool) (net.Conn, error) {
	if member := g.cfg.Members()[to.collector.Node]; member != "" && !local {
		conn, err := connectAt(ctx, g.cfg.Access, member, d, to.address, hop{local: true})
		if err != nil {
			return nil, unreachable("the gateway cannot connect through the inbox's node at %s: %s", member, describe(err))
		}
		return conn, nil
	}
	conn, err := d.Dial(ctx, to.address)
	if err != nil {
		return nil, unreachable("the gateway cannot connect to the inbox: %s", describe(err))
	}
	return conn, nil
}

// openClient connects to a collector on a client node with an open port. A token holder can register
// any address, including one that only members can reach. The gateway therefore first verifies that
// the node responds there, and then connects the caller to the same IP address.
func (g *Gateway) openClient(ctx context.Context, d dial.Dialer, to destination) (net.Conn, error) {
	at, err := g.verify(ctx, to.collector)
	if errors.Is(err, httpapi.ErrTokenOver) || errors.Is(err, httpapi.ErrPlainOnly) {
		return nil, err
	}
	const failure = "the gateway cannot connect to the inbox" // the cause would show the caller what runs at that address
	if err != nil {
		return nil, unreachable(failure)
	}
	conn, err := d.Dial(ctx, at)
	if err != nil {
		return nil, unreachable(failure)
	}
	return conn, nil
}

// verify opens an authenticated connection to the collector of a client node, and returns its IP
// address and port.
func (g *Gateway) verify(ctx context.Context, c fsm.Collector) (string, error) {
	if !g.cfg.Authenticates(c.Node) {
		return "", fmt.Errorf("%w; a gateway connects only to inboxes with a network key or a token", httpapi.ErrPlainOnly)
	}
	ctx, cancel := context.WithTimeout(ctx, verifyTimeout)
	defer cancel()
	conn, err := g.cfg.Access.Secure(ctx, httpapi.AddressOf(c.Node, c.HostPort()),
		dial.Dialer{From: g.cfg.Access.From, Timeout: connectTimeout}.Dial)
	if err != nil {
		return "", err
	}
	defer dial.Abort(conn)
	if _, encrypted := dial.Unwrap[handshaker](conn); !encrypted { // the fallback of `insecure: true`
		return "", errors.New("the peer does not use encryption")
	}
	return conn.RemoteAddr().String(), nil
}

// handshaker is a TLS connection.
type handshaker interface {
	net.Conn
	HandshakeContext(ctx context.Context) error
}

// Reach tests whether this member can connect to the caller's collector at the path value "address".
func (g *Gateway) Reach(r *http.Request) (httpapi.Reach, error) {
	to, err := g.resolve(r.PathValue("address"))
	c := to.collector
	if err != nil || !c.External || to.site != "" || g.cfg.Authorize.Check(r, httpapi.RightNode, c.Node) != nil {
		return httpapi.Reach{}, fmt.Errorf("%w: this node's table has no inbox of the caller at this address", httpapi.ErrConflict)
	}
	if g.cfg.Access.Secure != nil && g.cfg.Authenticates(c.Node) {
		_, err = g.verify(r.Context(), c)
	} else {
		err = dial.Dialer{From: g.cfg.Access.From, Timeout: connectTimeout}.Check(r.Context(), to.address)
	}
	return httpapi.Reach{Reachable: err == nil || errors.Is(err, httpapi.ErrTokenOver)}, nil
}

// unreachable returns an error that wraps ErrUnreachable, with the given text as its detail.
func unreachable(format string, args ...any) error {
	return httpapi.ProblemOf(fmt.Errorf("%w: %s", httpapi.ErrUnreachable, fmt.Sprintf(format, args...)))
}
