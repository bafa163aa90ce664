package linktest

import (
	"bytes"
	"net"
	"sync"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Fault is a failure that occurs after a collector has processed a request.
type Fault int32

// The faults.
const (
	NoFault    Fault = iota
	Disconnect       // the connection closes instead of carrying the response
	Silence          // the response is discarded, and the connection stays open
)

// faultyListener applies a Fault to the connections that it accepts.
type faultyListener struct {
	net.Listener
	fault atomic.Int32

	mu      sync.Mutex // guards the fields below
	conns   []net.Conn
	stopped bool
}

// Accept implements net.Listener.
func (l *faultyListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.stopped {
		_ = conn.Close()
		return nil, net.ErrClosed
	}
	l.conns = append(l.conns, conn)
	return &faultyConn{conn.(dial.Socket), &l.fault}, nil
}

// stop closes the listener and all its connections.
func (l *faultyListener) stop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
	_ = l.Close()
	for _, conn := range l.conns {
		_ = conn.Close()
	}
}

type faultyConn struct {
	dial.Socket
	fault *atomic.Int32
}

// Write implements net.Conn. 100 Continue always passes, so that the collector receives the body.
// So does a 400, with which a proxy declines compression.
func (c *faultyConn) Write(p []byte) (int, error) {
	fault := Fault(c.fault.Load())
	if fault == NoFault || bytes.HasPrefix(p, []byte("HTTP/1.1 100 ")) || bytes.HasPrefix(p, []byte("HTTP/1.1 400 ")) {
		return c.Socket.Write(p)
	}
	if fault == Disconnect {
		_ = c.Close()
	}
	return len(p), nil
}
