package tables

import (
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

func TestClustersWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		nothing := func(*fakeNetwork) {}
		for _, c := range []struct {
			query    string
			afterOne func(*fakeNetwork) // runs after a second
			wait     time.Duration
		}{
			{"", nothing, 0}, {"?index=7", nothing, 0}, {"?index=6&wait=60s", nothing, 0},
			{"?index=7&wait=60s", nothing, time.Minute}, {"?index=7&wait=1000h", nothing, httpapi.MaxWait},
			{"?index=8&wait=60s", nothing, maxCatchUp}, // the node is behind, or the table was rolled back
			{"?index=7&wait=60s", func(f *fakeNetwork) { f.put("shops", "new", 1) }, time.Second},
			{"?index=7&wait=60s", func(f *fakeNetwork) { f.markAbsent("shops/s0") }, time.Second},
		} {
			f, began := newFakeNetwork(1), time.Now()
			change := time.AfterFunc(time.Second, func() { c.afterOne(f) })
			resp := apitest.Request(f.admin(nil), "GET", "/v1/clusters"+c.query, "localhost", nil)
			if took := time.Since(began); resp.StatusCode != 200 || took < c.wait || took > c.wait+c.wait/16 {
				t.Errorf("%q: got %d after %v, want 200 after %v", c.query, resp.StatusCode, took, c.wait)
			}
			change.Stop()
		}
	})
}

func TestInvalidQueries(t *testing.T) {
	t.Parallel()
	h := newFakeNetwork(0).admin(nil)
	for _, query := range []string{
		"index=x", "index=-1", "wait=60", "wait=-1s", "index=99999999999999999999", "consistent=maybe", "index=1&index=2", "index=%zz", "site=a/b",
	} {
		apitest.WantRejection(t, query, apitest.Request(h, "GET", "/v1/clusters?"+query, "localhost", nil), 400, "bad-query")
	}
	apitest.WantRejection(t, "unknown cluster", apitest.Request(h, "GET", "/v1/clusters/unknown", "localhost", nil), 404, "not-found")
}

func TestWaitingRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newFakeNetwork(1).server()
		h := admin.New(admin.Config{}, s.Handlers())
		poll := func(ctx context.Context, query string) *http.Response {
			r := httptest.NewRequestWithContext(ctx, "GET", "/v1/clusters"+query, nil)
			r.Host = "localhost"
			w := httptest.NewRecorder()
			h.ServeHTTP(w, r)
			return w.Result()
		}
		ctx, end := context.WithCancel(t.Context())
		one, endOne := context.WithCancel(ctx)
		for i := range MaxPolls {
			ctx := ctx
			if i == 0 {
				ctx = one
			}
			go poll(ctx, "?index=7&wait=60s")
		}
		synctest.Wait()
		if got := s.Waiting(); got != MaxPolls {
			t.Errorf("%d polls are waiting, want %d", got, MaxPolls)
		}
		if p := apitest.WantRejection(t, "poll above the limit", poll(ctx, "?index=7&wait=60s"), 503, "busy"); p.RetryAfter == 0 {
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
		if got := s.Waiting(); got != MaxPolls {
			t.Errorf("%d polls are waiting after one was replaced, want %d", got, MaxPolls)
		}
		end()
		synctest.Wait()
		if got := s.Waiting(); got != 0 {
			t.Errorf("%d polls are still waiting after cancellation", got)
		}
	})
}

