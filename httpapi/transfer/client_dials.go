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
// connection that is ready. If that is an older connection, or if the request is canceled, the dial continues as a spare.
// The next request would start yet another dial, so a slow handshake would lead to more connections than requests. This
// file lets that request take over the spare dial instead. The request gets the dial's connection or its error.
//
// A request may still open one connection too many. It finds no spare dial until the owner's GotConn hook has run, or
// while the owner waits again for a retry.

// errDialNotNeeded ends a dial whose request has stopped waiting, so the transport drops the error.
var errDialNotNeeded = errors.New("the request no longer needs this dial")

// waitsKey is the context key of an *atomic.Bool, which reports whether the request waits for a connection. Only requests
// with this value take over dials, or give them up.
type waitsKey struct{}

type dialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// reuseSpareDials makes the requests of t take over spare dials.
func reuseSpareDials(t *http.Transport) {
	t.DialContext = newDialTracker(t.DialContext).dial
	if t.DialTLSContext != nil {
		t.DialTLSContext = newDialTracker(t.DialTLSContext).dial
	}
}

// dialTracker tracks the calls of a dial function. It is safe for concurrent use.
type dialTracker struct {
	connect dialFunc

	mu      sync.Mutex                // guards pending and the fields of its elements
	pending map[string][]*pendingDial // by address
}

// pendingDial is a dial in progress. Its owner is the request that has started it, or the last request to take it over.
type pendingDial struct {
	ownerWaits *atomic.Bool
	handoff    chan<- dialResult // leads to an owner that has taken the dial over; otherwise nil
}

type dialResult struct {
	conn net.Conn
	err  error
	// wasCanceled reports that CloseIdleConnections has ended the dial, because its first owner had stopped waiting.
	wasCanceled bool
}

func newDialTracker(connect dialFunc) *dialTracker {
	return &dialTracker{connect: connect, pending: map[string][]*pendingDial{}}
}

// dial returns the result of a spare dial if there is one, and otherwise connects.
func (d *dialTracker) dial(ctx context.Context, network, address string) (net.Conn, error) {
	waits, ok := ctx.Value(waitsKey{}).(*atomic.Bool)
	if !ok {
		return d.connect(ctx, network, address)
	}
	if handoff := d.takeOver(address, waits); handoff != nil {
		r := <-handoff
		needsOwnDial := r.wasCanceled && waits.Load()
		if !needsOwnDial {
			return r.conn, r.err
		}
	}
	own := d.add(address, waits)
	conn, err := d.connect(ctx, network, address)
	if handoff := d.remove(address, own); handoff != nil {
		handoff <- dialResult{conn: conn, err: err, wasCanceled: err != nil && ctx.Err() != nil}
		return nil, errDialNotNeeded
	}
	return conn, err
}

// takeOver makes a request the owner of a spare dial, and returns the channel for the result. It returns nil if there
// is no spare dial.
func (d *dialTracker) takeOver(address string, waits *atomic.Bool) <-chan dialResult {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, p := range d.pending[address] {
		if p.ownerWaits.Load() {
			continue
		}
		if p.handoff != nil {
			p.handoff <- dialResult{err: errDialNotNeeded}
		}
		handoff := make(chan dialResult, 1) // gets one result, so a send never blocks
		p.handoff = handoff
		p.ownerWaits = waits
		return handoff
	}
	return nil
}

func (d *dialTracker) add(address string, waits *atomic.Bool) *pendingDial {
	d.mu.Lock()
	defer d.mu.Unlock()
	p := &pendingDial{ownerWaits: waits}
	d.pending[address] = append(d.pending[address], p)
	return p
}

// remove forgets a dial that has ended, and returns its handoff.
func (d *dialTracker) remove(address string, p *pendingDial) chan<- dialResult {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.pending[address] = slices.DeleteFunc(d.pending[address], func(other *pendingDial) bool { return other == p })
	if len(d.pending[address]) == 0 {
		delete(d.pending, address)
	}
	return p.handoff
}
