package httpapi

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// If the caller's index is newer than the node's, the node is usually just behind. It waits briefly
// and then returns its own table.
func TestPollWithNewerIndexWaitsBriefly(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.status.Index = 7
	var wait time.Duration
	f.clusters = func(_ context.Context, _ uint64, w time.Duration) (Clusters, error) {
		wait = w
		return Clusters{Index: 7}, nil
	}
	c := newTestClient(t, newTestAdmin(f))
	got, err := c.Clusters(t.Context(), 8, time.Minute)
	if err != nil || got.Index != 7 || wait != maxCatchUp {
		t.Errorf("index 8: got %d after %v, %v, want 7 after %v", got.Index, wait, err, maxCatchUp)
	}
	if _, err := c.Clusters(t.Context(), 7, time.Minute); err != nil || wait < time.Minute {
		t.Errorf("index 7: waited %v, %v", wait, err)
	}
}

func TestPollWaitsHaveJitter(t *testing.T) {
	t.Parallel()
	seen := map[time.Duration]bool{}
	for range 20 {
		_, wait, err := waitQuery(map[string][]string{"wait": {"60s"}})
		if err != nil || wait < time.Minute || wait > time.Minute+time.Minute/16 {
			t.Fatalf("%v, %v", wait, err)
		}
		seen[wait] = true
	}
	if len(seen) < 2 {
		t.Error("the waits have no jitter")
	}
}

// TestWaitingRequestsAreBounded starts the maximum number of long polls and then ends one.
func TestWaitingRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, reg := newFakeNode(), prometheus.NewRegistry()
		var waiting atomic.Int64
		f.clusters = func(ctx context.Context, index uint64, wait time.Duration) (Clusters, error) {
			if index < 7 || wait == 0 {
				return Clusters{Index: 7}, nil
			}
			waiting.Add(1)
			defer waiting.Add(-1)
			<-ctx.Done()
			return Clusters{Index: 7}, nil
		}
		h := NewAdmin(AdminConfig{Node: f, Network: &fakeNetwork{t: t}, Registry: reg})
		NewAdmin(AdminConfig{Node: f, Network: &fakeNetwork{t: t}, Registry: reg}) // a second API must not replace the gauge of the first
		poll := func(ctx context.Context, query string) *http.Response {
			r := httptest.NewRequestWithContext(ctx, "GET", "/v1/clusters"+query, nil)
			r.Host = "localhost"
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Result()
		}
		ctx, end := context.WithCancel(t.Context())
		one, endOne := context.WithCancel(ctx)
		for i := range maxPolls {
			ctx := ctx
			if i == 0 {
				ctx = one
			}
			go poll(ctx, "?index=7&wait=60s")
		}
		synctest.Wait()
		if got := waiting.Load(); got != maxPolls {
			t.Errorf("%d polls are waiting, want %d", got, maxPolls)
		}
		if page := mustRead(t, request(h, "GET", "/metrics", "localhost", nil)); !strings.Contains(page, "relay_network_blocked_polls 3072\n") {
			t.Errorf("metrics: %s", page)
		}
		if p := wantRejection(t, "poll above the limit", poll(ctx, "?index=7&wait=60s"), 503, "busy"); p.RetryAfter == 0 {
			t.Errorf("poll above the limit: got %+v, want Retry-After", p)
		}
		for _, query := range []string{"", "?index=6&wait=60s"} { // these requests need not wait
			if resp := poll(ctx, query); resp.StatusCode != 200 {
				t.Errorf("%q: got %d", query, resp.StatusCode)
			}
		}
		endOne()
		synctest.Wait()
		go poll(ctx, "?index=7&wait=60s")
		synctest.Wait()
		if got := waiting.Load(); got != maxPolls {
			t.Errorf("%d polls are waiting after one was replaced, want %d", got, maxPolls)
		}
		end()
		synctest.Wait()
		if got := waiting.Load(); got != 0 {
			t.Errorf("%d polls are still waiting after cancellation", got)
		}
	})
}

func TestConsistentReadsAreConfirmed(t *testing.T) {
	t.Parallel()
	f, n := newFakeNode(), &fakeNetwork{}
	confirmed := false
	table := f.clusters
	f.clusters = func(ctx context.Context, index uint64, wait time.Duration) (Clusters, error) {
		if !confirmed {
			t.Error("the table was read before it was confirmed")
		}
		return table(ctx, index, wait)
	}
	n.confirm = func(context.Context) error { confirmed = true; return nil }
	c := newTestClient(t, newNetworkAdmin(t, f, n))
	got, err := c.ClustersConsistent(t.Context())
	want, _ := table(t.Context(), 0, 0)
	check(t, want, got, err)
	index, err := c.ConsistentIndex(t.Context())
	check(t, 7, index, err)

	n.confirm = func(context.Context) error { return ErrNoQuorum }
	if _, err := c.ClustersConsistent(t.Context()); !errors.Is(err, ErrNoQuorum) {
		t.Errorf("without a quorum: %v", err)
	}
	if _, err := c.ConsistentIndex(t.Context()); !errors.Is(err, ErrNoLeader) {
		t.Errorf("index without a quorum: %v", err)
	}
	n.confirm = nil // a call now fails the test
	if _, err := c.Clusters(t.Context(), 0, 0); err != nil {
		t.Error(err)
	}
}

