package dial

import (
	"context"
	"net"
	"time"
)

// keepAlive detects within half a minute that a peer lost power while a response is pending.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: 15 * time.Second, Interval: 5 * time.Second, Count: 3}

// Dialer opens TCP connections. It ignores proxy environment variables. The zero value has no
// timeouts. A Dialer is safe for concurrent use.
type Dialer struct {
	// Timeout limits name lookup and the TCP handshake together. With 0, only the context does.
	Timeout time.Duration
	// Stall is how long a write may wait for the peer to accept the next 64 KiB. The write then
	// fails with [os.ErrDeadlineExceeded]. Unless Stall is 0, the connection overrides any write
	// deadline that the caller sets.
	Stall time.Duration
}

// Dial connects to address, which is host:port. An error is a [*net.OpError].
func (d Dialer) Dial(ctx context.Context, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: d.Timeout, KeepAliveConfig: keepAlive}).DialContext(ctx, "tcp", address)
	if err != nil || d.Stall == 0 {
		return conn, err
	}
	return &stallConn{Conn: conn, stall: d.Stall}, nil
}

// Check reports whether address accepts connections. It sends no data, so it is safe for a Node.js
// collector, which stores every request as a file. An error is a [*net.OpError].
func (d Dialer) Check(ctx context.Context, address string) error {
	conn, err := d.Dial(ctx, address)
	if err != nil {
		return err
	}
	_ = conn.Close() // nothing was written
	return nil
}
