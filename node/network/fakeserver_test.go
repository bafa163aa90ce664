package network

import (
	"encoding/json"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// fakeServer implements the part of a node's admin API that a client uses. If handler returns true,
// it has handled the request.
type fakeServer struct {
	t   *testing.T
	url string

	mu       sync.Mutex
	network  string
	table    fsm.Table
	requests []string // "METHOD /path"
	handler  func(w http.ResponseWriter, r *http.Request) bool
	changed  chan struct{} // closed and replaced by set
	done     chan struct{} // closed by close
	close    func()
}

func newFakeServer(t *testing.T, network string, index uint64) *fakeServer {
	t.Helper()
	f := &fakeServer{t: t, network: network, table: tableAt(index), changed: make(chan struct{}), done: make(chan struct{})}
	server := simnet.Serve(t, f)
	f.url = server.URL
	f.close = sync.OnceFunc(func() {
		close(f.done)
		server.CloseClientConnections()
		server.Close()
	})
	t.Cleanup(f.close)
	return f
}

// tableAt returns a table with one cluster and the given index.
func tableAt(index uint64, cs ...fsm.Collector) fsm.Table {
	return fsm.Table{Index: index, Clusters: map[fsm.ClusterName]fsm.Cluster{
		"c": {Name: "c", Mode: fsm.ModeAll, FailoverAfter: fsm.DefaultFailoverAfter, Collectors: cs},
	}}
}

func (f *fakeServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	f.requests = append(f.requests, r.Method+" "+r.URL.Path)
	answer, network := f.handler, f.network
	f.mu.Unlock()
	if answer != nil && answer(w, r) {
		return
	}
	switch r.Method + " " + r.URL.Path {
	case "GET /v1/status":
		_ = json.NewEncoder(w).Encode(httpapi.Status{NetworkID: network, Ready: true})
	case "GET /v1/clusters":
		f.clusters(w, r)
	default:
		http.Error(w, "Cannot "+r.Method+" "+r.URL.Path, http.StatusNotFound)
	}
}

// clusters serves a long poll as a node does.
func (f *fakeServer) clusters(w http.ResponseWriter, r *http.Request) {
	index, _ := strconv.ParseUint(r.URL.Query().Get("index"), 10, 64)
	wait, _ := time.ParseDuration(r.URL.Query().Get("wait")) // 0 if missing
	timer := time.NewTimer(wait)
	defer timer.Stop()
	for waits := true; waits; {
		f.mu.Lock()
		table, changed := f.table, f.changed
		f.mu.Unlock()
		if table.Index != index {
			break
		}
		select {
		case <-r.Context().Done():
			return
		case <-f.done: // a client may have reconnected while the connections were being closed
			return
		case <-changed:
		case <-timer.C:
			waits = false
		}
	}
	f.mu.Lock()
	out := httpapi.NewClusters(f.table, nil)
	out.NetworkID = f.network
	f.mu.Unlock()
	_ = json.NewEncoder(w).Encode(out)
}

func (f *fakeServer) set(change func(f *fakeServer)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change(f)
	close(f.changed)
	f.changed = make(chan struct{})
}

// count returns the number of requests with the given prefix.
func (f *fakeServer) count(request string) (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, a := range f.requests {
		if strings.HasPrefix(a, request) {
			n++
		}
	}
	return n
}

// isTableRequest reports whether r asks for the table without a wait. A handler that responded to long polls
// at once would keep the client busy, and stop the simulated clock.
func isTableRequest(r *http.Request) bool {
	return r.URL.Path == "/v1/clusters" && !r.URL.Query().Has("wait")
}

// page returns a handler that responds with an HTML page and the given status.
func page(status int) func(w http.ResponseWriter, r *http.Request) bool {
	return func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("Content-Type", "text/html")
		w.WriteHeader(status)
		_, _ = w.Write([]byte("<html>no</html>"))
		return true
	}
}

// silence does not respond until the caller gives up.
func silence(_ http.ResponseWriter, r *http.Request) bool {
	_, _ = io.Copy(io.Discard, r.Body) // the server notices a disconnect only after the body is read
	<-r.Context().Done()
	return true
}
