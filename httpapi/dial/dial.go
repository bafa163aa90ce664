package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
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
