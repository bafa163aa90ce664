package listen

import (
	"fmt"
	"io"
	"net/http"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestFullListenerClosesAnIdleConnection(t *testing.T) {
	t.Parallel()
	for _, limits := range []Limits{{ConnsPerPeer: 2}, {Conns: 2}} {
		ln, err := TCP(t.Context(), nil, "127.0.0.1:0", limits)
		if err != nil {
			t.Fatal(err)
		}
		ln.evictAfter = 0
		serve(t, NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { _, _ = io.Copy(io.Discard, r.Body) }), limits, nil), ln)
		get := func(c *wiretest.Conn) int {
			c.Send("", "GET / HTTP/1.1", "Host: x")
			resp, _ := c.ReadResponse()
			return resp.StatusCode
		}
		busy, idle := wiretest.Dial(t, ln.Addr().String()), wiretest.Dial(t, ln.Addr().String())
		busy.Send("a", "PUT / HTTP/1.1", "Host: x", "Content-Length: 2")
		get(idle)
		nodetest.Eventually(t, "a third connection is accepted", func() (bool, string) {
			status := get(wiretest.Dial(t, ln.Addr().String()))
			return status == http.StatusOK, fmt.Sprint("status ", status)
		})
		if _, err := idle.In.ReadByte(); err == nil {
			t.Errorf("%+v: the idle connection is still open", limits)
		}
		busy.Send("b")
		if resp, _ := busy.ReadResponse(); resp.StatusCode != http.StatusOK {
			t.Errorf("%+v: the busy connection got %d", limits, resp.StatusCode)
		}
	}
}
