package tunnel

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

const (
	// maxTunnels limits the connections from sites, and separately the connections from callers. One
	// address may stand for many sites.
	maxTunnels, maxTunnelsPerHost = 32768, 8192
	// relayStall is how long the next hop may accept no data. The caller has shorter timeouts.
	relayStall = 2 * time.Minute
	// queryLocal marks a request that another gateway has forwarded, and that is not forwarded again.
	queryLocal = "local"
)

// GatewayConfig configures a [Gateway]. All fields are required, except in a network without a
// network key, where Access and Authorize are zero and only [Gateway.Reach] works.
type GatewayConfig struct {
	NodeID    string
	Table     func() fsm.Table
	Members   func() map[string]string // host:port of the admin API of each other live member, by node id
	Endpoints *Endpoints               // this member's collectors
	// Access holds the member's credentials. Its function Secure must verify that a client node may
	// collect at the address.
	Access    httpapi.Access
	Authorize httpapi.Authorize
	// Authenticates reports whether a node id belongs to a client node with a certificate.
	Authenticates func(node string) bool
}

// Gateway is the part of a member that holds the tunnels of sites and connects callers to collectors.
// It is safe for concurrent use.
//
// A handler returns only when its tunnel is closed. The member therefore tracks a tunnel like any other
// request in flight, and aborts it when its token is revoked or its network key is removed.
type Gateway struct {
	cfg            GatewayConfig
	parked         lot
	others         siteFinder
	sites, callers budget

	life context.Context // ends with Close
	stop context.CancelFunc

	mu       sync.Mutex // orders handlers.Add and stop
	handlers sync.WaitGroup
}

// NewGateway returns a Gateway. The caller must close it.
func NewGateway(cfg GatewayConfig) *Gateway {
	g := &Gateway{
		cfg:     cfg,
		others:  siteFinder{access: cfg.Access},
		sites:   budget{total: maxTunnels, perHost: maxTunnelsPerHost},
		callers: budget{total: maxTunnels, perHost: maxTunnelsPerHost},
	}
	g.parked.findElsewhere = g.findElsewhere
	g.life, g.stop = context.WithCancel(context.Background())
	return g
}

// Close closes all tunnels and waits for their handlers. The HTTP server does not, because it no longer
// owns their connections.
func (g *Gateway) Close() {
	g.mu.Lock()
	g.stop()
	g.mu.Unlock()
	g.handlers.Wait()
	g.others.listingsOf(nil)
}

// Tunnels lists the sites that have a tunnel to this member. known is the version that the caller has.
func (g *Gateway) Tunnels(known string) httpapi.Tunnels { return g.parked.list(known) }

// Parked counts the unused connections that a site has opened to this member by dialing via, a host:port.
func (g *Gateway) Parked(node, via string) httpapi.Parked {
	return httpapi.Parked{Connections: g.parked.count(node, via)}
}

// Park accepts a site's tunnel. It writes the whole response, and returns when the tunnel is closed. It closes the
// tunnel when life ends, even if a caller uses it.
func (g *Gateway) Park(life context.Context, w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	node := q.Get("node")
	interval, err := time.ParseDuration(q.Get("every"))
	if err != nil || interval < minPingInterval || interval > maxPingInterval || fsm.CheckIdent(node) != nil {
		reject(w, r, fmt.Errorf("%w: want the parameters node, a node id, and every, a duration from %v to %v", httpapi.ErrInvalid, minPingInterval, maxPingInterval))
		return
	}
	if err := g.cfg.Authorize.Check(r, httpapi.RightNode, node); err != nil {
		reject(w, r, err)
		return
	}
	done, err := g.admit(r, &g.sites)
	if err != nil {
		reject(w, r, err)
		return
	}
	defer done()
	conn, err := switchProtocols(w, 0, false)
	if err != nil {
		return // the site tries again
	}
	p := newParked(conn, origin{node: node, via: r.Host, roundTrip: parseRoundTrip(q.Get("rtt"))})
	defer g.closeWhenOver(r, p.close)()
	defer context.AfterFunc(life, p.close)()
	g.parked.add(p)
	answer := p.answerPings(interval)
	g.parked.remove(p)
	p.answer <- answer
	if answer != msgYes {
		p.close()
	}
	<-p.closed
}

