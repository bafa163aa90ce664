package listen

import (
	"cmp"
	"container/list"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// Limits restricts the server resources that unauthenticated clients can hold. A zero field takes
// its value from DefaultLimits. On a [Listener], the timeouts count the time without progress and are
// longer for distant clients; see [dial.ServerConn].
type Limits struct {
	ReadHeaderTimeout time.Duration // from the first byte of a request to the end of its headers
	IdleTimeout       time.Duration // a connection without a request
	MaxHeaderBytes    int           // per request; net/http adds 4 KiB of slack
	ConnsPerPeer      int           // open connections from one address
	Conns             int           // open connections in total
}

// DefaultLimits returns the limits of a node. ConnsPerPeer is high because one address may stand
// for many machines, or for an uploader with the highest max_conn.
func DefaultLimits() Limits {
	return Limits{
		ReadHeaderTimeout: 5 * time.Second,
		IdleTimeout:       httpapi.IdleTimeout + time.Minute,
		MaxHeaderBytes:    64 << 10,
		ConnsPerPeer:      2048,
		Conns:             4096,
	}
}

func (l Limits) withDefaults() Limits {
	d := DefaultLimits()
	return Limits{
		ReadHeaderTimeout: cmp.Or(l.ReadHeaderTimeout, d.ReadHeaderTimeout),
		IdleTimeout:       cmp.Or(l.IdleTimeout, d.IdleTimeout),
		MaxHeaderBytes:    cmp.Or(l.MaxHeaderBytes, d.MaxHeaderBytes),
		ConnsPerPeer:      cmp.Or(l.ConnsPerPeer, d.ConnsPerPeer),
		Conns:             cmp.Or(l.Conns, d.Conns),
	}
}

// NewServer returns an unstarted HTTP/1.1 server for h with all limits set. Bodies have no timeout,
// because a file may have any size; the handler enforces a minimum rate instead. Errors from
// net/http, including panics, are logged as warnings. A nil logger discards them.
func NewServer(h http.Handler, limits Limits, logger *slog.Logger) *http.Server {
	limits = limits.withDefaults()
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true)
	var unused unusedConns
	server := &http.Server{
		Handler:           h,
		ReadHeaderTimeout: limits.ReadHeaderTimeout,
		IdleTimeout:       limits.IdleTimeout,
		MaxHeaderBytes:    limits.MaxHeaderBytes,
		Protocols:         protocols,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelWarn),
	}
	server.ConnState = func(conn net.Conn, state http.ConnState) {
		trackIdle(conn, state)
		unused.track(conn, state)
	}
	server.RegisterOnShutdown(unused.close)
	return server
}

const (
	rejectTimeout = 250 * time.Millisecond // timeout for each step of a rejection
	maxRejecting  = 512                    // concurrent rejections; further connections are just closed
)

// Listener is a TCP listener that enforces the connection limits. A connection over the limits gets
// a 503 problem document with the code "busy" and is closed, unless a connection that has been idle
// for a minute can be closed instead.
type Listener struct {
	tcp        net.Listener
	evictAfter time.Duration // the idle time after which a connection may be closed to admit another
	limits     Limits
	wg         sync.WaitGroup // goroutines that reject connections

	mu        sync.Mutex
	peers     map[netip.Addr]int
	open      int
	idle      list.List // of *countedConn, the longest idle first
	rejecting int
	refused   uint64
	closed    bool // no more goroutines are added to wg
}

// TCP opens a TCP listener at addr, which is host:port, on a machine. The port may be 0. All HTTP listeners of
// a node are created here. ctx applies only to opening the listener. A nil machine is the local machine.
func TCP(ctx context.Context, machine *dial.Machine, addr string, limits Limits) (*Listener, error) {
	// TCP keep-alive is off: its probes would cost idle clients traffic, and the idle timeout
	// already closes dead connections.
	tcp, err := machine.Stack().Listen(ctx, addr, dial.NoKeepAlive)
	if err != nil {
		return nil, err
	}
	return &Listener{
		tcp:        tcp,
		evictAfter: evictAfter,
		limits:     limits.withDefaults(),
		peers:      map[netip.Addr]int{},
	}, nil
}

// Accept waits for the next connection within the limits.
func (l *Listener) Accept() (net.Conn, error) {
	for {
		conn, err := l.tcp.Accept()
		if err != nil {
			return nil, err
		}
		peer := conn.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap().WithZone("")
		l.evictFor(peer)
		reason := l.admit(peer)
		if reason == "" {
			return &countedConn{ServerConn: dial.Accepted(conn), listener: l, peer: peer}, nil
		}
		l.reject(conn.(dial.Socket), reason)
	}
}

// Addr returns the listener's address, with the actual port if 0 was requested.
func (l *Listener) Addr() net.Addr { return l.tcp.Addr() }

// Refused returns the number of connections that were rejected because of the limits.
func (l *Listener) Refused() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.refused
}

// Close stops listening and waits for pending rejections, which take less than a second. Accepted
// connections stay open.
func (l *Listener) Close() error {
	err := l.tcp.Close()
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.wg.Wait()
	return err
}

// admit counts a new connection and returns "", or describes the limit that it exceeds.
func (l *Listener) admit(peer netip.Addr) (reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.peers[peer] >= l.limits.ConnsPerPeer:
		reason = fmt.Sprintf("%d connections from %s are open, which is the limit for one address", l.peers[peer], peer)
	case l.open >= l.limits.Conns:
		reason = fmt.Sprintf("%d connections are open, which is the limit", l.open)
	default:
		l.open++
		l.peers[peer]++
		return ""
	}
	l.refused++
	return reason
}

