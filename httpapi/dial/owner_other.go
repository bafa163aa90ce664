//go:build !linux

package dial

import "net"

// ClientUser implements [Stack]. Windows and macOS can only list all sockets of the machine.
func (kernel) ClientUser(net.Conn) (int, error) { return 0, ErrUnknownUser }

// ServerUser implements [Stack].
func (kernel) ServerUser(net.Conn) (int, error) { return 0, ErrUnknownUser }
