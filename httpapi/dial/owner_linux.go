package dial

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// ClientUser implements [Stack].
func (kernel) ClientUser(conn net.Conn) (int, error) { return userOf(conn, findSocket) }

// ServerUser implements [Stack]. A connection that the server has not accepted yet belongs to its listener.
func (kernel) ServerUser(conn net.Conn) (int, error) {
	return userOf(conn, func(at, to netip.AddrPort) (int, error) {
		if uid, err := findSocket(at, to); err == nil {
			return uid, nil
		}
		return findSocket(at, netip.AddrPortFrom(to.Addr(), 0))
	})
}

// userOf returns the owner of the socket that find locates at the other end of conn.
func userOf(conn net.Conn, find func(at, to netip.AddrPort) (int, error)) (int, error) {
	socket, ok := conn.(*net.TCPConn)
	if !ok {
		return 0, ErrUnknownUser
	}
	uid, err := find(addrPortOf(socket.RemoteAddr()), addrPortOf(socket.LocalAddr()))
	if err != nil {
		return 0, fmt.Errorf("%w (%w)", ErrUnknownUser, err)
	}
	// After a reset, the request is still readable, but the same ports may belong to another user's connection.
	if !isConnected(socket) {
		return 0, fmt.Errorf("%w (%w)", ErrUnknownUser, errNoSocket)
	}
	if uid == unmappedUser() {
		return 0, fmt.Errorf("%w (its user may be outside this user namespace)", ErrUnknownUser)
	}
	return uid, nil
}

func addrPortOf(a net.Addr) netip.AddrPort {
	tcp, _ := a.(*net.TCPAddr) // nil has the zero address, which no socket has
	at := tcp.AddrPort()
	return netip.AddrPortFrom(at.Addr().Unmap(), at.Port())
}

func isConnected(conn syscall.Conn) bool {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	var peerErr error
	err = raw.Control(func(fd uintptr) { _, peerErr = unix.Getpeername(int(fd)) })
	return err == nil && peerErr == nil
}

var errNoSocket = errors.New("no open socket of this machine is at its other end")

// The messages of sock_diag(7).
type (
	diagSocketID struct {
		Port, PeerPort [2]byte // big-endian
		Addr, PeerAddr [16]byte
		Interface      uint32
		Cookie         [2]uint32
	}
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              diagSocketID
	}
	diagResponse struct {
		Header                        unix.NlMsghdr
		Family, State, Timer, Retries uint8
		ID                            diagSocketID
		Expires, Unread, Unsent       uint32
		UID, Inode                    uint32
	}
)

// findSocket returns the owner of the TCP socket that has the address at and is connected to the address to. Port 0 in
// to selects a listener. The kernel finds the socket in its hash table, whereas /proc/net/tcp lists all sockets.
func findSocket(at, to netip.AddrPort) (int, error) {
	const anyValue = ^uint32(0)
	request := diagRequest{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: anyValue}
	request.Header = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if at.Addr().Is4() {
		request.Family = unix.AF_INET
	}
	id := &request.ID
	id.Cookie = [2]uint32{anyValue, anyValue}
	binary.BigEndian.PutUint16(id.Port[:], at.Port())
	binary.BigEndian.PutUint16(id.PeerPort[:], to.Port())
	copy(id.Addr[:], at.Addr().AsSlice())
	copy(id.PeerAddr[:], to.Addr().AsSlice())
	found, err := querySocket(request)
	if err != nil {
		return 0, err
	}
	// Without a matching connection, the kernel returns a listener. It reports root for a socket that no process has open.
	if found.ID.PeerPort != id.PeerPort || found.Inode == 0 {
		return 0, errNoSocket
	}
	return int(found.UID), nil
}

// querySocket sends one request to the kernel, which responds before the call returns.
func querySocket(request diagRequest) (response diagResponse, _ error) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return response, os.NewSyscallError("netlink", err)
	}
	defer func() { _ = unix.Close(fd) }()                       // no data is pending
	raw, _ := binary.Append(nil, binary.NativeEndian, &request) // the type has a fixed size
	if _, err := unix.Write(fd, raw); err != nil {
		return response, os.NewSyscallError("netlink", err)
	}
	raw = make([]byte, binary.Size(response)) // the kernel drops the attributes that follow
	n, err := unix.Read(fd, raw)
	if err != nil {
		return response, os.NewSyscallError("netlink", err)
	}
	_, err = binary.Decode(raw[:n], binary.NativeEndian, &response)
	if err != nil || response.Header.Type != unix.SOCK_DIAG_BY_FAMILY {
		return response, errNoSocket
	}
	return response, nil
}

// unmappedUser returns the id that stands for all users outside the process's user namespace, or -1 if there are none.
var unmappedUser = sync.OnceValue(func() int { return unmappedUserIn(os.DirFS("/proc")) })

func unmappedUserIn(proc fs.FS) int {
	const usualOverflow = 65534
	mapping, err := fs.ReadFile(proc, "self/uid_map")
	_, selfErr := fs.Stat(proc, "self")
	lacksNamespaces := errors.Is(err, fs.ErrNotExist) && selfErr == nil
	if lacksNamespaces || slices.Equal(strings.Fields(string(mapping)), []string{"0", "0", "4294967295"}) {
		return -1
	}
	text, _ := fs.ReadFile(proc, "sys/kernel/overflowuid") // a sandbox may hide the file
	overflow, _ := strconv.Atoi(strings.TrimSpace(string(text)))
	return cmp.Or(overflow, usualOverflow)
}
