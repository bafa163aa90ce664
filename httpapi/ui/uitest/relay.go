// Package uitest provides fake nodes for testing package ui and pages that use it. The nodes serve
// the admin API routes that a watcher polls, with data that the test controls. They transfer no
// files.
package uitest

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Relay is a set of fake nodes. Each node has two outboxes: gateway sends to the cluster
// visualize, and visualize sends to the cluster archive. Each node also has a collector in both
// clusters. Relay is safe for concurrent use.
type Relay struct {
	t testing.TB

	mu     sync.Mutex
	nodes  []*node
	leader string
}

// routes lists the destination cluster of each outbox.
var routes = []struct{ outbox, cluster string }{{"gateway", "visualize"}, {"visualize", "archive"}}

type node struct {
	name, addr string
	srv        *httptest.Server // nil while it is down
	started    time.Time
	hang       chan struct{} // closed by Resume; nil unless the node is hung
	hidden     bool          // omitted from member lists
	requests   int
	delivered  map[string]uint64 // "outbox collector"
	published  map[string]uint64 // collector
	queued     map[string]int    // outbox
	reason     map[string]string // outbox
}

// New starts the named nodes and stops them when the test ends. The first node is the leader.
func New(t testing.TB, names ...string) *Relay {
	t.Helper()
	r := &Relay{t: t, leader: names[0]}
	for _, name := range names {
		n := &node{name: name, queued: map[string]int{}, reason: map[string]string{}}
		r.nodes = append(r.nodes, n)
		r.start(n)
	}
	t.Cleanup(func() {
		for _, n := range names {
			r.Resume(n)
			r.Kill(n)
		}
	})
	return r
}

// Addrs returns the admin API addresses of the named nodes, or of all nodes if names is empty.
func (r *Relay) Addrs(names ...string) (out []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, n := range r.nodes {
		if len(names) == 0 || slices.Contains(names, n.name) {
			out = append(out, n.addr)
		}
	}
	return out
}

// Requests returns the number of requests that a node has received.
func (r *Relay) Requests(name string) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.find(name).requests
}

// Lead makes a node the leader. An empty name means that there is no leader.
func (r *Relay) Lead(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.leader = name
}

// Pass counts files as delivered from an outbox on one node to the collector on another.
func (r *Relay) Pass(from, outbox, to string, files int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, route := range routes {
		if route.outbox == outbox {
			collector := route.cluster + "_" + to
			r.find(from).delivered[outbox+" "+collector] += uint64(files)
			r.find(to).published[collector] += uint64(files)
		}
	}
}

// Queue sets the number of files waiting in an outbox, and the reason.
func (r *Relay) Queue(name, outbox string, files int, reason string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.find(name).queued[outbox], r.find(name).reason[outbox] = files, reason
}

// Kill stops a node, so that it refuses connections.
func (r *Relay) Kill(name string) {
	r.mu.Lock()
	n := r.find(name)
	srv := n.srv
	n.srv = nil
	r.mu.Unlock()
	if srv != nil {
		srv.CloseClientConnections()
		srv.Close()
	}
}

// Start restarts a killed node and resets its counters.
func (r *Relay) Start(name string) {
	r.t.Helper()
	r.mu.Lock()
	n := r.find(name)
	r.mu.Unlock()
	r.start(n)
}

// Hang makes a node accept requests without responding, like a suspended process.
func (r *Relay) Hang(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.find(name); n.hang == nil {
		n.hang = make(chan struct{})
	}
}

// Resume undoes Hang.
func (r *Relay) Resume(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := r.find(name); n.hang != nil {
		close(n.hang)
		n.hang = nil
	}
}

// Forget removes a node from the member lists, as if it had left the network.
func (r *Relay) Forget(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.find(name).hidden = true
}

func (r *Relay) find(name string) *node {
	for _, n := range r.nodes {
		if n.name == name {
			return n
		}
	}
	panic(fmt.Sprintf("no node %q", name))
}

