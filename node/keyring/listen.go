package keyring

import (
	"errors"
	"net"
	"sync"
	"time"
)

const (
	handshakeTimeout = 5 * time.Second // the HTTP listeners extend it on slow links
	maxPending       = 4096            // limit on pending handshakes; further connections are closed at once
	maxFromHost      = 1024            // limit per address, high enough for a busy uploader
)

// errTooManyPending is the reason for closing a connection beyond maxPending or maxFromHost.
var errTooManyPending = errors.New("too many connections are waiting for their handshake")

// Listener secures the connections of another listener. Handshakes run concurrently, so a silent
// peer does not block other peers.
type Listener struct {
	net.Listener
	accept   func(net.Conn) (net.Conn, error)
	onReject func(net.Conn, error)
	accepted chan incoming
	done     chan struct{}  // closed with the listener
	loops    sync.WaitGroup // the accept loop and the handshakes

	mu      sync.Mutex
	closed  bool
	pending map[net.Conn]string // pending handshakes → remote host
}

type incoming struct {
	conn net.Conn
	err  error
}

// Listen wraps ln and secures its connections with [Identity.Accept]. plain is called for each
// connection and reports whether members may connect without encryption. refused is called for each
// rejected connection before it is closed.
func (i *Identity) Listen(ln net.Listener, members bool, plain func() bool, refused func(net.Conn, error)) *Listener {
	l := &Listener{
		Listener: ln,
		onReject: refused,
		accepted: make(chan incoming),
		done:     make(chan struct{}),
		pending:  make(map[net.Conn]string),
		accept:   func(conn net.Conn) (net.Conn, error) { return i.Accept(conn, members, plain()) },
	}
	l.loops.Go(l.acceptLoop)
	return l
}

func (l *Listener) acceptLoop() {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.deliver(incoming{err: err}) // the caller of Accept handles it
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if err := l.addPending(conn); err != nil {
			l.onReject(conn, err)
			_ = conn.Close() // no data was sent on it
			continue
		}
		l.loops.Go(func() { l.handshake(conn) })
	}
}

func (l *Listener) handshake(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // a closed connection fails below
	secured, err := l.accept(conn)
	l.mu.Lock()
	delete(l.pending, conn)
	l.mu.Unlock()
	if err != nil {
		l.onReject(conn, err)
		_ = conn.Close() // already rejected
		return
	}
	_ = secured.SetDeadline(time.Time{})
	if !l.deliver(incoming{conn: secured}) {
		_ = secured.Close()
	}
}

// deliver delivers a result to the next Accept call. It returns false if the listener is closed.
func (l *Listener) deliver(in incoming) bool {
	select {
	case l.accepted <- in:
		return true
	case <-l.done:
		return false
	}
}

// addPending registers a pending handshake, so that Close can abort it. It fails if the listener is
// closed or a limit is reached.
func (l *Listener) addPending(conn net.Conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	host := hostOf(conn.RemoteAddr().String())
	same := 0
	for _, other := range l.pending {
		if other == host {
			same++
		}
	}
	if len(l.pending) >= maxPending || same >= maxFromHost {
		return errTooManyPending
	}
	l.pending[conn] = host
	return nil
}

// Accept returns the next connection that has completed its handshake.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case in := <-l.accepted:
		return in.conn, in.err
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close stops listening, aborts pending handshakes and waits for its goroutines. Accepted
// connections stay open.
func (l *Listener) Close() error {
	err := l.Listener.Close()
	l.mu.Lock()
	first := !l.closed
	l.closed = true
	for conn := range l.pending {
		_ = conn.Close() // aborts the handshake
	}
	l.mu.Unlock()
	if first {
		close(l.done)
	}
	l.loops.Wait()
	return err
}
