package dial

import (
	"crypto/tls"
	"net"
)

// Enclosed is one end of a tunnel that needs no TLS of its own. The tunnel is inside a TLS connection between the
// same two processes, and both have agreed to use that connection's certificates.
type Enclosed struct {
	net.Conn
	// Outer is the state of the enclosing TLS connection at this end.
	Outer tls.ConnectionState
}

// ConnectionState returns Outer. net/http stores it in Request.TLS.
func (c *Enclosed) ConnectionState() tls.ConnectionState { return c.Outer }

// NetConn returns the wrapped connection.
func (c *Enclosed) NetConn() net.Conn { return c.Conn }

// Secured is a connection that TLS protects, such as a [*tls.Conn] or an [*Enclosed].
type Secured interface {
	net.Conn
	ConnectionState() tls.ConnectionState
}
