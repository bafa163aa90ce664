package keyring

import (
	"errors"
	"net"
	"sync"
	"time"
)

const (
	proofTime   = 5 * time.Second // handshake timeout
	maxUnproved = 4096            // limit on pending handshakes; further connections are closed at once
	maxFromHost = 1024            // limit per address, high enough for a busy uploader
)

// errUnproved is the reason for closing a connection beyond maxUnproved or maxFromHost.
var errUnproved = errors.New("too many connections are waiting for their handshake")

// Listener secures the connections of another listener. Handshakes run concurrently, so a silent
// peer does not block other peers.
type Listener struct {
	net.Listener
	accept  func(net.Conn) (net.Conn, error)
	refused func(net.Conn, error)
	come    chan incoming
	done    chan struct{}  // closed with the listener
	loops   sync.WaitGroup // the accept loop and the handshakes

	mu       sync.Mutex
	closed   bool
	unproved map[net.Conn]string // pending handshakes → remote host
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
		Listener: ln, refused: refused, come: make(chan incoming), done: make(chan struct{}), unproved: make(map[net.Conn]string),
		accept: func(conn net.Conn) (net.Conn, error) { return i.Accept(conn, members, plain()) },
	}
	l.loops.Go(l.acceptLoop)
	return l
}

func (l *Listener) acceptLoop() {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			l.pass(incoming{err: err}) // the caller of Accept handles it
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if err := l.note(conn); err != nil {
			l.refused(conn, err)
			_ = conn.Close() // no data was sent on it
			continue
		}
		l.loops.Go(func() { l.prove(conn) })
	}
}

func (l *Listener) prove(conn net.Conn) {
	_ = conn.SetDeadline(time.Now().Add(proofTime)) // a closed connection fails below
	secured, err := l.accept(conn)
	l.mu.Lock()
	delete(l.unproved, conn)
	l.mu.Unlock()
	if err != nil {
		l.refused(conn, err)
		_ = conn.Close() // already rejected
		return
	}
	_ = secured.SetDeadline(time.Time{})
	if !l.pass(incoming{conn: secured}) {
		_ = secured.Close()
	}
}

// pass delivers a result to the next Accept call. It returns false if the listener is closed.
func (l *Listener) pass(in incoming) bool {
	select {
	case l.come <- in:
		return true
	case <-l.done:
		return false
	}
}

// note registers a pending handshake, so that Close can abort it. It fails if the listener is
// closed or a limit is reached.
func (l *Listener) note(conn net.Conn) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	host, same := hostOf(conn.RemoteAddr().String()), 0
	for _, other := range l.unproved {
		if other == host {
			same++
		}
	}
	if len(l.unproved) >= maxUnproved || same >= maxFromHost {
		return errUnproved
	}
	l.unproved[conn] = host
	return nil
}

// Accept returns the next connection that has completed its handshake.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case in := <-l.come:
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
	for conn := range l.unproved {
		_ = conn.Close() // aborts the handshake
	}
	l.mu.Unlock()
	if first {
		close(l.done)
	}
	l.loops.Wait()
	return err
}
