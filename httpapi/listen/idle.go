package listen

import (
	"net"
	"net/http"
	"net/netip"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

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
