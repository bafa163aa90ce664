package dial

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"syscall"
	"testing"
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
