package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// The bounds of the interval between pings. The upper bound keeps the mappings of most NATs.
	minPingInterval, maxPingInterval = time.Second, 5 * time.Minute
	// maxExtras limits the additional connections that a site parks at one gateway during a burst.
	maxExtras = 7
	// stableAfter is how long a connection must last for its loss to count as a new failure.
	stableAfter = 5 * time.Second
)

// ErrConnecting is the state of a tunnel before its first attempt has ended.
var ErrConnecting = errors.New("not connected yet")

// SiteConfig configures a [Site].
type SiteConfig struct {
	NodeID  string
	Servers []string // https URLs of the gateways
	// Selector replaces Servers by a list that can change. It is optional.
	Selector Selector
	// Access must present the certificate of the node.
	Access httpapi.Access
	// Interval is the time between pings on an idle tunnel. It is limited to between 1s and 5m.
	Interval time.Duration
	// Endpoints gets the connections of callers. Nil rejects them.
	Endpoints *Endpoints
	// KeepAlive may shorten Interval. The site shares it with its other idle connections. It is optional.
	KeepAlive *dial.KeepAlive
	// Ready returns why the node cannot authenticate yet, or nil. It is optional.
	Ready func() error
	// Outage returns an error while no server is usable. The site then makes no connection. It is optional.
	Outage func() error
	// Resumed returns a channel that is closed when the link or the credentials may have changed. The
	// site then tests its tunnels and ends its backoffs. It is optional.
	Resumed func() <-chan struct{}
	Logger  *slog.Logger // nil discards
}

// Site keeps the tunnels of a client node open. It is safe for concurrent use.
type Site struct {
	cfg          SiteConfig
	running      sync.WaitGroup
	stateChanged chan struct{} // capacity 1: a tunnel has opened or closed

	mu    sync.Mutex // taken before the mu of a link
	links []*gatewayLink
}

// State is the state of the tunnel to one gateway.
type State struct {
	Server string
	Err    error // nil while the tunnel is open
}

// Cause describes State.Err for an operator.
func (s State) Cause() string { return describe(s.Err) }

