package keyring

import "net"

// plainProxyRejection is the response of net/http to a request that it cannot parse. Clients suspect a PROXY header then.
const plainProxyRejection = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 15\r\n\r\n400 Bad Request"

// ListenAdmin is ListenAll for the admin API. It also rejects PROXY headers in a network without a network key.
// net/http would respond to the header before the client has sent its request, and the client would lose the response.
func (g *Guard) ListenAdmin(ln net.Listener) net.Listener {
	if g == nil {
		return plainListener{ln}
	}
	return g.ListenAll(ln)
}

type plainListener struct{ net.Listener }

func (l plainListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainConn{peekedConn: peekedConn{Conn: conn, left: unlimited}}, nil
}

// plainConn looks for a PROXY header in its first Read, so the HTTP server's deadlines apply.
type plainConn struct {
	peekedConn
	hasPeeked bool
}

func (c *plainConn) Read(p []byte) (int, error) {
	if c.hasPeeked {
		return c.peekedConn.Read(p)
	}
	first, isProxyHeader, err := peek(c.Conn)
	if err != nil {
		return 0, err
	}
	c.first = first
	c.hasPeeked = true
	if isProxyHeader {
		rejectProxyHeader(&c.peekedConn, plainProxyRejection)
		return 0, ErrProxyHeader
	}
	return c.peekedConn.Read(p)
}
