package transfer

import (
	"context"
	"errors"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
)

// The transport starts a dial for each request that finds no idle connection, and then gives the request the first
// connection that is ready. If that is an older connection, the dial continues as a spare. The next request would
// start yet another dial, so a slow handshake would lead to more connections than requests. This file lets that
// request take over the spare dial instead.

// errTakenOver ends a dial whose request has another connection. The transport ignores it.
var errTakenOver = errors.New("another request has taken over the dial")

// hasConnKey is the context key of an *atomic.Bool, which reports whether the request has a connection. Only requests
// with this value take over dials, or give them up.
type hasConnKey struct{}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// reuseSpareDials makes the requests of t take over spare dials.
func reuseSpareDials(t *http.Transport) {
	t.DialContext = newDialer(t.DialContext).dial
	if t.DialTLSContext != nil {
		t.DialTLSContext = newDialer(t.DialTLSContext).dial
	}
}

// dialer tracks the calls of a dial function. It is safe for concurrent use.
type dialer struct {
	connect dialFunc

	mu      sync.Mutex                // guards pending and the fields of its elements
	pending map[string][]*pendingDial // by address
}

// pendingDial is a dial in progress. Its fields describe the request that gets the connection.
type pendingDial struct {
	hasConn *atomic.Bool
	taker   chan net.Conn // nil unless the request has taken the dial over
}

func newDialer(connect dialFunc) *dialer {
	return &dialer{connect: connect, pending: map[string][]*pendingDial{}}
}

// dial returns the connection of a spare dial if there is one. If that dial fails, the request makes its own attempt.
func (d *dialer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	hasConn, ok := ctx.Value(hasConnKey{}).(*atomic.Bool)
	if !ok {
		return d.connect(ctx, network, address)
	}
	if conn := d.awaitSpare(address, hasConn); conn != nil {
		return conn, nil
	}
	if hasConn.Load() {
		return nil, errTakenOver
	}
	own := d.add(address, hasConn)
	conn, err := d.connect(ctx, network, address)
	taker := d.remove(address, own)
	if taker == nil {
		return conn, err
	}
	if err == nil {
		taker <- conn
	}
	close(taker)
	return nil, errTakenOver
}

// awaitSpare takes over a spare dial, and waits for its connection. It returns nil if there is no such dial, if the dial
// fails, or if a later request takes it over in turn.
func (d *dialer) awaitSpare(address string, hasConn *atomic.Bool) net.Conn {
	d.mu.Lock()
	i := slices.IndexFunc(d.pending[address], func(p *pendingDial) bool { return p.hasConn.Load() })
	if i < 0 {
		d.mu.Unlock()
		return nil
	}
	spare, result := d.pending[address][i], make(chan net.Conn, 1)
	if spare.taker != nil {
		close(spare.taker)
	}
	*spare = pendingDial{hasConn: hasConn, taker: result}
	d.mu.Unlock()
	return <-result
}

func (d *dialer) add(address string, hasConn *atomic.Bool) *pendingDial {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &pendingDial{hasConn: hasConn}
	d.pending[address] = append(d.pending[address], p)
	return p
}

// remove forgets a dial that has ended, and returns its taker.
func (d *dialer) remove(address string, p *pendingDial) chan net.Conn {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[address] = slices.DeleteFunc(d.pending[address], func(other *pendingDial) bool { return other == p })
	if len(d.pending[address]) == 0 {
		delete(d.pending, address)
	}
	return p.taker
}
