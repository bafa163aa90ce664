package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
)

func TestRequestErrorHasAShortCause(t *testing.T) {
	t.Parallel()
	dial := func(err error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 1}, Err: err}
	}
	refused := dial(os.NewSyscallError("connect", syscall.ECONNREFUSED))
	for _, tc := range []struct {
		cause error
		want  string
	}{
		{refused, "connection refused"},
		{fmt.Errorf("handshake: %w", refused), "handshake: connection refused"},
		{dial(os.ErrDeadlineExceeded), "connection timed out"},
		{dial(&net.DNSError{Name: "n1", Err: "no such host", IsNotFound: true}), "name not found"},
		{io.EOF, "connection closed"},
		{context.DeadlineExceeded, "timed out"},
		{ErrPlainOnly, ErrPlainOnly.Error()},
	} {
		err := error(&requestError{addr: "http://n1:1", cause: tc.cause, unreachable: true})
		if want := "cannot reach the node at http://n1:1 (" + tc.want + ")"; err.Error() != want {
			t.Errorf("got %q, want %q", err, want)
		}
		if !errors.Is(err, ErrNoNode) || !errors.Is(err, tc.cause) {
			t.Errorf("%v does not match both ErrNoNode and its cause", err)
		}
	}
}
