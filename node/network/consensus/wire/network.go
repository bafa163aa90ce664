package wire

import (
	"context"
	"net"
)

// Network listens for and dials raft connections. Addresses have the form host:port, where the host
// may be a DNS name.
type Network interface {
	Listen(ctx context.Context, address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}
