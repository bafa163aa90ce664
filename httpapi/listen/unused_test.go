package listen

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestShutdownWaitsOnlyForRequests(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		const handlerTime = 2 * time.Second
		server := NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(handlerTime) }), Limits{}, nil)
		ln := simnet.Listen(t, "127.0.0.1:0")
		go func() { _ = server.Serve(ln) }()
		simnet.Dial(t, ln.Addr().String()) // stays unused
		busy := simnet.Dial(t, ln.Addr().String())
		if _, err := io.WriteString(busy, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(handlerTime / 2)

		began := time.Now()
		if err := server.Shutdown(t.Context()); err != nil || time.Since(began) > handlerTime {
			t.Errorf("the shutdown took %s: %v", time.Since(began), err)
		}
		status := make([]byte, len("HTTP/1.1 200"))
		if _, err := io.ReadFull(busy, status); string(status) != "HTTP/1.1 200" {
			t.Errorf("the request in flight got %q, %v", status, err)
		}
	})
}
