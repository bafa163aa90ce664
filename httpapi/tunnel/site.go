package tunnel

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

const (
	// The bounds of the interval between pings. The upper bound keeps the mappings of most NATs.
	minPingInterval, maxPingInterval = time.Second, 5 * time.Minute
	// minShortened is the interval below which pings are not made more frequent automatically, and
	// shortenedFor is how long a shortened interval lasts.
	minShortened, shortenedFor = 15 * time.Second, 6 * time.Hour
	// maxSpares limits the additional connections that a site parks at one gateway during a burst.
	maxSpares = 7

	// The pause after a failure doubles from minPause to shortPause, and then grows to a tenth of the
	// outage. Its limit depends on the cost of an attempt, as for the other requests of a client node.
	minPause, shortPause            = 100 * time.Millisecond, 5 * time.Second
	unreachablePause, rejectedPause = 50 * time.Second, 15 * time.Minute
)

// ErrConnecting is the state of a tunnel before its first attempt has ended.
var ErrConnecting = errors.New("not connected yet")

// SiteConfig configures a [Site].
type SiteConfig struct {
	NodeID  string
	Servers []string // https URLs of the gateways
	// Access must present the certificate of the node.
	Access httpapi.Access
	// Interval is the time between pings on an idle tunnel. It is limited to between 1s and 5m.
	Interval time.Duration
	// Endpoints gets the connections of callers. Nil rejects them.
	Endpoints *Endpoints
	// Ready returns why the node cannot authenticate yet, or nil. It is optional.
	Ready func() error
	// Outage returns an error while no server is usable. The site then does not repeat a failed attempt.
	// It is optional.
	Outage func() error
	// Resumed returns a channel that is closed when the link or the credentials may have changed. The
	// site then tests its tunnels and ends its pauses. It is optional.
	Resumed func() <-chan struct{}
	Logger  *slog.Logger // nil discards
}

// Site keeps the tunnels of a client node open. It is safe for concurrent use.
type Site struct {
	cfg       SiteConfig
	links     []*gatewayLink
	connected chan struct{}
	announce  func() // closes connected
	running   sync.WaitGroup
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
	if cfg.Resumed == nil {
		cfg.Resumed = func() <-chan struct{} { return nil }
	}
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	s := &Site{cfg: cfg, connected: make(chan struct{})}
	s.announce = sync.OnceFunc(func() { close(s.connected) })
	for _, server := range cfg.Servers {
		s.links = append(s.links, &gatewayLink{site: s, server: server, err: ErrConnecting})
	}
	return s
}

// Run keeps a connection parked at every gateway until ctx ends. It then closes all tunnels and waits
// for them. Run may be called once.
func (s *Site) Run(ctx context.Context) {
	for _, l := range s.links {
		s.running.Go(func() { l.keepLoop(ctx) })
	}
	s.running.Wait()
}

// Connected returns a channel that is closed when a gateway has accepted a tunnel for the first time.
func (s *Site) Connected() <-chan struct{} { return s.connected }

// IsUnconfirmed reports whether server is one of the gateways, and has not shown that it supports tunnels.
// A gateway shows that by accepting one.
func (s *Site) IsUnconfirmed(server string) bool {
	for _, l := range s.links {
		if hostPortOf(l.server) == hostPortOf(server) {
			l.mu.Lock()
			defer l.mu.Unlock()
			return !l.confirmed
		}
	}
	return false
}

// States returns the state of each tunnel, in the order of SiteConfig.Servers.
func (s *Site) States() (all []State) {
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

	mu        sync.Mutex // guards the fields below
	err       error
	confirmed bool // the gateway has accepted a tunnel, and has not been downgraded since
	spares    int  // additional connections that are being opened or are parked
}

// keepLoop parks a connection, and replaces it when it is used or broken.
func (l *gatewayLink) keepLoop(ctx context.Context) {
	var retries backoff
	pings := pacing{configured: l.site.cfg.Interval}
	for ctx.Err() == nil {
		resumed, interval := l.site.cfg.Resumed(), pings.interval()
		conn, err := l.park(ctx, interval)
		if err == nil {
			l.setErr(nil)
			p := &parking{conn: conn, interval: interval, resumed: l.site.cfg.Resumed}
			began := time.Now()
			if err = l.await(ctx, p); err == nil || time.Since(began) >= shortPause {
				retries = backoff{}
			}
			pings.record(err != nil && !p.answered && time.Since(began) >= minShortened)
			resumed = l.site.cfg.Resumed()
		}
		if err == nil || ctx.Err() != nil {
			continue
		}
		l.setErr(err)
		if l.pause(ctx, retries.next(err), resumed) {
			retries = backoff{}
		}
	}
}

