package dial

import (
	"context"
	"errors"
	"net"
)

// ErrUnknownUser is returned if the kernel does not know who owns the other end of a connection. That end may be
// closed, on another machine or in another network namespace, or the system may be unable to tell at all.
var ErrUnknownUser = errors.New("the kernel does not tell which user owns the connection")

// SocketOf returns the connection that was passed to [Accepted], or else conn itself. It does not look inside a tunnel,
// whose user is not the user of its clients.
func SocketOf(conn net.Conn) net.Conn {
	if accepted, ok := Unwrap[*ServerConn](conn); ok {
		return accepted.Conn
	}
	return conn
}

// KnowsUsers reports whether the machine can tell which user owns a loopback connection. It connects to itself once.
func (m *Machine) KnowsUsers(ctx context.Context) bool {
	stack := m.Stack()
	ln, err := stack.Listen(ctx, "127.0.0.1:0", NoKeepAlive)
	if err != nil {
		return false
	}
	defer func() { _ = ln.Close() }() // nothing was accepted
	conn, err := stack.Dial(ctx, ln.Addr().String(), NoKeepAlive)
	if err != nil {
		return false
	}
	defer func() { _ = conn.Close() }() // nothing was written
	_, err = stack.ServerUser(conn)
	return err == nil
}
