package dial

import (
	"errors"
	"io"
	"net"
	"os"
	"strconv"
	"testing"
	"testing/fstest"

	"golang.org/x/sys/unix"
)

// mustConnectOnLoopback returns both ends of a connection to a new listener. host is the address that the client dials.
func mustConnectOnLoopback(t testing.TB, listenAt, host string) (client *net.TCPConn, accept func() net.Conn) {
	t.Helper()
	ln, err := net.Listen("tcp", net.JoinHostPort(listenAt, "0"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	conn, err := net.Dial("tcp", net.JoinHostPort(host, strconv.Itoa(ln.Addr().(*net.TCPAddr).Port)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.(*net.TCPConn), func() net.Conn {
		accepted, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = accepted.Close() })
		return accepted
	}
}

// mustGiveAway gives a socket to another user if the test runs as root, and returns the socket's owner.
func mustGiveAway(t *testing.T, conn *net.TCPConn) int {
	t.Helper()
	if os.Geteuid() != 0 {
		return os.Geteuid()
	}
	const other = 4711
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	var chownErr error
	if err := errors.Join(raw.Control(func(fd uintptr) { chownErr = unix.Fchown(int(fd), other, -1) }), chownErr); err != nil {
		t.Fatal(err)
	}
	return other
}

func TestKernelTellsTheUserAtEachEnd(t *testing.T) {
	t.Parallel()
	hosts := map[string]string{"127.0.0.1": "127.0.0.1", "127.0.36.9": "127.0.36.9", "::ffff:127.0.0.1": "127.0.0.1"}
	if ln, err := net.Listen("tcp", "[::1]:0"); err == nil && ln.Close() == nil {
		hosts["::1"] = "::1"
	}
	for listenAt, host := range hosts {
		client, accept := mustConnectOnLoopback(t, listenAt, host)
		owner := mustGiveAway(t, client)
		want := func(what string, wanted, uid int, err error) {
			if uid != wanted || err != nil {
				t.Errorf("%s at %s: user %d, %v; want %d", what, listenAt, uid, err, wanted)
			}
		}
		uid, err := kernel{}.ServerUser(client)
		want("the listener", os.Geteuid(), uid, err)
		server := accept()
		uid, err = kernel{}.ServerUser(client)
		want("the server", os.Geteuid(), uid, err)
		uid, err = kernel{}.ClientUser(server)
		want("the client", owner, uid, err)
		if err := client.CloseWrite(); err != nil {
			t.Fatal(err)
		}
		uid, err = kernel{}.ClientUser(server)
		want("a client that has sent everything", owner, uid, err)
	}
	if !local.KnowsUsers(t.Context()) {
		t.Error("KnowsUsers is false")
	}
}

// The kernel reports root for a closed socket, and the server can still read its request.
func TestThreatClosedSocketHasNoUser(t *testing.T) {
	t.Parallel()
	for how, linger := range map[string]int{"closed": -1, "reset": 0} {
		client, accept := mustConnectOnLoopback(t, "127.0.0.1", "127.0.0.1")
		server := accept()
		if err := errors.Join(client.SetLinger(linger), client.Close()); err != nil {
			t.Fatal(err)
		}
		_, _ = io.Copy(io.Discard, server) // waits for the end
		if uid, err := (kernel{}).ClientUser(server); !errors.Is(err, ErrUnknownUser) {
			t.Errorf("a %s socket has the user %d, %v", how, uid, err)
		}
	}
}

func TestThreatReusedPortDoesNotLendItsUser(t *testing.T) {
	t.Parallel()
	client, accept := mustConnectOnLoopback(t, "127.0.36.10", "127.0.36.10")
	former := accept()
	if err := errors.Join(client.SetLinger(0), client.Close()); err != nil {
		t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, former) // waits for the reset
	next, err := (&net.Dialer{LocalAddr: client.LocalAddr()}).Dial("tcp", client.RemoteAddr().String())
	if err != nil {
		t.Logf("another test has taken the port: %v", err)
		return
	}
	defer func() { _ = next.Close() }()
	if uid, err := (kernel{}).ClientUser(former); !errors.Is(err, ErrUnknownUser) {
		t.Errorf("the former connection has the user %d, %v", uid, err)
	}
}

func TestUnmappedUser(t *testing.T) {
	t.Parallel()
	file := func(text string) *fstest.MapFile { return &fstest.MapFile{Data: []byte(text)} }
	for name, tc := range map[string]struct {
		proc fstest.MapFS
		want int
	}{
		"host":               {fstest.MapFS{"self/uid_map": file("   0   0 4294967295\n")}, -1},
		"no user namespaces": {fstest.MapFS{"self/status": file("")}, -1},
		"no /proc":           {fstest.MapFS{}, 65534},
		"container":          {fstest.MapFS{"self/uid_map": file("0 100000 65536\n")}, 65534},
		"other overflow id":  {fstest.MapFS{"self/uid_map": file("0 1000 1\n"), "sys/kernel/overflowuid": file("99\n")}, 99},
	} {
		if got := unmappedUserIn(tc.proc); got != tc.want {
			t.Errorf("%s: got %d, want %d", name, got, tc.want)
		}
	}
}

func BenchmarkClientUser(b *testing.B) {
	for _, others := range []int{0, 4000} {
		b.Run("others="+strconv.Itoa(others), func(b *testing.B) {
			for range others {
				mustConnectOnLoopback(b, "127.0.0.1", "127.0.0.1")
			}
			_, accept := mustConnectOnLoopback(b, "127.0.0.1", "127.0.0.1")
			server := accept()
			for b.Loop() {
				if _, err := (kernel{}).ClientUser(server); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
