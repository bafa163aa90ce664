package dial

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"strconv"
	"syscall"
	"testing"
	"time"
)

// mustBeSilent makes an address drop every handshake, by filling the accept queue of a listener.
func mustBeSilent(t *testing.T, at netip.AddrPort) {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	if err := errors.Join(syscall.Bind(fd, &syscall.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())}), syscall.Listen(fd, 0)); err != nil {
		t.Fatal(err)
	}
	filler, err := Plain(t.Context(), at.String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = filler.Close() })
}

func TestSecondAddressIsUsedIfTheFirstIsSilent(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.36.3:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	good := netip.MustParseAddrPort(ln.Addr().String())
	mustBeSilent(t, netip.AddrPortFrom(netip.MustParseAddr("127.0.36.2"), good.Port()))
	address := "hub.test:" + strconv.Itoa(int(good.Port()))
	conn, err := Dialer{Timeout: time.Minute}.dial(t.Context(), func(context.Context, string) ([]net.IPAddr, error) {
		return addrs("127.0.36.2", "127.0.36.3"), nil
	}, address)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if conn.RemoteAddr().String() != good.String() || machine.lastAddr(address) != good.Addr() {
		t.Errorf("connected to %v; the next connect begins with %v", conn.RemoteAddr(), machine.lastAddr(address))
	}
}
