package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A response may allocate the sum of these costs in bytes. That includes garbage: a growing slice allocates five to six
// times its final size.
const (
	costPerByte = 12
	fixedCost   = 7 * httpapi.MaxSiteResponseMemory
)

// siteQuery makes a member decode a response of a site.
type siteQuery func(context.Context, *httpapi.Client) error

func querySpools(ctx context.Context, c *httpapi.Client) error {
	_, err := c.Spools(ctx)
	return err
}

func queryStatus(ctx context.Context, c *httpapi.Client) error {
	_, err := c.Status(ctx)
	return err
}

func queryHistory(ctx context.Context, c *httpapi.Client) error {
	_, err := c.HistoryPage(ctx, httpapi.HistoryFilter{}, "", 1)
	return err
}

func queryTrace(ctx context.Context, c *httpapi.Client) error {
	_, err := c.Trace(ctx, "a", true)
	return err
}

// viaProxy returns a query that the member forwards. The caller of a GET is no operator.
func viaProxy(method, path string) siteQuery {
	return func(ctx context.Context, c *httpapi.Client) error {
		authorize := func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && method == http.MethodGet {
				return httpapi.ErrForbidden
			}
			return nil
		}
		h := New(Config{At: at(c), Authorize: authorize})
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, method, "http://localhost"+path+"?node=n2", nil))
		if w.Code != http.StatusOK {
			return httpapi.ReadProblem(w.Code, w.Header(), w.Body.Bytes())
		}
		return nil
	}
}

// mustServeGzipped returns a client for a node that gives one response to every request.
func mustServeGzipped(t *testing.T, newClient func(httpapi.Access, string) (*httpapi.Client, error), status int, body string) *httpapi.Client {
	t.Helper()
	zipped := compress([]byte(body))
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Encoding", "gzip")
		w.WriteHeader(status)
		_, _ = w.Write(zipped) // the reader may stop early
	}))
	t.Cleanup(srv.Close)
	c, err := newClient(httpapi.Access{}, srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func allocatedBytes() int {
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int(stats.TotalAlloc)
}

// flood replaces the %s in a document with size bytes of a repeated entry.
func flood(document, entry string, size int) string {
	return fmt.Sprintf(document, strings.Repeat(entry+",", size/len(entry+","))+entry)
}

// The test is not parallel, because it measures the allocations of the process.
func TestThreatResponseOfASiteHasABoundedCost(t *testing.T) {
	tier.NoRace(t)
	const (
		size     = 1 << 20
		memory   = "limit of 33554432 bytes of memory"
		spelling = "not in lower-case ASCII"
	)
	var structures bytes.Buffer
	for i := range 300_000 {
		fmt.Fprintf(&structures, `"%x":{},`, i)
	}
	brackets := `{"name":"` + strings.Repeat("<", size/2) + `"}`
	for _, c := range []struct {
		name   string
		query  siteQuery
		status int
		body   string
		want   string // in the error; empty if the response is accepted
	}{
		{"spools", querySpools, 200, flood(`{"spools":[%s]}`, "{}", size), memory},
		{"spools below the limit", querySpools, 200, flood(`{"spools":[%s]}`, "{}", 150_000), ""},
		{"null", querySpools, 200, flood(`{"spools":[%s]}`, "null", size), memory},
		{"entries of a wrong type", querySpools, 200, flood(`{"spools":[%s]}`, `""`, size), memory},
		{"fields of a wrong type", querySpools, 200, flood(`{%s}`, `"nodes":0`, 24*size), memory},
		{"lists in lists", querySpools, 200, flood(`{"spools":[%s]}`, flood(`{"targets":[%s]}`, "{}", 300), size), memory},
		{"a repeated pointer", querySpools, 200, flood(`{"nodes":[{%s}]}`, `"site":0,"site":null`, 2*size), memory},
		{"a name in upper case", querySpools, 200, flood(`{"Spools":[%s]}`, "{}", size), spelling},
		{"a name with an escape", querySpools, 200, flood(`{"\u0073pools":[%s]}`, "{}", size), spelling},
		{"a name with a long s", querySpools, 200, flood("{\"\u017fpools\":[%s]}", "{}", size), spelling},
		{"nesting", querySpools, 200, strings.Repeat("[", 4*size), memory},
		{"a map", queryStatus, 200, `{"structures":{` + structures.String() + `"":{}}}`, memory},
		{"a list in a map", queryStatus, 200, flood(`{"structures":{"A":{"reason":[{"step":{"args":[%s]}}]}}}`, "{}", 3*size), memory},
		{"an embedded struct", queryStatus, 200, flood(`{"plain_clients":[%s]}`, "{}", 2*size), memory},
		{"an invalid time", queryStatus, 200, `{"since":"` + strings.Repeat("\x7f", 8*size) + `"}`, "limit of 1048576 bytes"},
		{"invalid UTF-8", queryStatus, 200, `{"name":"` + strings.Repeat("\xff", size) + `"}`, "not valid UTF-8"},
		{"a problem", queryStatus, 503, flood(`{"structures":{"a":{"reason":[%s]}}}`, "{}", size), "limit of 65536 bytes"},
		{"history", queryHistory, 200, flood(`{"deliveries":[%s]}`, "{}", size), memory},
		{"trace", queryTrace, 200, flood(`{"sites":[%s]}`, "{}", size), memory},
		{"dead letters", viaProxy("GET", "/v1/dead"), 200, flood(`{"dead":[%s]}`, "{}", size), memory},
		{"texts that grow when they are encoded", viaProxy("GET", "/v1/dead"), 200, flood(`{"dead":[%s]}`, brackets, 8*size), memory},
		{"queues below the limit", viaProxy("GET", "/v1/queues"), 200, flood(`{"queues":[%s]}`, "{}", 150_000), ""},
		{"queues", viaProxy("GET", "/v1/queues"), 200, flood(`{"queues":[%s]}`, "{}", size), memory},
		{"changed dead letters", viaProxy("POST", "/v1/dead/retry"), 200, flood(`{"structures":{"a":{"reason":[%s]}}}`, "{}", 4*size), memory},
	} {
		site := mustServeGzipped(t, httpapi.NewSiteClient, c.status, c.body)
		before := allocatedBytes()
		err := c.query(t.Context(), site)
		allocated := allocatedBytes() - before
		t.Logf("%s: %d KiB allocate %d KiB", c.name, len(c.body)>>10, allocated>>10)
		if allocated > costPerByte*len(c.body)+fixedCost {
			t.Errorf("%s allocates too much", c.name)
		}
		isAccepted := err == nil
		if isAccepted != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%s: got %.200v, want %q", c.name, err, c.want)
		}
	}
}

func TestResponseOfAMemberHasNoLimitOnItsEntries(t *testing.T) {
	t.Parallel()
	body, err := json.Marshal(map[string]any{"Future": make([]int, httpapi.MaxSiteResponseMemory/15)})
	if err != nil {
		t.Fatal(err)
	}
	member := mustServeGzipped(t, httpapi.NewPeerClient, http.StatusOK, string(body))
	for _, query := range []siteQuery{querySpools, viaProxy("GET", "/v1/queues")} {
		if err := query(t.Context(), member); err != nil {
			t.Error(err)
		}
	}
}