// pause waits for d, and then for the end of an outage. It returns early when resumed is closed, and
// reports whether that happened.
func (l *gatewayLink) pause(ctx context.Context, d time.Duration, resumed <-chan struct{}) (woken bool) {
	for ; ; d = shortPause {
		select {
		case <-ctx.Done():
			return false
		case <-resumed:
			return true
		case <-time.After(d):
		}
		err := l.site.cfg.Outage()
		if err == nil {
			return false
		}
		l.setErr(outageError{err})
	}
}

func (l *gatewayLink) setErr(err error) {
	l.mu.Lock()
	was := l.err
	l.err, l.confirmed = err, err == nil || l.confirmed && !errors.Is(err, ErrOldServer)
	l.mu.Unlock()
	switch log := l.site.cfg.Logger; {
	case err == nil && was != nil:
		l.site.announce()
		log.Info("tunnel is open", "server", l.server)
	case err != nil && was == nil:
		log.Warn("tunnel is closed; reconnecting", "server", l.server, "err", describe(err))
	}
}

// park opens a connection and leaves it with the gateway. It presents only the certificate, so that
// revoking the token of that certificate closes the connection.
func (l *gatewayLink) park(ctx context.Context, interval time.Duration) (net.Conn, error) {
	cfg := l.site.cfg
	if err := cfg.Ready(); err != nil {
		return nil, err
	}
	conn, _, err := upgradeRequest{
		access: cfg.Access, server: hostPortOf(l.server), timeout: connectTimeout,
		target: func(roundTrip time.Duration) string {
			return fmt.Sprintf("%s?node=%s&every=%s&rtt=%dus", pathTunnel, cfg.NodeID, interval, roundTrip.Microseconds())
		},
	}.send(ctx)
	return conn, err
}

// await waits until the gateway uses a parked connection, and then serves the caller in the
// background. After an error the connection is closed.
func (l *gatewayLink) await(ctx context.Context, p *parking) error {
	request, err := p.await(ctx)
	if p.spare {
		l.addSpares(ctx, -1, request.waiting)
	} else {
		l.addSpares(ctx, 0, request.waiting)
	}
	if err != nil {
		return err
	}
	l.site.running.Go(func() {
		defer context.AfterFunc(ctx, func() { dial.Abort(p.conn) })()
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

// addSpares adds change to the number of spare connections, and parks more of them for waiting callers.
// keepLoop serves one of these callers. A spare connection is closed if it is not used before its
// first ping.
func (l *gatewayLink) addSpares(ctx context.Context, change, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.spares += change; l.spares < min(waiting-1, maxSpares); l.spares++ {
		l.site.running.Go(func() {
			interval := l.site.cfg.Interval
			conn, err := l.park(ctx, interval)
			if err != nil {
				l.addSpares(ctx, -1, 0)
				return
			}
			_ = l.await(ctx, &parking{conn: conn, interval: interval, resumed: l.site.cfg.Resumed, spare: true}) // keepLoop reports failures
		})
	}
}

// parking is the site's end of a parked connection.
type parking struct {
	conn     net.Conn
	interval time.Duration
	resumed  func() <-chan struct{}
	spare    bool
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
		if p.spare {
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

// pacing chooses the interval between pings. A proxy or a NAT that drops idle connections sooner would
// otherwise cost a TLS handshake each time, and leave the site unreachable in between.
type pacing struct {
	configured time.Duration
	shortened  time.Duration
	until      time.Time // when the shortened interval ends
	drops      int       // consecutive connections that were dropped
}

func (p *pacing) interval() time.Duration {
	if time.Now().Before(p.until) {
		return p.shortened
	}
	return p.configured
}

// record halves the interval when two connections in a row were dropped before their first ping.
func (p *pacing) record(dropped bool) {
	if p.drops++; !dropped {
		p.drops = 0
	}
	if p.drops == 2 {
		p.drops, p.shortened, p.until = 0, min(p.configured, max(p.interval()/2, minShortened)), time.Now().Add(shortenedFor)
	}
}

// backoff computes the pauses between failed attempts. The zero value is ready to use.
type backoff struct {
	failures int
	waited   map[time.Duration]time.Duration // by limit, so that one rejection after an outage causes no long pause
}

// next returns the pause after err. Jitter spreads the sites that have lost the same gateway.
func (b *backoff) next(err error) time.Duration {
	limit := rejectedPause
	if isDialError(err) {
		limit = unreachablePause
	}
	if b.waited == nil {
		b.waited = map[time.Duration]time.Duration{}
	}
	pause := min(minPause<<min(b.failures, 16), max(shortPause, b.waited[limit]/10), limit)
	b.failures++
	b.waited[limit] += pause
	return pause - rand.N(pause/4)
}
