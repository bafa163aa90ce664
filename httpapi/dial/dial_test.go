package dial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestCheckSendsNothing(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = ln.Close() }()
	if err := (Dialer{}).Check(t.Context(), ln.Addr().String()); err != nil {
		t.Fatal(err)
	}
	conn, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close() }()
	if got, err := io.ReadAll(conn); len(got) > 0 || err != nil {
		t.Errorf("the server read %q, %v; want an empty connection", got, err)
	}
	_ = ln.Close()
	if err := (Dialer{}).Check(t.Context(), ln.Addr().String()); err == nil {
		t.Error("Check succeeded although the listener is closed")
	}
}

func TestCause(t *testing.T) {
	t.Parallel()
	op := func(name string, err error) error {
		return &net.OpError{Op: name, Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 9}, Err: err}
	}
	lookup := func(err net.DNSError) error { return &net.OpError{Op: "dial", Net: "tcp", Err: &err} }
	refused := op("dial", os.NewSyscallError("connect", syscall.ECONNREFUSED))
	for _, c := range []struct {
		err  error
		want string
	}{
		{refused, "connection refused"},
		{&url.Error{Op: "Put", URL: "http://127.0.0.1:9/a", Err: refused}, "connection refused"},
		{op("dial", context.DeadlineExceeded), "connection timed out"},
		{op("readfrom", op("write", os.NewSyscallError("write", syscall.EPIPE))), "broken pipe"},
		{lookup(net.DNSError{Name: "depot", IsNotFound: true}), "name not found"},
		{lookup(net.DNSError{Name: "depot", IsTimeout: true}), "name lookup timed out"},
		{lookup(net.DNSError{Name: "depot", Err: "server misbehaving"}), "name lookup failed"},
		{io.ErrUnexpectedEOF, "connection closed"},
		{fmt.Errorf("TLS handshake: %w", io.EOF), "TLS handshake: connection closed"},
		{fmt.Errorf("%w; start the node", refused), "connection refused; start the node"},
		{context.DeadlineExceeded, "timed out"},
		{&net.OpError{Op: "remote error", Err: errors.New("tls: bad certificate")}, "remote error: tls: bad certificate"},
		{errors.New("anything else"), "anything else"},
	} {
		if got := Cause(c.err); got != c.want {
			t.Errorf("Cause(%q) = %q, want %q", c.err, got, c.want)
		}
	}
}

func addrs(texts ...string) (ips []net.IPAddr) {
	for _, text := range texts {
		ips = append(ips, net.IPAddr{IP: net.ParseIP(text)})
	}
	return ips
}

func TestOrderOfAddresses(t *testing.T) {
	t.Parallel()
	ips := addrs("2001:db8::1", "2001:db8::2", "192.0.2.1", "192.0.2.2")
	for last, want := range map[netip.Addr][]net.IPAddr{
		{}:                               addrs("2001:db8::1", "192.0.2.1", "2001:db8::2", "192.0.2.2"),
		netip.MustParseAddr("192.0.2.2"): addrs("192.0.2.2", "2001:db8::1", "192.0.2.1", "2001:db8::2"),
	} {
		if got := inOrder(ips, last); fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("after %v: got %v, want %v", last, got, want)
		}
	}
}

// namedConn is a connection of a fake target.
type namedConn struct {
	net.Conn
	target string
	closed *int
}

func (c namedConn) Close() error {
	*c.closed++
	return nil
}

func TestRace(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		targets []string
		want    string
		took    time.Duration
		closed  int
	}{
		{[]string{"good", "silent"}, "good", 0, 0},
		{[]string{"refused", "good"}, "good", 0, 0},
		{[]string{"silent", "silent", "good"}, "good", 2 * attemptDelay, 0},
		{[]string{"slow", "silent"}, "slow", time.Second, 0},
		{[]string{"late", "good"}, "good", attemptDelay, 1},
		{[]string{"silent", "refused"}, "", time.Minute, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			began, closed := time.Now(), 0
			conn, err := race(ctx, c.targets, attemptDelay, func(ctx context.Context, target string) (net.Conn, error) {
				switch target {
				case "refused":
					return nil, syscall.ECONNREFUSED
				case "silent":
					<-ctx.Done()
					return nil, ctx.Err()
				case "late":
					<-ctx.Done()
				case "slow":
					<-time.After(time.Second)
				}
				return namedConn{target: target, closed: &closed}, nil
			})
			got, _ := conn.(namedConn)
			if got.target != c.want || errors.Is(err, context.DeadlineExceeded) != (c.want == "") || time.Since(began) != c.took || closed != c.closed {
				t.Errorf("%v: got %q, %v after %s; closed %d", c.targets, got.target, err, time.Since(began), closed)
			}
		})
	}
}

// fixedLookup is the kernel's stack with one result for every name.
type fixedLookup struct {
	kernel
	ips []net.IPAddr
	err error
}

func (f fixedLookup) Lookup(context.Context, string) ([]net.IPAddr, error) { return f.ips, f.err }

func TestFailedLookupIsADialError(t *testing.T) {
	t.Parallel()
	from := NewMachine(fixedLookup{err: &net.DNSError{IsNotFound: true}})
	_, err := Dialer{From: from}.Dial(t.Context(), "depot.test:1")
	if op, ok := errors.AsType[*net.OpError](err); !ok || op.Op != "dial" || Cause(err) != "name not found" {
		t.Errorf("%v", err)
	}
}
