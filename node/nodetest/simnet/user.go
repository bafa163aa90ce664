package simnet

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
)

// UnknownUser is the user of a socket whose owner the host cannot identify, as on Windows and macOS.
const UnknownUser = -2

// As returns the host as a machine for the programs of another user. All other sockets belong to the test's own user.
func (h *Host) As(uid int) *dial.Machine { return dial.NewMachine(userStack{h, uid}) }

// userStack opens the TCP sockets of one user.
type userStack struct {
	*Host
	uid int
}

// Dial implements [dial.Stack].
func (s userStack) Dial(ctx context.Context, address string, _ time.Duration) (net.Conn, error) {
	return s.dialAs(ctx, address, s.uid)
}

// Listen implements [dial.Stack].
func (s userStack) Listen(_ context.Context, address string, _ time.Duration) (net.Listener, error) {
	return s.listenAs(address, s.uid)
}

// Dial implements [dial.Stack]. It takes one round trip. An address that is cut off, or that no host has, is silent.
func (h *Host) Dial(ctx context.Context, address string, _ time.Duration) (net.Conn, error) {
	return h.dialAs(ctx, address, os.Geteuid())
}

// Listen implements [dial.Stack].
func (h *Host) Listen(_ context.Context, address string, _ time.Duration) (net.Listener, error) {
	return h.listenAs(address, os.Geteuid())
}

// ClientUser implements [dial.Stack].
func (h *Host) ClientUser(accepted net.Conn) (int, error) { return h.peerUser(accepted) }

// ServerUser implements [dial.Stack].
func (h *Host) ServerUser(dialled net.Conn) (int, error) { return h.peerUser(dialled) }

func (h *Host) peerUser(socket net.Conn) (int, error) {
	c, ok := socket.(*conn)
	if !ok || c.remote.host != h || c.peer.uid == UnknownUser {
		return 0, dial.ErrUnknownUser
	}
	return c.peer.uid, nil
}