// Connect connects the caller to a collector. It writes the whole response, and returns when the connection
// is closed.
func (g *Gateway) Connect(w http.ResponseWriter, r *http.Request) {
	to, err := g.authorize(r)
	if err != nil {
		reject(w, r, err)
		return
	}
	done, err := g.admit(r, &g.callers)
	if err != nil {
		reject(w, r, err)
		return
	}
	defer done()
	to.outer = offeredState(r)
	var target net.Conn
	h := hop{local: r.URL.Query().Has(queryLocal), waiting: parseWaiting(r.Header)}
	whileProcessing(w, func() {
		target, err = g.open(r.Context(), dial.Dialer{From: g.cfg.Access.From, Timeout: connectTimeout, Stall: relayStall}, to, h)
	})
	if err != nil {
		reject(w, r, err)
		return
	}
	caller, err := switchProtocols(w, dial.Of(target).Measure().RoundTrip, isEnclosed(target))
	if err != nil {
		_ = target.Close() // it carried no data
		return
	}
	defer g.closeWhenOver(r, func() {
		dial.Abort(caller)
		_ = target.Close() // serve sees the error
	})()
	serve(caller, target)
}

// authorize returns the destination of a request, if the caller may connect to it. Only a caller that
// may send to every cluster learns whether an address is in the table.
func (g *Gateway) authorize(r *http.Request) (destination, error) {
	to, err := g.resolve(r.PathValue("address"))
	right := httpapi.RightDeliver
	cluster := string(to.collector.Cluster)
	if to.isAdmin() {
		right = httpapi.RightMember
	}
	if denied := g.cfg.Authorize.Check(r, right, cluster); denied != nil {
		if g.cfg.Authorize.Check(r, httpapi.RightFollow, cluster) != nil || err != nil {
			denied = fmt.Errorf("%w: the gateway lists no inbox at this address that the token may send to; the inbox may have moved or left", httpapi.ErrForbidden)
		}
		return destination{}, denied
	}
	return to, err
}

// admit counts a request for a tunnel until done is called.
func (g *Gateway) admit(r *http.Request, b *budget) (done func(), err error) {
	if err := checkUpgrade(r); err != nil {
		return nil, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.life.Err() != nil {
		return nil, httpapi.ErrUnavailable
	}
	release, err := b.acquire(r.RemoteAddr)
	if err != nil {
		return nil, err
	}
	g.handlers.Add(1)
	return func() {
		release()
		g.handlers.Done()
	}, nil
}

// closeWhenOver calls end when the gateway closes or the certificate of the request expires, unless
// stop is called first.
func (g *Gateway) closeWhenOver(r *http.Request, end func()) (stop func()) {
	ctx := g.life
	cancel := context.CancelFunc(func() {})
	if certs := r.TLS.PeerCertificates; len(certs) > 0 {
		ctx, cancel = context.WithDeadline(ctx, certs[0].NotAfter)
	}
	keep := context.AfterFunc(ctx, end)
	return func() {
		keep()
		cancel()
	}
}

// whileProcessing calls work, and meanwhile tells the caller that the gateway is alive. Only the
// gateway knows how slow the next hop is.
func whileProcessing(w http.ResponseWriter, work func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	clear(w.Header()) // each interim response would repeat the headers
	for {
		select {
		case <-done:
			return
		case <-time.After(interimInterval):
			w.WriteHeader(http.StatusProcessing)
		}
	}
}

// reject responds with a problem document. It logs nothing, because a site that is offline is normal
// and the caller reports the cause.
func reject(w http.ResponseWriter, r *http.Request, err error) {
	w.Header().Set(headerTunnel, "1")
	if moved, ok := errors.AsType[movedError](err); ok {
		w.Header().Set(headerMoved, moved.member)
		w.Header().Set(headerWaiting, strconv.Itoa(moved.waiting))
	}
	httpapi.WriteProblem(w, r, err)
}
