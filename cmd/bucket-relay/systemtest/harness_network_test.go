package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// This part of the harness builds networks with raft and gossip. Each node has its own loopback address.

// netConfig holds a node's network settings: its addresses and the nodes that it contacts.
type netConfig struct {
	ip           string
	raft, gossip int      // ports
	join         []string // gossip addresses
	expect       int
	servers      []string // URLs; if set, the node is a client without raft and gossip
	heartbeat    string
	options      []string // more lines of the network section
	insecure     bool     // sets insecure: true, as a non-loopback address requires
	plainFrom    string   // address from which unencrypted requests are accepted
	advertise    string   // a host name; if set, raft and gossip listen on every interface
}

// yaml renders the settings as part of a configuration file.
func (p *netConfig) yaml() string {
	var b strings.Builder
	if p.insecure {
		b.WriteString("insecure: true\n")
	}
	if p.plainFrom != "" {
		fmt.Fprintf(&b, "plain_from: [ %s ]\n", p.plainFrom)
	}
	ip := p.ip
	if p.advertise != "" {
		ip = ""
		fmt.Fprintf(&b, "advertise: %s\n", p.advertise)
	}
	if len(p.servers) == 0 {
		fmt.Fprintf(&b, "raft: %s:%d\ngossip: %s:%d\n", ip, p.raft, ip, p.gossip)
	}
	b.WriteString("network:\n")
	if len(p.join) > 0 {
		fmt.Fprintf(&b, "  join: [ %s ]\n", strings.Join(p.join, ", "))
	}
	if p.expect > 0 {
		fmt.Fprintf(&b, "  bootstrap_expect: %d\n", p.expect)
	}
	if len(p.servers) > 0 {
		fmt.Fprintf(&b, "  servers: [ %s ]\n", strings.Join(p.servers, ", "))
	}
	if p.heartbeat != "" {
		fmt.Fprintf(&b, "  heartbeat: %s\n", p.heartbeat)
	}
	for _, o := range p.options {
		fmt.Fprintf(&b, "  %s\n", o)
	}
	if before, ok := strings.CutSuffix(b.String(), "network:\n"); ok {
		return before
	}
	return b.String()
}

func (p *netConfig) gossipAddr() string { return fmt.Sprintf("%s:%d", p.ip, p.gossip) }

var loopbacks = struct {
	sync.Mutex
	next int
}{next: 1}

// loopback returns an address in 127.0.0.0/8 that it has not returned before. The process ID
// separates concurrent test runs. Every network assigns the same collector ports, so with a shared
// address one run's files could reach another run's collector while a node is down.
func loopback() string {
	loopbacks.Lock()
	defer loopbacks.Unlock()
	loopbacks.next++
	return fmt.Sprintf("127.%d.%d.%d", 1+os.Getpid()%250, 10+loopbacks.next/250, 1+loopbacks.next%250)
}

// member adds a node that runs raft and gossip. Use bootstrapTogether or joinVia to give it peers.
func (w *world) member(name string, spools ...any) *node {
	w.t.Helper()
	n := w.node(name, spools...)
	n.net = &netConfig{ip: loopback(), raft: freePort(w.t), gossip: freePort(w.t)}
	n.admin = fmt.Sprintf("http://%s:%d", n.net.ip, freePort(w.t))
	return n
}

// client adds a client node, which follows the table of the servers over HTTP.
func (w *world) client(name string, servers []*node, spools ...any) *node {
	w.t.Helper()
	n := w.member(name, spools...)
	n.net.heartbeat = "1s"
	for _, s := range servers {
		n.net.servers = append(n.net.servers, s.admin)
	}
	return n
}

// move gives a stopped node a new IP address and new ports.
func (n *node) move() {
	n.net.ip, n.net.raft, n.net.gossip = loopback(), freePort(n.w.t), freePort(n.w.t)
	n.admin = fmt.Sprintf("http://%s:%d", n.net.ip, freePort(n.w.t))
}

// netInbox creates an inbox whose port the network assigns. If id is empty, the ID is assigned too.
func (w *world) netInbox(id, cluster string, options ...string) *inbox {
	w.t.Helper()
	dir := id
	if dir == "" {
		dir = fmt.Sprintf("%s-%d", cluster, freePort(w.t))
	}
	return &inbox{t: w.t, id: id, cluster: cluster, dir: w.mkdir("in-" + dir), options: options}
}

// bootstrapTogether configures the nodes to form one new network.
func bootstrapTogether(nodes ...*node) {
	var all []string
	for _, n := range nodes {
		all = append(all, n.net.gossipAddr())
	}
	for _, n := range nodes {
		n.net.join, n.net.expect = all, len(nodes)
	}
}

// joinVia configures the nodes to join the existing network of seed.
func joinVia(seed *node, nodes ...*node) {
	for _, n := range nodes {
		n.net.join, n.net.expect = []string{seed.net.gossipAddr()}, 0
	}
}

// startAll starts nodes and waits until all are ready.
func startAll(nodes ...*node) {
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.awaitReady()
	}
}

// nodeStatus is the part of GET /v1/status that the tests use.
type nodeStatus struct {
	NodeID    string `json:"node_id"`
	Name      string `json:"name"`
	NetworkID string `json:"network_id"`
	Role      string `json:"role"`
	Leader    string `json:"leader"`
	Index     uint64 `json:"index"`
	Ready     bool   `json:"ready"`
	Reason    string `json:"reason"`
	Status    string `json:"status"`
	Remedy    string `json:"remedy"`
}

// status returns the node's status, or the zero value if the node does not respond.
func (n *node) status() nodeStatus {
	n.w.t.Helper()
	var st nodeStatus
	n.get("/v1/status", &st)
	return st
}