// A caller repeats a successful poll at once.
func TestStoppingNodeRejectsNewLongPolls(t *testing.T) {
	t.Parallel()
	h := admin.New(admin.Config{}, newFakeNetwork(1).server().Handlers())
	stopping, stop := context.WithCancel(t.Context())
	stop()
	for query, want := range map[string]int{"?index=7&wait=60s": 503, "?index=6&wait=60s": 200, "": 200} {
		r := httptest.NewRequestWithContext(stopping, "GET", "/v1/clusters"+query, nil)
		r.Host = "localhost"
		w := httptest.NewRecorder()
		if h.ServeHTTP(w, r); w.Code != want {
			t.Errorf("%q: got %d, want %d", query, w.Code, want)
		}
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

func TestConsistentReadsAreConfirmed(t *testing.T) {
	t.Parallel()
	f := newFakeNetwork(1)
	f.confirm = func() error { f.put("shops", "s0", 1); return nil }
	c := apitest.NewClient(t, f.admin(nil))
	got, err := c.ClustersConsistent(t.Context())
	apitest.Check(t, 8, got.Index, err)
	index, err := c.ConsistentIndex(t.Context())
	apitest.Check(t, 9, index, err)

	f.confirm = func() error { return httpapi.ErrNoQuorum }
	if _, err := c.ClustersConsistent(t.Context()); !errors.Is(err, httpapi.ErrNoQuorum) {
		t.Errorf("without a quorum: %v", err)
	}
	if _, err := c.ConsistentIndex(t.Context()); !errors.Is(err, httpapi.ErrNoLeader) {
		t.Errorf("index without a quorum: %v", err)
	}
	if _, err := c.Clusters(t.Context(), 0, 0); err != nil {
		t.Error(err)
	}
}

func TestLargeTablesAreCompressed(t *testing.T) {
	t.Parallel()
	f := newFakeNetwork(200)
	large := f.Clusters()
	h := f.admin(nil)
	plain := apitest.MustRead(t, apitest.Request(h, "GET", "/v1/clusters", "localhost", nil))
	for accept, gzipped := range map[string]bool{
		"gzip": true, "br, gzip;q=0.5": true, "deflate,gzip": true,
		"": false, "*": false, "identity": false,
	} {
		for _, path := range []string{"/v1/clusters", "/v1/clusters?index=0&wait=1s"} {
			resp := apitest.Request(h, "GET", path, "localhost", map[string]string{"Accept-Encoding": accept})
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
	c := apitest.NewClient(t, h)
	got, err := c.Clusters(t.Context(), 0, time.Second)
	apitest.Check(t, large, got, err)
	small := apitest.Request(newFakeNetwork(1).admin(nil), "GET", "/v1/clusters", "localhost", map[string]string{"Accept-Encoding": "gzip"})
	if small.Header.Get("Content-Encoding") != "" {
		t.Error("a small table is compressed")
	}
}

func TestHeadReturnsTableIndex(t *testing.T) {
	t.Parallel()
	h := newFakeNetwork(1).admin(nil)
	for _, path := range []string{"/v1/clusters", "/v1/clusters/shops"} {
		resp := apitest.Request(h, "HEAD", path, "localhost", nil)
		if body := apitest.MustRead(t, resp); resp.StatusCode != 200 || body != "" || resp.Header.Get("Relay-Index") != "7" {
			t.Errorf("%s: %d %q, index %q", path, resp.StatusCode, body, resp.Header.Get("Relay-Index"))
		}
	}
}

// Liveness changes without a new index.
func TestHintsAreFreshForCommandsAndSharedByPolls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFakeNetwork(1)
		h := f.admin(nil)
		want := func(query string, alive bool) {
			t.Helper()
			if body := apitest.MustRead(t, apitest.Request(h, "GET", "/v1/clusters"+query, "localhost", nil)); !strings.Contains(body, fmt.Sprint(`"alive":`, alive)) {
				t.Errorf("%q: got %s, want alive to be %t", query, body, alive)
			}
		}
		setAlive := func(alive bool) {
			f.collectors["shops/s0"] = httpapi.ClusterCollector{ID: "s0", State: fsm.StateActive, Alive: alive}
		}
		want("?wait=1s", false)
		setAlive(true)
		want("?wait=1s", false)
		want("", true)
		setAlive(false)
		time.Sleep(snapshotLifetime)
		want("?wait=1s", false)
	})
}

func TestStaticTableHasNoTag(t *testing.T) {
	t.Parallel()
	h := admin.New(admin.Config{}, New(Config{Network: newFakeNetwork(0), Static: true}).Handlers())
	resp := apitest.Request(h, "GET", "/v1/clusters?consistent&site=s0", "localhost", nil)
	if body := apitest.MustRead(t, resp); body != `{"index":7,"clusters":{}}`+"\n" || resp.Header.Get(httpapi.HeaderTag) != "" {
		t.Errorf("got %s %v", body, resp.Header)
	}
}

// A site saves Accept-Encoding in the polls that name its report. Other callers must ask for gzip.
func TestPollOfASiteGetsGzipWithoutAskingForIt(t *testing.T) {
	t.Parallel()
	f := newFakeNetwork(200)
	h := f.admin(nil)
	asked := make(chan string, 1)
	c := apitest.NewClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Header.Get("Accept-Encoding")
		h.ServeHTTP(w, r)
	}))
	got, err := c.Watch(t.Context(), httpapi.Watch{Site: "s0", Tag: httpapi.SiteTagPrefix + "0", Base: new(httpapi.Clusters), Serial: "r1", Every: time.Minute})
	if err != nil || len(got.Table.Clusters["shops"].Collectors) != 200 {
		t.Fatalf("got %+v, %v", got, err)
	}
	if header := <-asked; header != "" {
		t.Errorf("the poll has Accept-Encoding: %s", header)
	}
	for _, c := range []struct{ query, accept, want string }{
		{"&report=r1&every=1m", "", "gzip"},
		{"&report=r1&every=1m", "identity", ""},
		{"", "", ""},
	} {
		resp := apitest.Request(h, "POST", "/v1/watch?tag=2.0&site=s0"+c.query, "localhost", map[string]string{"Accept-Encoding": c.accept})
		if coding := resp.Header.Get("Content-Encoding"); resp.StatusCode != http.StatusOK || coding != c.want {
			t.Errorf("%+v: status %d with the coding %q", c, resp.StatusCode, coding)
		}
	}
}

func TestOnlyAReaderOfOneClusterCausesACountOfItsBacklog(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		method, path  string
		mayRead, want bool
	}{
		{"GET", "/v1/clusters/shops", true, true},
		{"GET", "/v1/clusters/shops", false, false},
		{"HEAD", "/v1/clusters/shops", true, false},
		{"GET", "/v1/clusters", true, false},
	} {
		isCounted := false
		server := newFakeNetwork(1).server()
		server.cfg.Backlog = func(context.Context, string) httpapi.ClusterBacklog {
			isCounted = true
			return httpapi.ClusterBacklog{}
		}
		authorize := func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightRead && !tc.mayRead {
				return httpapi.ErrForbidden
			}
			return nil
		}
		resp := apitest.Request(admin.New(admin.Config{Authorize: authorize}, server.Handlers()), tc.method, tc.path, "localhost", nil)
		body := apitest.MustRead(t, resp)
		isShown := strings.Contains(body, `"backlog":{"unfinished":0,"failed":0,"available":0,"partial":false}`)
		if resp.StatusCode != http.StatusOK || isCounted != tc.want || isShown != tc.want {
			t.Errorf("%+v: status %d, counted %t: %s", tc, resp.StatusCode, isCounted, body)
		}
	}
}
