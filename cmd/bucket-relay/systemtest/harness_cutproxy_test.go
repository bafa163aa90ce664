package systemtest

import (
	"io"
	"net"
	"strconv"
	"sync"
	"testing"
)

// cutProxy is a TCP proxy between an uploader and a collector that cuts its connections on demand.
type cutProxy struct {
	port   int // on 127.0.0.1
	target string
	wg     sync.WaitGroup

	mu    sync.Mutex
	left  int64 // bytes until the cut; negative if no cut is scheduled
	conns map[net.Conn]struct{}
}

// newCutProxy starts a proxy to a port on 127.0.0.1. It stops at the end of the test.
func newCutProxy(t testing.TB, target int) *cutProxy {
	t.Helper()
	ln, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c := &cutProxy{
		port:   ln.Addr().(*net.TCPAddr).Port,
		target: net.JoinHostPort("127.0.0.1", strconv.Itoa(target)),
		left:   -1, conns: map[net.Conn]struct{}{},
	}
	c.wg.Go(func() { c.acceptLoop(ln) })
	t.Cleanup(func() {
		_ = ln.Close()
		c.cut()
		c.wg.Wait()
	})
	return c
}

// cutAfter cuts all connections once n more bytes have gone to the collector. Later connections are
// not affected.
func (c *cutProxy) cutAfter(n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.left = n
}

// remaining returns the number of bytes until the cut. It is negative after the cut.
func (c *cutProxy) remaining() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.left
}

func (c *cutProxy) acceptLoop(ln net.Listener) {
	for {
		client, err := ln.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", c.target)
		if err != nil {
			_ = client.Close()
			continue
		}
		c.mu.Lock()
		c.conns[client], c.conns[server] = struct{}{}, struct{}{}
		c.mu.Unlock()
		c.wg.Go(func() { c.pipe(server, &countingConn{client, c}) })
		c.wg.Go(func() { c.pipe(client, server) })
	}
}

// pipe copies one direction and then closes both connections.
func (c *cutProxy) pipe(to net.Conn, from io.Reader) {
	_, _ = io.Copy(to, from) // errors are expected after a cut
	_ = to.Close()
	if conn, ok := from.(io.Closer); ok {
		_ = conn.Close()
	}
}

// cut breaks every connection.
func (c *cutProxy) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for conn := range c.conns {
		_ = conn.Close()
	}
	clear(c.conns)
}

// countingConn counts the bytes sent to the collector and triggers the cut.
type countingConn struct {
	net.Conn
	c *cutProxy
}

func (r *countingConn) Read(p []byte) (int, error) {
	n, err := r.Conn.Read(p[:min(len(p), 32<<10)])
	r.c.mu.Lock()
	due := r.c.left >= 0 && r.c.left <= int64(n)
	if r.c.left >= 0 {
		r.c.left -= int64(n)
	}
	if due {
		r.c.left = -1
	}
	r.c.mu.Unlock()
	if due {
		r.c.cut()
		return 0, io.ErrClosedPipe
	}
	return n, err
}
