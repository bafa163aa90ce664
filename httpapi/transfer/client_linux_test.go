package transfer

import (
	"fmt"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/httpapi/link"
)

// blackHole listens on a port whose accept queue is full. The kernel then drops every SYN, as a
// firewall or a host without power would.
func blackHole(t *testing.T) link.Endpoint {
	t.Helper()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := unix.Listen(fd, 0); err != nil {
		t.Fatal(err)
	}
	name, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	addr := fmt.Sprintf("127.0.0.1:%d", name.(*unix.SockaddrInet4).Port)
	for range 16 { // a backlog of 0 holds one connection; the dials after it hang
		conn, err := net.DialTimeout("tcp", addr, 200*time.Millisecond)
		if err != nil {
			return link.Endpoint{Address: addr}
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	t.Skip("the kernel accepts connections although the queue is full")
	return link.Endpoint{}
}

func TestBlackHoleCostsTheDialTimeout(t *testing.T) {
	t.Parallel()
	to := blackHole(t)
	s := newTestClient(t, func(p *timeouts) { p.dial = 100 * time.Millisecond })
	within(t, time.Minute, func() {
		_, err := s.Put(t.Context(), to, offerOf("a", []byte("x")))
		wantLinkError(t, err, link.Refused, link.CodeUnreachable)
	})
}
