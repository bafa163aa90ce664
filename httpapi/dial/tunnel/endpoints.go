package tunnel

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// AdminName is the name of a site's admin API among its [Endpoints]. Collectors are named by their ids.
const AdminName = ""

// errNoEndpoint is returned when nothing listens under a name.
var errNoEndpoint = errors.New("the inbox is not running")

// Endpoints holds the listeners of a node that tunnels lead to. The zero value is ready to use. It is
// safe for concurrent use.
type Endpoints struct {
	mu sync.Mutex
	by map[string]*listener
}

// Listen returns the listener for the tunnels to name. It replaces an earlier listener of that name.
// Its connections have no IP address, so they never count as loopback or as plain_from. Their
// deadlines are those of a distant client; see [dial.ServerConn].
func (e *Endpoints) Listen(name string) net.Listener {
	l := &listener{conns: make(chan net.Conn), closed: make(chan struct{})}
	l.close = sync.OnceFunc(func() {
		close(l.closed)
		e.mu.Lock()
		defer e.mu.Unlock()
		if e.by[name] == l {
			delete(e.by, name)
		}
	})
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.by == nil {
		e.by = map[string]*listener{}
	}
	e.by[name] = l
	return l
}

// connect returns an unbuffered connection to the listener of name, or errNoEndpoint.
func (e *Endpoints) connect(name string) (net.Conn, error) {
	caller, accepted := net.Pipe()
	if err := e.deliver(name, dial.Accepted(acceptedPipe{accepted})); err != nil {
		return nil, err
	}
	return caller, nil
}

// connectEnclosed is connect for a caller that makes no handshake. The listener identifies the caller by outer.
func (e *Endpoints) connectEnclosed(name string, outer tls.ConnectionState) (net.Conn, error) {
	caller, accepted := net.Pipe()
	if err := e.deliver(name, &dial.Enclosed{Conn: dial.Accepted(acceptedPipe{accepted}), Outer: outer}); err != nil {
		return nil, err
	}
	return enclosedPipe{caller}, nil
}

// deliver waits until the listener of name accepts conn, or returns errNoEndpoint.
func (e *Endpoints) deliver(name string, conn net.Conn) error {
	e.mu.Lock()
	l := e.by[name]
	e.mu.Unlock()
	if l == nil {
		return errNoEndpoint
	}
	select {
	case l.conns <- conn:
		return nil
	case <-l.closed:
		return errNoEndpoint
	}
}

// Dial connects to a listener of this node, so that a site can send to itself without its link. Two
// goroutines buffer the connection, because both ends of TLS may write at once. They end when either
// end closes.
func (e *Endpoints) Dial(from *dial.Machine, name, address string) (net.Conn, error) {
	target, err := e.connect(name)
	if err != nil {
		return nil, dialError(err)
	}
	caller, middle := net.Pipe()
	go serve(middle, target)
	return newStream(caller, dial.Relay{From: from, Address: address}).timing, nil
}

type listener struct {
	conns  chan net.Conn
	closed chan struct{}
	close  func()
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener.
func (l *listener) Close() error {
	l.close()
	return nil
}

// Addr implements net.Listener.
func (l *listener) Addr() net.Addr { return tunnelAddr{} }

// acceptedPipe is the listener's end of a tunnel.
type acceptedPipe struct{ net.Conn }

func (acceptedPipe) LocalAddr() net.Addr  { return tunnelAddr{} }
func (acceptedPipe) RemoteAddr() net.Addr { return tunnelAddr{} }

type tunnelAddr struct{}

func (tunnelAddr) Network() string { return "tunnel" }
func (tunnelAddr) String() string  { return "tunnel" }

// A caller offers with this header to omit its own TLS handshake. A gateway accepts by repeating the header.
const headerEncryption, outerOnly = "Relay-Encryption", "outer"

func isOuterOnly(h http.Header) bool { return h.Get(headerEncryption) == outerOnly }

// verifiedState returns the state of a caller's connection to a gateway. ok is false unless the connection is TLS and
// the caller has verified the gateway's certificate.
func verifiedState(conn net.Conn) (_ tls.ConnectionState, ok bool) {
	secured, ok := dial.Unwrap[dial.Secured](conn)
	if !ok {
		return tls.ConnectionState{}, false
	}
	state := secured.ConnectionState()
	return state, len(state.VerifiedChains) > 0
}

// offeredState returns the state of a request's connection if it may replace the caller's own handshake, or else nil.
//
// A member asks for the caller's certificate only when it presents the network's certificate itself. A verified
// caller therefore rules out the operator's certificate, and a proxy that has ended TLS. The connection of a forwarded
// request authenticates the previous gateway, and not the sender.
func offeredState(r *http.Request) *tls.ConnectionState {
	isVerified := r.TLS != nil && len(r.TLS.VerifiedChains) > 0
	if !isOuterOnly(r.Header) || !isVerified || r.URL.Query().Has(queryLocal) {
		return nil
	}
	return r.TLS
}

// enclosedPipe is the gateway's end of a connection to its own collector, which has been given the state of the
// caller's TLS connection. No other target gets bytes without a handshake.
type enclosedPipe struct{ net.Conn }

func isEnclosed(target net.Conn) bool {
	_, ok := target.(enclosedPipe)
	return ok
}