// NewSite returns a Site without connecting.
func NewSite(cfg SiteConfig) *Site {
	cfg.Interval = min(max(cfg.Interval, minPingInterval), maxPingInterval)
	if cfg.Endpoints == nil {
		cfg.Endpoints = new(Endpoints)
	}
	if cfg.Ready == nil {
		cfg.Ready = func() error { return nil }
	}
	if cfg.Outage == nil {
		cfg.Outage = func() error { return nil }
	}
	if cfg.KeepAlive == nil {
		cfg.KeepAlive = new(dial.KeepAlive)
	}
	if cfg.Resumed == nil {
		cfg.Resumed = func() <-chan struct{} { return nil }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.Selector == nil {
		cfg.Selector = fixedGateways(cfg.Servers)
	}
	s := &Site{cfg: cfg, stateChanged: make(chan struct{}, 1)}
	servers, _ := cfg.Selector.Selected()
	s.setLinks(servers)
	return s
}

// IsOpen reports whether the tunnel to a server is open.
func (s *Site) IsOpen(server string) bool {
	return slices.ContainsFunc(s.States(), func(t State) bool { return t.Err == nil && hostPortOf(t.Server) == hostPortOf(server) })
}

// States returns the state of each tunnel, in the order of the selected gateways.
func (s *Site) States() (all []State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.links {
		l.mu.Lock()
		all = append(all, State{l.server, l.err})
		l.mu.Unlock()
	}
	return all
}

// gatewayLink is the connection of a site to one gateway.
type gatewayLink struct {
	site   *Site
	server string
	life   context.Context    // of the site
	retire context.CancelFunc // closes the parked connections; nil until the link starts

	mu     sync.Mutex // guards the fields below
	err    error
	extras int // additional connections that are being opened or are parked
}

// keepLoop parks a connection, and replaces it when it is used or broken.
func (l *gatewayLink) keepLoop(ctx context.Context) {
	cfg := l.site.cfg
	var backoff retry.Backoff
	for ctx.Err() == nil {
		resumed := cfg.Resumed()
		p, err := l.park(ctx)
		if err == nil {
			l.setErr(nil)
			began := time.Now()
			if err = l.await(ctx, p); err == nil || time.Since(began) >= stableAfter {
				backoff.Reset()
			}
			cfg.KeepAlive.Record(l.server, min(time.Since(began), p.interval), err == nil || p.answered || ctx.Err() != nil)
			resumed = cfg.Resumed()
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		l.setErr(err)
		select {
		case <-ctx.Done():
		case <-resumed:
			backoff.Reset()
		case <-time.After(backoff.Next(dial.RetryPolicy(err))):
		}
	}
}

func (l *gatewayLink) setErr(err error) {
	l.mu.Lock()
	was := l.err
	l.err = err
	l.mu.Unlock()
	await.Signal(l.site.stateChanged)
	switch log := l.site.cfg.Logger; {
	case err == nil && was != nil:
		log.Info("tunnel is open", "server", l.server)
	case err != nil && was == nil:
		log.Warn("tunnel is closed; reconnecting", "server", l.server, "err", describe(err))
	}
}

// park opens a connection and leaves it with the gateway. It presents only the certificate, so that
// revoking the token of that certificate closes the connection.
func (l *gatewayLink) park(ctx context.Context) (*parking, error) {
	cfg := l.site.cfg
	if err := cfg.Outage(); err != nil {
		return nil, dialError(outageError{err})
	}
	if err := cfg.Ready(); err != nil {
		return nil, dialError(err)
	}
	interval := cfg.KeepAlive.Interval(cfg.Interval)
	conn, _, err := upgradeRequest{
		access:  cfg.Access,
		server:  hostPortOf(l.server),
		timeout: connectTimeout,
		target: func(roundTrip time.Duration) string {
			return fmt.Sprintf("%s?node=%s&every=%s&rtt=%dus", pathTunnel, cfg.NodeID, interval, roundTrip.Microseconds())
		},
	}.send(ctx)
	if ctx.Err() == nil {
		cfg.Selector.Record(l.server, err)
	}
	if err != nil {
		return nil, err
	}
	return &parking{conn: conn, interval: interval, resumed: cfg.Resumed}, nil
}

// await waits until the gateway uses a parked connection, and then serves the caller in the
// background. After an error the connection is closed.
func (l *gatewayLink) await(ctx context.Context, p *parking) error {
	request, err := p.await(ctx)
	if p.extra {
		l.addExtras(ctx, -1, request.waiting)
	} else {
		l.addExtras(ctx, 0, request.waiting)
	}
	if err != nil {
		return err
	}
	l.site.running.Go(func() {
		defer context.AfterFunc(l.life, func() { dial.Abort(p.conn) })()
		target, err := l.site.cfg.Endpoints.connect(request.name)
		if err != nil {
			_, _ = p.conn.Write([]byte{msgNo}) // the gateway also takes a closed connection as a failure
			dial.Abort(p.conn)
			return
		}
		_, _ = p.conn.Write([]byte{msgYes}) // serve sees a broken connection
		serve(p.conn, target)
	})
	return nil
}

// addExtras adds change to the number of extra connections, and parks more of them for waiting callers.
// keepLoop serves one of these callers. An extra connection is closed if it is not used before its
// first ping.
func (l *gatewayLink) addExtras(ctx context.Context, change, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.extras += change; l.extras < min(waiting-1, maxExtras); l.extras++ {
		l.site.running.Go(func() {
			p, err := l.park(ctx)
			if err != nil {
				l.addExtras(ctx, -1, 0)
				return
			}
			p.extra = true
			_ = l.await(ctx, p) // keepLoop reports failures
		})
	}
}

// parking is the site's end of a parked connection.
type parking struct {
	conn     net.Conn
	interval time.Duration
	resumed  func() <-chan struct{}
	extra    bool
	answered bool // the gateway has answered a ping; valid after await
}

// connectRequest is the message with which a gateway uses a parked connection.
type connectRequest struct {
	name    string
	waiting int
}

// await pings the gateway until it sends a request. After an error the connection is closed.
func (p *parking) await(ctx context.Context) (connectRequest, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stop := context.AfterFunc(ctx, func() { dial.Abort(p.conn) })
	timer := dial.NewStallTimer(responseTimeout, func() { cancel(errSilent) })
	var pinger sync.WaitGroup
	done := make(chan struct{})
	pinger.Go(func() { p.pingLoop(done, timer, cancel) })
	request, err := p.read(timer)
	close(done)
	pinger.Wait() // no ping may follow the response to the request
	timer.Stop()
	if !stop() {
		return connectRequest{}, context.Cause(ctx)
	}
	if err != nil {
		dial.Abort(p.conn)
	}
	return request, err
}

func (p *parking) pingLoop(done <-chan struct{}, timer *dial.StallTimer, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(p.interval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		case <-p.resumed():
		}
		if p.extra {
			cancel(nil)
			return
		}
		if timer.Running() { // a proxy would acknowledge a further ping, which counts as progress
			continue
		}
		timer.Start(p.conn)
		_, _ = p.conn.Write([]byte{msgPing}) // read sees a broken connection
	}
}

// read reads the responses to pings until a request arrives.
func (p *parking) read(timer *dial.StallTimer) (connectRequest, error) {
	var message [3]byte
	for {
		if _, err := io.ReadFull(p.conn, message[:1]); err != nil {
			return connectRequest{}, err
		}
		if message[0] != msgPing {
			break
		}
		p.answered = true
		timer.Stop()
	}
	if message[0] != msgConnect {
		return connectRequest{}, fmt.Errorf("unknown message %#x", message[0])
	}
	if _, err := io.ReadFull(p.conn, message[1:]); err != nil {
		return connectRequest{}, err
	}
	name := make([]byte, message[2])
	if _, err := io.ReadFull(p.conn, name); err != nil {
		return connectRequest{}, err
	}
	return connectRequest{string(name), int(message[1])}, nil
}

// Selector chooses the gateways of a site. Its methods are safe for concurrent use.
type Selector interface {
	// Selected returns the https URLs of the gateways to use, and a channel that is closed when they change.
	Selected() ([]string, <-chan struct{})
	// Record records the result of an attempt to open a tunnel. It must not block.
	Record(server string, err error)
}

// fixedGateways is a Selector that never changes.
type fixedGateways []string

func (f fixedGateways) Selected() ([]string, <-chan struct{}) { return f, nil }
func (fixedGateways) Record(string, error)                    {}

// Run keeps a connection parked at every selected gateway until ctx ends. It then closes all tunnels and waits
// for them. Run may be called once.
func (s *Site) Run(ctx context.Context) {
	defer s.running.Wait()
	for ctx.Err() == nil {
		servers, changed := s.cfg.Selector.Selected()
		for _, l := range s.setLinks(servers) {
			if l.retire == nil {
				l.start(ctx)
			}
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-s.stateChanged:
		}
	}
}

// setLinks returns a link for each server, and retires all others. An open tunnel stays until a selected one is open,
// so that the site is reachable during the change.
func (s *Site) setLinks(servers []string) []*gatewayLink {
	s.mu.Lock()
	defer s.mu.Unlock()
	var next []*gatewayLink
	for _, server := range servers {
		if i := slices.IndexFunc(s.links, func(l *gatewayLink) bool { return l.server == server }); i >= 0 {
			next = append(next, s.links[i])
		} else {
			next = append(next, &gatewayLink{site: s, server: server, err: ErrConnecting})
		}
	}
	reachable := slices.ContainsFunc(next, (*gatewayLink).isOpen)
	for _, l := range s.links {
		switch {
		case slices.Contains(next, l) || l.retire == nil:
		case l.isOpen() && !reachable:
			next = append(next, l)
		default:
			l.retire()
		}
	}
	s.links = next
	return next
}

// start parks connections until ctx ends or the link is retired. Connections in use end only with ctx.
func (l *gatewayLink) start(ctx context.Context) {
	parking, retire := context.WithCancel(ctx)
	l.life = ctx
	l.retire = retire
	l.site.running.Go(func() { l.keepLoop(parking) })
}

func (l *gatewayLink) isOpen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err == nil
}
