package transfer

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// Ping reports whether the intended collector is at the address, and stores nothing in its inbox.
func TestPingChecksTheCollectorsIdentity(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		in := newFakeInbox(t)
		srv := serveCollector(t, in, func(c *Collector) { c.cfg.Network = func() string { return "net" } })
		s := newTestClient(t)
		for name, c := range map[string]struct {
			to   link.Endpoint
			code string // "" for success
		}{
			"intended collector":   {link.Endpoint{Address: srv.addr, Network: "net", Collector: "c1"}, ""},
			"endpoint without ids": {link.Endpoint{Address: srv.addr}, ""},
			"another collector":    {link.Endpoint{Address: srv.addr, Network: "net", Collector: "c2"}, "wrong-collector"},
			"closed port":          {closedEndpoint(t), link.CodeUnreachable},
		} {
			err := s.Ping(t.Context(), c.to)
			if c.code == "" && err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if c.code != "" {
				wantLinkError(t, err, link.Refused, c.code)
			}
		}
		in.mu.Lock()
		defer in.mu.Unlock()
		if n := len(in.stagings); n > 0 {
			t.Errorf("%d files were staged, want none", n)
		}
	})
}

// The Node.js collector stores every request as a file.
func TestConnectSendsNoRequest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		var requests atomic.Int32
		srv := simnet.Serve(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
		s := newTestClient(t)
		if err := s.Connect(t.Context(), link.Endpoint{Address: srv.Listener.Addr().String()}); err != nil {
			t.Error(err)
		}
		if n := requests.Load(); n > 0 {
			t.Errorf("the server got %d requests, want none", n)
		}
		srv.Close()
		wantLinkError(t, s.Connect(t.Context(), link.Endpoint{Address: srv.Listener.Addr().String()}), link.Refused, link.CodeUnreachable)
	})
}

// A hung process still accepts connections but never responds.
func TestPingTimesOutOnAHungCollector(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, start := newRawServer(t, (*rawConn).untilClosed), time.Now()
		wantLinkError(t, newTestClient(t).Ping(t.Context(), w.endpoint()), link.Refused, link.CodeUnreachable)
		wantElapsed(t, start, pingTimeout)
		w.wantAccepted(t, 1)
	})
}
