package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/dial"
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

// mustRoutedClient returns a client whose connections come from connect instead of the network.
func mustRoutedClient(t *testing.T, connect func(context.Context, dial.Dialer) (net.Conn, error)) *Client {
	t.Helper()
	route := func(ctx context.Context, d dial.Dialer, _ string) (net.Conn, error) { return connect(ctx, d) }
	c, err := NewClientWith(Access{Route: route}, "node.invalid")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestLANTimeoutEndsAConnectAfterASlowLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lookup, timeout = 5 * time.Second, 8 * time.Second
		c := mustRoutedClient(t, func(ctx context.Context, d dial.Dialer) (net.Conn, error) {
			time.Sleep(lookup)
			httptrace.ContextClientTrace(ctx).ConnectStart("tcp", "")
			select {
			case <-time.After(d.Timeout):
			case <-t.Context().Done():
			}
			return nil, context.DeadlineExceeded
		})
		ctx, cancel := c.WithLANTimeout(t.Context(), timeout)
		defer cancel()
		began := time.Now()
		if _, err := c.Status(ctx); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != lookup+timeout {
			t.Errorf("got %v after %s, want a timeout after %s", err, time.Since(began), lookup+timeout)
		}
	})
}

// Only the wait for the header counts towards the timeout of a streamed response.
func TestStreamTimeout(t *testing.T) {
	for name, tc := range map[string]struct {
		connect, header, body time.Duration
		want                  error
	}{
		"slow connect and header": {connect: 50 * time.Second, header: 50 * time.Second},
		"slow body":               {body: time.Hour},
		"hung node":               {header: time.Hour, want: context.DeadlineExceeded},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := mustRoutedClient(t, func(context.Context, dial.Dialer) (net.Conn, error) {
					time.Sleep(tc.connect)
					client, server := net.Pipe()
					go func() {
						if _, err := http.ReadRequest(bufio.NewReader(server)); err != nil { // the client rejects an earlier response
							t.Error(err)
						}
						time.Sleep(tc.header)
						_, _ = io.WriteString(server, "HTTP/1.1 200 OK\r\n\r\n") // the client may have given up
						time.Sleep(tc.body)
						_, _ = io.WriteString(server, `{"deliveries":[],"nodes":[]}`)
						_ = server.Close()
					}()
					return client, nil
				})
				if _, err := c.History(t.Context(), HistoryFilter{}, nil); !errors.Is(err, tc.want) {
					t.Errorf("got %v, want %v", err, tc.want)
				}
				time.Sleep(tc.header) // lets the server end
			})
		})
	}
}
