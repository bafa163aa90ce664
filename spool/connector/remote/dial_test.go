package remote

import (
	"errors"
	"io"
	"net"
	"net/url"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestConnectionFailsOnlyWithoutTraffic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, server := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, server) }()
		conn, began := watchedConn{client}, time.Now()
		go func() {
			for range 20 {
				time.Sleep(time.Minute)
				_, _ = conn.Write([]byte("x")) // the read reports a failure
			}
		}()
		_, err := conn.Read(make([]byte, 1))
		if took := time.Since(began); !errors.Is(err, os.ErrDeadlineExceeded) || took != 20*time.Minute+stallTimeout {
			t.Errorf("got %v after %s", err, took)
		}
		if got := DescribeNetworkError("host", err).Reason; got != "host is unreachable (no response)" {
			t.Error(got)
		}
		_ = client.Close()
	})
}

func TestOnlyANetworkErrorMakesAServerUnreachable(t *testing.T) {
	for err, want := range map[error]Cause{
		&net.OpError{Op: "dial", Err: errors.New("connection refused")}:        Unreachable,
		&url.Error{Op: "Put", Err: io.EOF}:                                     Unreachable,
		&net.DNSError{Err: "no such host"}:                                     Unreachable,
		&url.Error{Op: "Put", Err: errors.New("malformed HTTP response")}:      Unexpected,
		&net.OpError{Op: "remote error", Err: errors.New("handshake failure")}: Unexpected,
		errors.New("packet too long"):                                          Unexpected,
	} {
		if got := Describe("host", err); got.Cause != want {
			t.Errorf("%v: got %s, want %s", err, got.Cause, want)
		}
	}
}
