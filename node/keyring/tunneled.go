package keyring

import (
	"net"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// IsEnclosed reports whether a dialled connection leads to an inbox of the gateway itself, which expects no handshake.
func IsEnclosed(conn net.Conn) bool {
	_, ok := dial.Unwrap[*dial.Enclosed](conn)
	return ok
}

// adoptOuter takes the place of the handshake on a connection for which IsEnclosed is true. The enclosing connection
// must prove what the handshake would have proved. It ends at a member, so a gateway cannot claim the inbox of a client
// node. After an error the connection is closed.
func (i *Identity) adoptOuter(conn net.Conn, name string) (net.Conn, error) {
	enclosed, _ := dial.Unwrap[*dial.Enclosed](conn)
	if name != memberName || !i.PeerOf(&enclosed.Outer).Member {
		_ = conn.Close() // no data was sent on it
		return nil, errOtherNode
	}
	return &dial.Enclosed{Conn: conn, Outer: enclosed.Outer}, nil
}

// Write implements net.Conn. In a tunnel, it keeps each record small enough for one record of the enclosing connection.
// The pieces have equal sizes, so that no tiny one is left over.
func (q *tlsConn) Write(p []byte) (sent int, _ error) {
	limit := dial.Of(q.Conn).RecordLimit()
	if limit == 0 || len(p) <= limit {
		return q.Conn.Write(p)
	}
	for pieces := (len(p) + limit - 1) / limit; pieces > 0; pieces-- {
		size := (len(p) - sent) / pieces
		n, err := q.Conn.Write(p[sent : sent+size])
		sent += n
		if err != nil {
			return sent, err
		}
	}
	return sent, nil
}