func TestLargeTablesAreCompressed(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	large := NewClusters(manyCollectors(200), nil)
	f.clusters = func(context.Context, uint64, time.Duration) (Clusters, error) { return large, nil }
	h := newTestAdmin(f)
	plain := mustRead(t, request(h, "GET", "/v1/clusters", "localhost", nil))
	for accept, gzipped := range map[string]bool{
		"gzip": true, "br, gzip;q=0.5": true, "deflate,gzip": true,
		"": false, "*": false, "identity": false,
	} {
		for _, path := range []string{"/v1/clusters", "/v1/clusters?index=0&wait=1s"} {
			resp := request(h, "GET", path, "localhost", map[string]string{"Accept-Encoding": accept})
			if got := resp.Header.Get("Content-Encoding") == "gzip"; got != gzipped || resp.Header.Get("Vary") != "Accept-Encoding" {
				t.Errorf("%q %s: compressed %t, Vary %q", accept, path, got, resp.Header.Get("Vary"))
				continue
			}
			body := io.Reader(resp.Body)
			if gzipped {
				zr, err := gzip.NewReader(resp.Body)
				if err != nil {
					t.Fatal(err)
				}
				body = zr
			}
			if got, err := io.ReadAll(body); err != nil || string(got) != plain {
				t.Errorf("%q %s: %d bytes, %v, want the %d of the plain table", accept, path, len(got), err, len(plain))
			}
		}
	}
	c := newTestClient(t, h)
	got, err := c.Clusters(t.Context(), 0, time.Second)
	check(t, large, got, err)
	small := request(newTestAdmin(newFakeNode()), "GET", "/v1/clusters", "localhost", map[string]string{"Accept-Encoding": "gzip"})
	if small.Header.Get("Content-Encoding") != "" {
		t.Error("a small table is compressed")
	}
}

// Waiting polls share one encoded response until the table changes or its liveness hints are stale.
func TestPollsShareOneEncoding(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var shared sharedTable
		of := func(table Clusters) *encodedTable {
			t.Helper()
			a, err := shared.get(table)
			var back Clusters
			if err != nil || json.Unmarshal(a.plain, &back) != nil || back.Index != table.Index {
				t.Fatalf("%s, %v, want index %d", a.plain, err, table.Index)
			}
			return a
		}
		first := of(Clusters{Index: 1})
		if of(Clusters{Index: 1}) != first {
			t.Error("the same table was encoded twice")
		}
		if of(Clusters{Index: 2}) == first {
			t.Error("got the cached response for an older index")
		}
		if of(Clusters{Index: 2}) == of(Clusters{Index: 2, Absents: 1}) {
			t.Error("got the cached response although the absent collectors changed")
		}
		second := of(Clusters{Index: 2})
		time.Sleep(shareTime)
		if of(Clusters{Index: 2}) == second {
			t.Error("got the cached response after shareTime")
		}
	})
}

func TestHeadReturnsTableIndex(t *testing.T) {
	t.Parallel()
	h := newTestAdmin(newFakeNode())
	for _, path := range []string{"/v1/clusters", "/v1/clusters/keyed", "/clusters"} {
		resp := request(h, "HEAD", path, "localhost", nil)
		if body := mustRead(t, resp); resp.StatusCode != 200 || body != "" || resp.Header.Get("Relay-Index") != "7" {
			t.Errorf("%s: %d %q, index %q", path, resp.StatusCode, body, resp.Header.Get("Relay-Index"))
		}
	}
}

// The limit applies to the decompressed size.
func TestClientLimitsResponseSize(t *testing.T) {
	t.Parallel()
	bomb := compress(make([]byte, maxResponseBytes+1))
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		_, _ = w.Write(bomb)
	}))
	if _, err := c.Status(t.Context()); !errors.Is(err, errResponseTooLarge) {
		t.Errorf("%d bytes: %v", len(bomb), err)
	}
}

func TestClustersWait(t *testing.T) {
	t.Parallel()
	f := newFakeNode()
	f.status.Index = 41
	var index uint64
	var wait time.Duration
	f.clusters = func(_ context.Context, i uint64, w time.Duration) (Clusters, error) {
		index, wait = i, w
		return Clusters{Index: i + 1}, nil
	}
	h := newTestAdmin(f)
	for query, want := range map[string]struct {
		index uint64
		wait  time.Duration
	}{
		"": {}, "?index=41": {index: 41}, "?index=41&wait=60s": {41, time.Minute},
		"?index=1&wait=1000h": {1, MaxWait}, "?consistent": {},
	} {
		index, wait = 99, 99
		resp := request(h, "GET", "/v1/clusters"+query, "localhost", nil)
		if resp.StatusCode != 200 || index != want.index || wait < want.wait || wait > want.wait+want.wait/16 {
			t.Errorf("%q: got %d, index %d, wait %v, want %+v", query, resp.StatusCode, index, wait, want)
		}
	}
	for _, query := range []string{"?index=x", "?index=-1", "?wait=60", "?wait=-1s", "?index=99999999999999999999"} {
		resp := request(h, "GET", "/v1/clusters"+query, "localhost", nil)
		if body := mustRead(t, resp); resp.StatusCode != 400 || !strings.Contains(body, `"code":"bad-query"`) {
			t.Errorf("%q: got %d %s", query, resp.StatusCode, body)
		}
	}
}
