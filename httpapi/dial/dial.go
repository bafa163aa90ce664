package dial

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

var (
	// nearKeepAlive detects within half a minute that a peer lost power while a response is pending.
	nearKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}
	// farKeepAlive costs 75 KB a day on a silent connection. It refreshes the mapping of most NATs, and it
	// outlasts a link that is silent for a minute.
	farKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 2 * time.Minute, Interval: 15 * time.Second, Count: 5}
)

// Dialer opens TCP connections. It ignores proxy environment variables. A Dialer is safe for
// concurrent use.
type Dialer struct {
	// From is the machine that dials.
	From *Machine
	// Timeout limits the TCP handshake on a LAN. It is longer for a distant host, while other
	// connections to that host fill the link, and after each expiry. With 0, only the context
	// limits the handshake. It applies to each address of a name. A name lookup has its own limit of 20 s.
	Timeout time.Duration
	// Stall is how long a peer on a LAN may acknowledge none of the data that was written. It is
	// longer for a distant peer. The connection then fails with [os.ErrDeadlineExceeded]. With 0, it
	// waits as long as TCP does. Unless Stall is 0, the caller must not set write deadlines.
	Stall time.Duration
}

// handshaken is a new connection with the duration of its handshake.
type handshaken struct {
	net.Conn
	took time.Duration
}

// Dial connects to address, which is host:port, and returns a *[Conn]. If the host has several
// addresses, Dial uses the first that responds. An error is a [*net.OpError].
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	from := d.From.orLocal()
	first, err := from.connectAny(ctx, address, d.connect)
	if err != nil {
		return nil, err
	}
	opened := first.(handshaken)
	conn := opened.Conn
	c := newConn(conn, address, opened.took, d.Stall, &from.paths)
	keepAlive := nearKeepAlive
	if !c.near {
		keepAlive = farKeepAlive
		requestBBR(conn)
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive) // some systems support only a part of it
	}
	return c, nil
}

// Check reports whether address accepts connections. It sends no data, so it is safe for a Node.js
// collector, which stores every request as a file. An error is a [*net.OpError].
func (d Dialer) Check(ctx context.Context, address string) error {
	conn, err := d.Dial(ctx, address)
	if err != nil {
		return err
	}
	_ = conn.Close() // nothing was written
	return nil
}

// connect makes the TCP handshake with one IP address, and returns a handshaken connection.
func (d Dialer) connect(ctx context.Context, target string) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	to, _ := netip.ParseAddrPort(target) // an address without a host is timed as an unknown host
	from := d.From.orLocal()
	a := &attempt{base: d.Timeout, paths: &from.paths, cancel: cancel, start: time.Now(), to: to, expiries: from.paths.expiries(to)}
	if a.base > 0 {
		a.mu.Lock()
		a.timer = time.AfterFunc(a.base, a.onTimer)
		a.mu.Unlock()
		defer a.end()
	}
	conn, err := from.stack.Dial(ctx, target, NoKeepAlive)
	if err == nil {
		return handshaken{conn, time.Since(a.start)}, nil
	}
	if expired, ok := errors.AsType[*net.OpError](context.Cause(ctx)); ok {
		return nil, expired
	}
	return nil, err
}

// attempt times the TCP handshake with one IP address.
type attempt struct {
	base     time.Duration
	paths    *paths
	cancel   context.CancelCauseFunc
	start    time.Time
	to       netip.AddrPort
	expiries int // consecutive connect timeouts of that address when the handshake began

	mu    sync.Mutex // guards the fields below
	timer *time.Timer
	ended bool
}

// onTimer cancels the attempt, unless its connect timeout has grown and has not expired yet.
func (a *attempt) onTimer() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	if left := a.paths.connectTimeout(a.to.Addr(), a.base, a.expiries) - time.Since(a.start); left > 0 {
		a.timer.Reset(left)
		return
	}
	a.paths.recordExpiry(a.to, a.expiries)
	a.cancel(&net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(a.to), Err: context.DeadlineExceeded})
}

// end stops the timer.
func (a *attempt) end() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	a.timer.Stop()
}

const (
	// lookupTimeout limits a name lookup. A resolver usually waits 5 s for each of up to three servers.
	lookupTimeout = 20 * time.Second
	// attemptDelay is the head start of an address before the next one is tried (RFC 8305, section 5).
	attemptDelay = 250 * time.Millisecond
)

// connectFunc opens a connection to one IP address and port.
type connectFunc func(ctx context.Context, target string) (net.Conn, error)

// connectAny resolves address, which is host:port, and returns the first connection that succeeds.
func (m *Machine) connectAny(ctx context.Context, address string, connect connectFunc) (net.Conn, error) {
	host, port, err := net.SplitHostPort(address)
	if _, notIP := netip.ParseAddr(host); err != nil || host == "" || notIP == nil {
		return connect(ctx, address) // which also reports a malformed address
	}
	limited, cancel := context.WithTimeout(ctx, lookupTimeout)
	ips, err := m.stack.Lookup(limited, host)
	cancel()
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if len(ips) == 0 {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "no addresses", Name: host, IsNotFound: true}}
	}
	var targets []string
	for _, ip := range inOrder(ips, m.paths.lastAddr(address)) {
		targets = append(targets, net.JoinHostPort(ip.String(), port))
	}
	return race(ctx, targets, attemptDelay+m.paths.measured(address).RoundTrip, connect)
}

// inOrder returns the addresses in the order in which to try them. The address last comes first, so
// that a silent address delays only one connect. IPv4 and IPv6 then alternate, because often a whole
// family is unreachable.
func inOrder(ips []net.IPAddr, last netip.Addr) (ordered []net.IPAddr) {
	left := slices.Clone(ips)
	next := slices.IndexFunc(left, func(ip net.IPAddr) bool { return ip.IP.Equal(last.AsSlice()) })
	for len(left) > 0 {
		next = max(next, 0)
		chosen := left[next]
		ordered = append(ordered, chosen)
		left = slices.Delete(left, next, next+1)
		next = slices.IndexFunc(left, func(ip net.IPAddr) bool { return (ip.IP.To4() == nil) != (chosen.IP.To4() == nil) })
	}
	return ordered
}

// race connects to the targets in order, and starts the next one after delay or after a failure.
// Earlier attempts continue, because the link may just be slow. If all fail, race returns the error
// of the first target. It closes all other connections.
func race(ctx context.Context, targets []string, delay time.Duration, connect connectFunc) (winner net.Conn, _ error) {
	type result struct {
		index int
		conn  net.Conn
		err   error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	errs := make([]error, len(targets))
	for started, ended := 0, 0; ; {
		var due <-chan time.Time
		if winner == nil && started < len(targets) {
			go func(i int) {
				conn, err := connect(ctx, targets[i])
				results <- result{i, conn, err}
			}(started)
			started++
			due = time.After(delay)
		}
		if started == ended {
			break
		}
		select {
		case <-due:
		case r := <-results:
			ended++
			errs[r.index] = r.err
			if r.err == nil && winner == nil {
				winner = r.conn
				cancel()
			} else if r.err == nil {
				_ = r.conn.Close() // nothing was written
			}
		}
	}
	if winner == nil {
		return nil, cmp.Or(errs...)
	}
	return winner, nil
}
