package wire

import (
	"context"
	"errors"
	"net"
	"sync"
)

// memory is an in-memory network for synctest bubbles. As with TCP, a write does not wait for its
// reader. Safe for concurrent use.
type memory struct{ listeners sync.Map } // host:port → *memoryListener

func (m *memory) Listen(_ context.Context, at string) (net.Listener, error) {
	l := &memoryListener{at: address(at), dials: make(chan net.Conn), closed: make(chan struct{})}
	m.listeners.Store(at, l)
	return l, nil
}

func (m *memory) Dial(ctx context.Context, to string) (net.Conn, error) {
	found, ok := m.listeners.Load(to)
	if !ok {
		return nil, errors.New("connection refused")
	}
	l := found.(*memoryListener)
	ours, theirs := net.Pipe()
	select {
	case l.dials <- newBuffered(theirs):
		return newBuffered(ours), nil
	case <-l.closed:
		return nil, errors.New("connection refused")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type memoryListener struct {
	at     address
	dials  chan net.Conn
	once   sync.Once
	closed chan struct{}
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.dials:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Addr() net.Addr { return l.at }
func (l *memoryListener) Close() error   { l.once.Do(func() { close(l.closed) }); return nil }

// buffered is one end of a pipe whose writes run in a separate goroutine.
type buffered struct {
	net.Conn
	out    chan []byte
	once   sync.Once
	closed chan struct{}
}

func newBuffered(c net.Conn) *buffered {
	b := &buffered{Conn: c, out: make(chan []byte, 100), closed: make(chan struct{})}
	go func() {
		for {
			select {
			case part := <-b.out:
				_, _ = c.Write(part) // the other end may be closed
			case <-b.closed:
				return
			}
		}
	}()
	return b
}

func (b *buffered) Write(part []byte) (int, error) {
	select {
	case b.out <- append([]byte(nil), part...):
		return len(part), nil
	case <-b.closed:
		return 0, net.ErrClosed
	}
}

func (b *buffered) Close() error {
	b.once.Do(func() { close(b.closed) })
	return b.Conn.Close()
}
