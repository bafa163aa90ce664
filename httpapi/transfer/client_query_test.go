package transfer

import (
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/link"
)

// Ping reports whether the intended collector is at the address, and stores nothing in its inbox.
func TestPingChecksTheCollectorsIdentity(t *testing.T) {
	t.Parallel()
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
}

// The Node.js collector stores every request as a file.
func TestConnectSendsNoRequest(t *testing.T) {
	t.Parallel()
	var requests atomic.Int32
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { requests.Add(1) }))
	defer srv.Close()
	s := newTestClient(t)
	if err := s.Connect(t.Context(), link.Endpoint{Address: srv.Listener.Addr().String()}); err != nil {
		t.Error(err)
	}
	if n := requests.Load(); n > 0 {
		t.Errorf("the server got %d requests, want none", n)
	}
	srv.Close()
	wantLinkError(t, s.Connect(t.Context(), link.Endpoint{Address: srv.Listener.Addr().String()}), link.Refused, link.CodeUnreachable)
}

// A hung process still accepts connections but never responds.
func TestPingTimesOutOnAHungCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newPipedClient(t, nil, func(c *rawConn) { _, _ = c.Read(make([]byte, 1<<10)); <-t.Context().Done() })
		began := time.Now()
		wantLinkError(t, s.Ping(t.Context(), link.Endpoint{Address: "c:1"}), link.Refused, link.CodeUnreachable)
		if took := time.Since(began); took > 2*time.Second {
			t.Errorf("Ping took %s, want at most 2s", took)
		}
	})
}
