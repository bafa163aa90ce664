package remotetest

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
)

// Proxy forwards TCP connections and counts their steps. A step begins whenever the direction of a
// connection changes, so each request and each response is one.
type Proxy struct {
	Address string
	Down    atomic.Bool // closes each connection at its next bytes

	mu    sync.Mutex
	steps int
	left  int // steps until the fault; 0 if none is planned
	fault func()
}

func newProxy(t testing.TB, to string) *Proxy {
	t.Helper()
	p := &Proxy{}
	p.Address = serve(t, func(client *net.TCPConn) {
		server, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		var lastSender atomic.Pointer[net.Conn]
		var wg sync.WaitGroup
		wg.Go(func() { p.forward(client, server, &lastSender) })
		p.forward(server, client, &lastSender)
		wg.Wait()
	})
	return p
}

// BreakAt calls fault when the n-th step from now begins, and then closes the connection without
// forwarding that step. With n = 0 it cancels the plan.
func (p *Proxy) BreakAt(n int, fault func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.left = n
	p.fault = fault
}

// Steps returns the number of steps so far.
func (p *Proxy) Steps() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.steps
}

func (p *Proxy) forward(from, to net.Conn, lastSender *atomic.Pointer[net.Conn]) {
	defer func() {
		_ = from.Close()
		_ = to.Close()
	}()
	buf := make([]byte, 64<<10)
	for {
		n, err := from.Read(buf)
		if err != nil || p.Down.Load() {
			return
		}
		if previous := lastSender.Swap(&from); previous != &from {
			if mustBreak := p.step(); mustBreak {
				return
			}
		}
		if _, err := to.Write(buf[:n]); err != nil {
			return
		}
	}
}

// step counts a step and reports whether the connection must break.
func (p *Proxy) step() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.steps++
	if p.left == 0 {
		return false
	}
	p.left--
	if p.left > 0 {
		return false
	}
	p.fault()
	return true
}