// start starts a node, at its previous address if it had one.
func (r *Relay) start(n *node) {
	r.t.Helper()
	addr := n.addr
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		r.t.Fatalf("start %s: %v", n.name, err)
	}
	srv := httptest.NewUnstartedServer(r.serve(n))
	_ = srv.Listener.Close()
	srv.Listener = ln
	r.mu.Lock()
	defer r.mu.Unlock()
	n.addr, n.srv, n.started = ln.Addr().String(), srv, time.Now()
	n.delivered, n.published = map[string]uint64{}, map[string]uint64{}
	srv.Start()
}

func (r *Relay) serve(n *node) http.HandlerFunc {
	return func(w http.ResponseWriter, q *http.Request) {
		r.mu.Lock()
		n.requests++
		hang := n.hang
		r.mu.Unlock()
		if hang != nil {
			select {
			case <-hang:
			case <-q.Context().Done():
				return
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		response := map[string]any{
			"/v1/status": r.status(n), "/v1/spools": r.spools(n), "/v1/members": r.members(), "/v1/clusters": r.clusters(),
		}[strings.TrimSuffix(q.URL.Path, "/")]
		if response == nil {
			http.NotFound(w, q)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(response)
	}
}

func (r *Relay) role(n *node) httpapi.Role {
	if n.name == r.leader {
		return httpapi.RoleLeader
	}
	return httpapi.RoleVoter
}

func (r *Relay) status(n *node) httpapi.Status {
	return httpapi.Status{
		NodeID: "id-" + n.name, Name: n.name, NetworkID: "net", Role: r.role(n), Leader: r.leader, Index: 7,
		Ready: true, UptimeS: time.Since(n.started).Seconds(),
	}
}

func (r *Relay) members() httpapi.Members {
	out := httpapi.Members{Members: []httpapi.Member{}}
	for _, n := range r.nodes {
		if n.hidden {
			continue
		}
		m := httpapi.Member{NodeID: "id-" + n.name, Name: n.name, HTTP: n.addr, State: "alive", Role: r.role(n), Leader: n.name == r.leader}
		if !n.responsive() {
			m.State = "failed"
		}
		out.Members = append(out.Members, m)
	}
	return out
}

func (n *node) responsive() bool { return n.srv != nil && n.hang == nil }

func (r *Relay) clusters() httpapi.Clusters {
	out := httpapi.Clusters{Index: 7, Clusters: map[string]httpapi.Cluster{}}
	for _, route := range routes {
		c := httpapi.Cluster{Mode: fsm.ModeOne, Collectors: []httpapi.ClusterCollector{}}
		for _, n := range r.nodes {
			c.Collectors = append(c.Collectors, httpapi.ClusterCollector{
				ID: route.cluster + "_" + n.name, Node: "id-" + n.name, Address: "127.0.0.1", Port: 1,
				State: fsm.StateActive, Alive: n.responsive(),
			})
		}
		out.Clusters[route.cluster] = c
	}
	return out
}

func (r *Relay) spools(n *node) httpapi.Spools {
	out := httpapi.Spools{Spools: []httpapi.Spool{}}
	for _, route := range routes {
		s := httpapi.Spool{Name: route.outbox, Kind: httpapi.KindOutbox, Queued: n.queued[route.outbox], Targets: []httpapi.Target{}}
		for _, to := range r.nodes {
			s.Targets = append(s.Targets, r.target(n, route.outbox, route.cluster, to))
		}
		if s.Queued > 0 {
			s.OldestS, s.Reason = 3.5, n.reason[route.outbox]
		}
		out.Spools = append(out.Spools, s)
	}
	for _, route := range routes {
		id := route.cluster + "_" + n.name
		out.Spools = append(out.Spools, httpapi.Spool{
			Name: id, Kind: httpapi.KindInbox, Targets: []httpapi.Target{},
			Inbox: &httpapi.InboxCounts{Collector: id, Cluster: route.cluster, Published: n.published[id]},
		})
	}
	return out
}

func (r *Relay) target(n *node, outbox, cluster string, to *node) httpapi.Target {
	id := cluster + "_" + to.name
	t := httpapi.Target{Collector: id, Cluster: cluster, State: httpapi.TargetOK, Delivered: n.delivered[outbox+" "+id]}
	if !to.responsive() {
		t.State, t.Reason = httpapi.TargetBackoff, "its node is unreachable"
	}
	return t
}
