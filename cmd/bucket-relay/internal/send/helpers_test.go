package send

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// fakeCollector accepts every file unless respond returns true. respond gets the number of the
// request, starting at 1.
type fakeCollector struct {
	*httptest.Server
	id      string
	respond func(n int, w http.ResponseWriter, r *http.Request) bool

	mu   sync.Mutex
	keys []string // idempotency keys of the requests so far; guarded by mu
	last http.Header
}

func newFakeCollector(t *testing.T, id string, respond func(int, http.ResponseWriter, *http.Request) bool) *fakeCollector {
	f := &fakeCollector{id: id, respond: respond}
	f.Server = httptest.NewServer(f)
	t.Cleanup(f.Close)
	return f
}

func (f *fakeCollector) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if isForWorker := r.Method == "RELAY-ASK" && r.URL.Path != "/"; isForWorker {
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	f.mu.Lock()
	key, _ := strconv.Unquote(r.Header.Get("Idempotency-Key"))
	f.keys, f.last = append(f.keys, key), r.Header.Clone()
	n := len(f.keys)
	f.mu.Unlock()
	if f.respond != nil && f.respond(n, w, r) {
		return
	}
	body, _ := io.ReadAll(r.Body)
	receipt := Receipt{Collector: f.id, Durability: transfer.DurabilityGroup}
	receipt.ID, receipt.Name = key, strings.TrimPrefix(r.URL.Path, "/")
	receipt.Size, receipt.SHA256 = int64(len(body)), sha256.Sum256(body)
	w.WriteHeader(http.StatusCreated)
	_ = json.NewEncoder(w).Encode(receipt)
}

func (f *fakeCollector) member() httpapi.ClusterCollector {
	host, port, _ := net.SplitHostPort(f.Listener.Addr().String())
	n, _ := strconv.Atoi(port)
	return httpapi.ClusterCollector{ID: f.id, Address: host, Port: n, State: "active", Alive: true}
}

func (f *fakeCollector) seen() ([]string, http.Header) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.keys), f.last
}

func full(_ int, w http.ResponseWriter, r *http.Request) bool {
	httpapi.WriteProblem(w, r, spool.ErrFull)
	return true
}

// disconnect reads the body and closes the connection without a response.
func disconnect(_ int, w http.ResponseWriter, r *http.Request) bool {
	_, _ = io.Copy(io.Discard, r.Body)
	panic(http.ErrAbortHandler)
}

func disconnectOnce(n int, w http.ResponseWriter, r *http.Request) bool {
	return n == 1 && disconnect(n, w, r)
}

// sourceOf is a Source that knows one cluster, named c.
type sourceOf httpapi.Cluster

func (s sourceOf) Clusters(context.Context, uint64, time.Duration) (httpapi.Clusters, error) {
	return httpapi.Clusters{NetworkID: "net", Clusters: map[string]httpapi.Cluster{"c": httpapi.Cluster(s)}}, nil
}

func (s sourceOf) Addr() string { return "here" }

// mustOpen opens a sender for a cluster.
func mustOpen(t *testing.T, cluster httpapi.Cluster, timeout time.Duration) *Sender {
	t.Helper()
	c, err := Open(t.Context(), Config{Source: sourceOf(cluster), Cluster: "c", Timeout: timeout})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// writeFiles writes one file per content and returns the paths.
func writeFiles(t *testing.T, contents ...string) (paths []string) {
	t.Helper()
	dir := t.TempDir()
	for i, content := range contents {
		paths = append(paths, filepath.Join(dir, fmt.Sprintf("f%d", i)))
		if err := os.WriteFile(paths[i], []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return paths
}

// sendTo sends files with the given contents to a cluster of the collectors and returns the results
// in order. If all files arrived, it checks that the progress reports add up to the expected bytes.
func sendTo(t *testing.T, mode fsm.Mode, failover string, timeout time.Duration, contents []string, to ...*fakeCollector) []Result {
	t.Helper()
	cluster := httpapi.Cluster{Mode: mode, Key: ".*", FailoverAfter: failover}
	for _, f := range to {
		cluster.Collectors = append(cluster.Collectors, f.member())
	}
	paths := writeFiles(t, contents...)
	var all []Result // in order, because Parallel is 1
	progress := &byteCounter{}
	arrived := mustOpen(t, cluster, timeout).Send(t.Context(), paths, progress, func(d Result) { all = append(all, d) })
	if want := !slices.ContainsFunc(all, func(d Result) bool { return !d.Arrived() }); arrived != want {
		t.Errorf("Send returned %t for %+v", arrived, all)
	}
	if e, m := progress.expected.Load(), progress.moved.Load(); arrived && e != m {
		t.Errorf("Expect reported %d bytes, but Moved reported %d", e, m)
	}
	return all
}

// failure returns the error text for a collector.
func failure(d Result, id string) string { return d.Errors[id] }

// byteCounter is a Progress that sums the reported bytes.
type byteCounter struct{ expected, moved atomic.Int64 }

func (s *byteCounter) Expect(n int64)                           { s.expected.Add(n) }
func (s *byteCounter) Moved(n int64)                            { s.moved.Add(n) }
func (*byteCounter) Reading(string, int64, int64)               {}
func (*byteCounter) Waits(string, string, error, time.Duration) {}

// failingSource is a Source that fails once gone is set.
type failingSource struct {
	sourceOf
	gone  bool
	calls int
}

func (s *failingSource) Clusters(ctx context.Context, index uint64, wait time.Duration) (httpapi.Clusters, error) {
	s.calls++
	if s.gone {
		return httpapi.Clusters{}, httpapi.ErrNoNode
	}
	return s.sourceOf.Clusters(ctx, index, wait)
}