// get decodes the response to a GET request, and reports whether its status was 200.
func (n *node) get(path string, into any) bool {
	n.w.t.Helper()
	status, body := n.httpGet(path)
	if status != http.StatusOK {
		return false
	}
	if err := json.Unmarshal([]byte(body), into); err != nil {
		n.w.t.Fatalf("GET %s of %s: %v in %s", path, n.name, err, body)
	}
	return true
}

// httpGet sends a GET request to the node's admin API.
func (n *node) httpGet(path string) (status int, body string) {
	client := n.http
	if client == nil {
		client = harnessClient
	}
	return httpGetBy(n.w.t.Context(), client, n.admin+path)
}

// netTable is GET /v1/clusters.
type netTable struct {
	Index    uint64 `json:"index"`
	Clusters map[string]struct {
		Mode       string         `json:"mode"`
		Collectors []netCollector `json:"collectors"`
	} `json:"clusters"`
}

type netCollector struct {
	ID      string `json:"id"`
	Node    string `json:"node"`
	Address string `json:"address"`
	Port    int    `json:"port"`
	State   string `json:"state"`
	Alive   bool   `json:"alive"`
	Absent  string `json:"absent_since"`
}

func (n *node) table() netTable {
	n.w.t.Helper()
	var t netTable
	n.get("/v1/clusters", &t)
	return t
}

// collector finds a collector in the node's table.
func (n *node) collector(id string) (netCollector, bool) {
	for _, cl := range n.table().Clusters {
		for _, c := range cl.Collectors {
			if c.ID == id {
				return c, true
			}
		}
	}
	return netCollector{}, false
}

// awaitCollector waits until the node's table has a collector.
func (n *node) awaitCollector(id string) (c netCollector) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, n.name+" to know collector "+id, func() (ok bool, observed string) {
		c, ok = n.collector(id)
		return ok, fmt.Sprintf("%+v", n.table())
	})
	return c
}

// awaitCollectors waits until the node's table has all the collectors. A file that is claimed
// earlier goes only to the collectors known at that time.
func (n *node) awaitCollectors(ids ...string) {
	n.w.t.Helper()
	for _, id := range ids {
		n.awaitCollector(id)
	}
}

// leaderAmong returns the leader, or nil if no node or several nodes report that role.
func leaderAmong(nodes ...*node) (leader *node) {
	for _, n := range nodes {
		if !n.running() {
			continue
		}
		if n.status().Role == "leader" {
			if leader != nil {
				return nil
			}
			leader = n
		}
	}
	return leader
}

// awaitLeader waits until one of the nodes leads.
func awaitLeader(t testing.TB, nodes ...*node) (leader *node) {
	t.Helper()
	nodetest.Within(t, waitLimit, "a leader", func() (bool, string) {
		leader = leaderAmong(nodes...)
		var observed []string
		for _, n := range nodes {
			if n.running() {
				observed = append(observed, fmt.Sprintf("%s: %+v", n.name, n.status()))
			}
		}
		return leader != nil, strings.Join(observed, "\n")
	})
	return leader
}

// setCluster tries once to set a cluster's mode through the node. Status 0 means no response.
func (n *node) setCluster(name, mode string) (status int, body string) {
	n.w.t.Helper()
	return n.httpDo(http.MethodPut, "/v1/clusters/"+name, fmt.Sprintf(`{"mode":%q}`, mode))
}

// mustSetCluster repeats setCluster until it succeeds, since a busy machine may be between two leaders.
func (n *node) mustSetCluster(name, mode string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, "cluster "+name+" to be set through "+n.name, func() (bool, string) {
		status, body := n.setCluster(name, mode)
		if status/100 != 2 && status != http.StatusServiceUnavailable {
			n.w.t.Fatalf("set cluster %s: %d %s", name, status, body)
		}
		return status/100 == 2, body
	})
}

// mustRequest repeats a request until it succeeds, since a busy machine may be between two
// leaders. A status of 4xx fails the test. It returns the response body.
func (n *node) mustRequest(method, path, body string) (response string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, method+" "+path+" at "+n.name, func() (bool, string) {
		var status int
		if status, response = n.httpDo(method, path, body); status/100 == 4 {
			n.w.t.Fatalf("%s %s at %s: %d %s", method, path, n.name, status, response)
		}
		return status/100 == 2, fmt.Sprintf("%d %s", status, response)
	})
	return response
}

// awaitEqualTables waits until all nodes have the same table.
func awaitEqualTables(t testing.TB, limit time.Duration, nodes ...*node) {
	t.Helper()
	nodetest.Within(t, limit, "equal tables", func() (bool, string) {
		first, all := "", []string{}
		equal := true
		for i, n := range nodes {
			// Alive and Absent are each node's own view and are not replicated.
			table := n.table()
			for _, cl := range table.Clusters {
				for i := range cl.Collectors {
					cl.Collectors[i].Alive, cl.Collectors[i].Absent = true, ""
				}
			}
			text := fmt.Sprintf("%+v", table)
			if i == 0 {
				first = text
			}
			equal = equal && text == first && table.Index > 0
			all = append(all, n.name+": "+text)
		}
		return equal, strings.Join(all, "\n")
	})
}

// httpDo sends the node one request with a JSON body. Status 0 means no response.
func (n *node) httpDo(method, path, body string) (status int, response string) {
	n.w.t.Helper()
	client := n.http
	if client == nil {
		client = harnessClient
	}
	ctx, cancel := context.WithTimeout(n.w.t.Context(), 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, n.admin+path, strings.NewReader(body))
	if err != nil {
		n.w.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	if token, err := os.ReadFile(filepath.Join(n.dataDir(), "local.token")); err == nil && method != http.MethodGet { // only a site has it
		req.SetBasicAuth("", strings.TrimSpace(string(token)))
	}
	resp, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(data)
}