// release stops counting a connection. It is idempotent.
func (l *Listener) release(c *countedConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.released {
		return
	}
	c.released = true
	l.unlistLocked(c)
	l.open--
	l.peers[c.peer]--
	if l.peers[c.peer] == 0 {
		delete(l.peers, c.peer)
	}
}

// reject responds 503 and closes the connection in a goroutine. The goroutine first waits for the
// request, because clients treat an earlier response as an error. It then waits for the peer to
// close, because closing with unread data would reset the connection and discard the response.
func (l *Listener) reject(conn dial.Socket, reason string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || l.rejecting >= maxRejecting {
		_ = conn.Close() // nothing was written
		return
	}
	l.rejecting++
	l.wg.Go(func() {
		respondAndDrain(conn, busyResponse(reason))
		_ = conn.Close()
		l.mu.Lock()
		l.rejecting--
		l.mu.Unlock()
	})
}

// respondAndDrain waits for the first bytes of a request, writes the response even if none arrive,
// and reads until the peer closes. Each step has a timeout.
func respondAndDrain(conn dial.Socket, response []byte) {
	extendDeadline := func() { _ = conn.SetDeadline(time.Now().Add(rejectTimeout)) } // a closed connection fails below
	extendDeadline()
	_, _ = conn.Read(make([]byte, 4<<10))
	extendDeadline()
	if _, err := conn.Write(response); err != nil || conn.CloseWrite() != nil {
		return
	}
	extendDeadline()
	_, _ = io.CopyN(io.Discard, conn, 64<<10)
}

// busyResponse returns a raw HTTP response, because no ResponseWriter exists at this point.
func busyResponse(reason string) []byte {
	p := httpapi.Problemf(httpapi.ErrBusy, "%s", reason)
	body, _ := json.Marshal(p) // strings and numbers always marshal
	return fmt.Appendf(nil, "HTTP/1.1 %d %s\r\nContent-Type: %s\r\nRetry-After: %d\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s",
		p.Status, http.StatusText(p.Status), httpapi.ProblemContentType, p.RetryAfter/time.Second, len(body), body)
}

// countedConn releases its slot in the connection limits when it is closed.
type countedConn struct {
	*dial.ServerConn
	listener *Listener
	peer     netip.Addr

	// The listener's mutex guards the fields below.
	released  bool
	idle      *list.Element // its entry in the listener's idle list; nil unless it is idle
	idleSince time.Time
}

// NetConn returns the wrapped connection.
func (c *countedConn) NetConn() net.Conn { return c.ServerConn }

func (c *countedConn) Close() error {
	defer c.listener.release(c)
	return c.ServerConn.Close()
}

// Uncount exempts a hijacked connection from the limits of its [Listener]. The caller must have limits
// of its own.
func Uncount(conn net.Conn) {
	if c, ok := dial.Unwrap[*countedConn](conn); ok {
		c.listener.release(c)
	}
}

// evictAfter is how long a connection must have been idle before a full listener closes it in favor
// of a new connection. Idle connections therefore do not keep new clients out, although the idle
// timeout is long.
const evictAfter = time.Minute

// trackIdle is the ConnState hook of a server. It keeps the list of idle connections of a [Listener].
func trackIdle(conn net.Conn, state http.ConnState) {
	c, ok := dial.Unwrap[*countedConn](conn)
	if !ok {
		return
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlistLocked(c)
	if state == http.StateIdle && !c.released {
		c.idle = l.idle.PushBack(c)
		c.idleSince = time.Now()
	}
}

// evictFor closes the connection that has been idle longest if a limit would reject a connection
// from peer.
func (l *Listener) evictFor(peer netip.Addr) {
	if c := l.evictionCandidate(peer); c != nil {
		_ = c.Close() // its client opens a new connection for the next request
	}
}

func (l *Listener) evictionCandidate(peer netip.Addr) *countedConn {
	l.mu.Lock()
	defer l.mu.Unlock()
	peerFull := l.peers[peer] >= l.limits.ConnsPerPeer
	if !peerFull && l.open < l.limits.Conns {
		return nil
	}
	for e := l.idle.Front(); e != nil; e = e.Next() {
		c := e.Value.(*countedConn)
		if time.Since(c.idleSince) < l.evictAfter {
			break
		}
		if !peerFull || c.peer == peer {
			return c
		}
	}
	return nil
}

func (l *Listener) unlistLocked(c *countedConn) {
	if c.idle != nil {
		l.idle.Remove(c.idle)
		c.idle = nil
	}
}

// unusedConns has the connections of a server that have not sent their first request. A client leaves one behind if another
// connection becomes free while it dials. [http.Server.Shutdown] would wait five seconds for each, although it serves no
// further request. The zero value is ready to use. Safe for concurrent use.
type unusedConns struct {
	mu       sync.Mutex
	conns    map[net.Conn]bool
	isClosed bool
}

// track is a ConnState hook.
func (u *unusedConns) track(conn net.Conn, state http.ConnState) {
	u.mu.Lock()
	defer u.mu.Unlock()
	switch {
	case state != http.StateNew:
		delete(u.conns, conn)
	case u.isClosed:
		go closeUnused(conn)
	case u.conns == nil:
		u.conns = map[net.Conn]bool{conn: true}
	default:
		u.conns[conn] = true
	}
}

// close closes the unused connections, and any that the server still accepts. The shutdown must have begun.
func (u *unusedConns) close() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.isClosed = true
	for conn := range u.conns {
		go closeUnused(conn)
	}
}

// closeUnused may block for seconds, because TLS writes to the peer.
func closeUnused(conn net.Conn) {
	_ = conn.Close() // no response was written
}
