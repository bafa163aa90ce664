package nodetest

import (
	"errors"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"
)

// BlackHole makes an IPv4 address drop every handshake, as a firewall or a host without power would. It listens there
// and fills the accept queue. Port 0 selects a free port. BlackHole returns the address with its port.
func BlackHole(t testing.TB, address string) netip.AddrPort {
	t.Helper()
	socket := func() int {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(fd) })
		return fd
	}
	at := netip.MustParseAddrPort(address)
	listener := socket()
	bindErr := unix.Bind(listener, &unix.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())})
	if err := errors.Join(bindErr, unix.Listen(listener, 0)); err != nil {
		t.Fatal(err)
	}
	bound, err := unix.Getsockname(listener)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Connect(socket(), bound); err != nil { // a backlog of 0 holds one connection
		t.Fatal(err)
	}
	Eventually(t, "a full accept queue", func() (bool, string) {
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}, 0)
		return ready == 1, "the queue is empty"
	})
	return netip.AddrPortFrom(at.Addr(), uint16(bound.(*unix.SockaddrInet4).Port))
}
