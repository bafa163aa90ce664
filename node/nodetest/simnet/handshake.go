package simnet

import (
	"context"
	"net"
	"net/http/httptrace"
	"net/netip"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
)

// synTimeouts are the times for which Linux waits for the response to each of its attempts to connect.
var synTimeouts = []time.Duration{
	time.Second, 2 * time.Second, 4 * time.Second, 8 * time.Second, 16 * time.Second, 32 * time.Second, 64 * time.Second,
}

func (h *Host) dialAs(ctx context.Context, address string, uid int) (net.Conn, error) {
	to, err := h.resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if to.Addr().IsUnspecified() {
		to = netip.AddrPortFrom(loopback, to.Port())
	}
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.ConnectStart != nil {
		trace.ConnectStart("tcp", to.String())
	}
	c, err := h.connect(ctx, to, uid)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
	}
	return c, nil
}

func (h *Host) connect(ctx context.Context, to netip.AddrPort, uid int) (*conn, error) {
	n := h.net
	n.mu.Lock()
	from := endpoint{h, netip.AddrPortFrom(h.sourceFor(to.Addr()), h.ephemeralLocked())}
	n.mu.Unlock()
	for _, timeout := range synTimeouts {
		target, roundTrip, responds := n.probe(from, to)
		wait := timeout
		if responds {
			wait = roundTrip
		}
		if wait > 0 {
			await.Sleep(ctx, wait)
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if responds {
			return n.establish(from, target, uid)
		}
	}
	return nil, os.NewSyscallError("connect", syscall.ETIMEDOUT)
}

// probe reports whether packets now reach an address and return from it.
func (n *Network) probe(from endpoint, to netip.AddrPort) (target endpoint, roundTrip time.Duration, responds bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	target, exists := from.host.routeLocked(to)
	if !exists {
		return target, 0, false
	}
	return target, 2 * delayLocked(from.host, target.host), !n.isCutLocked(from, target) && !n.isCutLocked(target, from)
}

// establish passes a new connection to the listener at an endpoint, and returns the client's end.
func (n *Network) establish(from, to endpoint, uid int) (*conn, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l, listens := to.host.listeners.find(to.at)
	if !listens {
		return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
	}
	client := n.newConnLocked(from, to)
	server := n.newConnLocked(to, from)
	client.uid = uid
	server.uid = l.uid
	client.peer = server
	server.peer = client
	l.backlog = append(l.backlog, server)
	l.changed.Broadcast()
	return client, nil
}

// listener is a TCP listener. The network's mutex guards it.
type listener struct {
	endpoint
	uid     int
	changed *sync.Cond
	backlog []*conn // not accepted yet
	closed  bool
}

func (h *Host) listenAs(address string, uid int) (net.Listener, error) {
	at, err := h.resolve(address)
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	h.net.mu.Lock()
	defer h.net.mu.Unlock()
	if at, err = h.bindLocked(at, h.listeners.inUse); err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: err}
	}
	if at.Addr().IsUnspecified() { // package net listens for IPv4 and IPv6 with one socket
		at = netip.AddrPortFrom(netip.IPv6Unspecified(), at.Port())
	}
	l := &listener{endpoint: endpoint{h, at}, uid: uid, changed: sync.NewCond(&h.net.mu)}
	h.listeners.add(at, l)
	return l, nil
}

// Accept implements [net.Listener].
func (l *listener) Accept() (net.Conn, error) {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	for len(l.backlog) == 0 {
		if l.closed {
			return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
		}
		l.changed.Wait()
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	return c, nil
}

// Close implements [net.Listener]. It resets the connections that were not accepted.
func (l *listener) Close() error {
	l.changed.L.Lock()
	defer l.changed.L.Unlock()
	if l.closed {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	l.host.listeners.remove(l.at)
	for _, c := range l.backlog {
		c.closed = true
		c.sendResetLocked()
	}
	l.backlog = nil
	l.closed = true
	l.changed.Broadcast()
	return nil
}

// Addr implements [net.Listener].
func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }
