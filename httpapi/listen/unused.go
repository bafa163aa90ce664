package listen

import (
	"net"
	"net/http"
	"sync"
)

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
