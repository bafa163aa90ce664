package keyring

import (
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
)

// An HTTP client discards a response that arrives before it has sent its request.
func TestProxyHeaderIsRejectedAfterTheRequest(t *testing.T) {
	servers := map[string]func(net.Conn) error{
		proxyRejection: func(conn net.Conn) error {
			_, err := NewMember(NewRing(newKey()), Hosts{}).Accept(conn, false, true)
			return err
		},
		plainProxyRejection: func(conn net.Conn) error {
			_, err := io.ReadAll(&plainConn{peekedConn: peekedConn{Conn: conn, left: unlimited}})
			return err
		},
	}
	for want, serve := range servers {
		for _, header := range []string{"PROXY TCP4 192.0.2.1 192.0.2.2 1 443\r\n", proxyV2 + "\x21\x11\x00\x0c123456789abc"} {
			synctest.Test(t, func(t *testing.T) {
				client, server := net.Pipe()
				defer func() { _ = client.Close() }()
				go func() {
					if err := serve(server); !errors.Is(err, ErrProxyHeader) {
						t.Errorf("%q: the server returned %v", header, err)
					}
				}()
				response := make(chan string, 1)
				go func() {
					text, _ := io.ReadAll(io.LimitReader(client, int64(len(want))))
					response <- string(text)
				}()
				for _, part := range []string{header, "GET / HTTP/1.1\r\n\r\n"} {
					if synctest.Wait(); len(response) > 0 {
						t.Fatalf("%q: the response precedes the request", header)
					}
					if _, err := io.WriteString(client, part); err != nil {
						t.Fatal(err)
					}
				}
				if got := <-response; got != want {
					t.Errorf("%q: got %q, want %q", header, got, want)
				}
			})
		}
	}
}
