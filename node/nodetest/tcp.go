package nodetest

import (
	"context"
	"net"
)

// TCP is a network for raft that uses the kernel's TCP without encryption.
type TCP struct{}

// Listen opens a listener at host:port.
func (TCP) Listen(ctx context.Context, address string) (net.Listener, error) {
	return new(net.ListenConfig).Listen(ctx, "tcp", address)
}

// Dial connects to host:port.
func (TCP) Dial(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
}
