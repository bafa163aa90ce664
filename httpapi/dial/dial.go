package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// lookupTimeout limits a name lookup. A resolver usually waits 5 s for each of up to three servers.
const lookupTimeout = 20 * time.Second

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
	// Timeout limits the TCP handshake on a LAN. It is longer for a distant host, while this
	// process's other connections fill the link, and after each expiry. With 0, only the context
	// limits the handshake. A name lookup has its own limit of 20 s.
	Timeout time.Duration
	// Stall is how long a peer on a LAN may acknowledge none of the data that was written. It is
	// longer for a distant peer. The connection then fails with [os.ErrDeadlineExceeded]. With 0, it
	// waits as long as TCP does. Unless Stall is 0, the caller must not set write deadlines.
	Stall time.Duration
}

// Dial connects to address, which is host:port, and returns a *[Conn]. An error is a [*net.OpError].
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	a := &attempt{base: d.Timeout, paths: machine, cancel: cancel}
	a.mu.Lock()
	a.timer = time.AfterFunc(lookupTimeout, a.onTimer)
	a.mu.Unlock()
	conn, err := (&net.Dialer{KeepAlive: -1, Control: a.onSocket}).DialContext(ctx, "tcp", address)
	took := a.end()
	if err != nil {
		if expired, ok := errors.AsType[*net.OpError](context.Cause(ctx)); ok {
			return nil, expired
		}
		return nil, err
	}
	c := newConn(conn, address, took, d.Stall, a.paths)
	keepAlive := nearKeepAlive
	if !c.near {
		keepAlive = farKeepAlive
		tuneForDistance(conn)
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

// attempt times one call to Dial: first the name lookup, and then the TCP handshake.
type attempt struct {
	base   time.Duration
	paths  *paths
	cancel context.CancelCauseFunc

	mu       sync.Mutex // guards the fields below
	timer    *time.Timer
	start    time.Time      // of the latest handshake; zero during the lookup
	to       netip.AddrPort // of the latest handshake
	expiries int            // consecutive connect timeouts of that address when the handshake began
	ended    bool
}

// onSocket runs when the name is resolved, before the handshake with each of its addresses.
func (a *attempt) onSocket(_, address string, _ syscall.RawConn) error {
	to, _ := netip.ParseAddrPort(address) // an address without a host is timed as an unknown host
	a.mu.Lock()
	defer a.mu.Unlock()
	a.start, a.to, a.expiries = time.Now(), to, a.paths.expiries(to)
	if a.timer.Stop(); a.base > 0 && !a.ended {
		a.timer.Reset(a.base)
	}
	return nil
}

// onTimer cancels the attempt, unless its connect timeout has grown and has not expired yet.
func (a *attempt) onTimer() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return
	}
	if a.start.IsZero() {
		a.cancel(&net.OpError{Op: "dial", Net: "tcp", Err: &net.DNSError{Err: "timed out", IsTimeout: true}})
		return
	}
	if left := a.paths.connectTimeout(a.to.Addr(), a.base, a.expiries, a.start) - time.Since(a.start); left > 0 {
		a.timer.Reset(left)
		return
	}
	a.paths.recordExpiry(a.to, a.expiries)
	a.cancel(&net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(a.to), Err: context.DeadlineExceeded})
}

// end stops the timer and returns the duration of the latest handshake.
func (a *attempt) end() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.ended = true
	a.timer.Stop()
	return time.Since(a.start)
}
