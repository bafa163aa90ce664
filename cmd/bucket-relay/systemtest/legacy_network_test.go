package systemtest

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// These tests use fakes of the Node.js programs: collectors and uploaders in a current network, and
// current clients with a Node.js network server.

// balancer is a round-robin proxy without health checks. If a node is down, the balancer responds
// with its own error page.
type balancer struct {
	url  string
	hits atomic.Int64
}

func newBalancer(t testing.TB, nodes ...*node) *balancer {
	t.Helper()
	var behind []*url.URL
	for _, n := range nodes {
		u, err := url.Parse(n.admin)
		if err != nil {
			t.Fatal(err)
		}
		behind = append(behind, u)
	}
	b := &balancer{}
	transport := &http.Transport{DisableKeepAlives: true}
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(behind[int(b.hits.Add(1))%len(behind)])
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, _ error) {
			w.Header().Set("Content-Type", "text/html")
			w.WriteHeader(http.StatusBadGateway)
			_, _ = fmt.Fprint(w, "<html><body>502 Bad Gateway</body></html>")
		},
	}
	b.url = fmt.Sprintf("http://127.0.0.1:%d", serveHTTP(t, proxy))
	return b
}

// registeredCollector is a fake Node.js collector in a network. It gets its port from GET
// /register, listens there, and repeats the request as its heartbeat.
type registeredCollector struct {
	*legacyCollector
	server string // URL of the network server
	query  url.Values
	ip, id string

	mu        sync.Mutex
	responses map[string]int // number of heartbeat responses, by "id:port"
	failed    []string
	stop      func()
}

// registerResponse holds the fields that the Node.js collector reads from the response to /register.
type registerResponse struct {
	ID   string `json:"id"`
	Port int    `json:"port"`
}

// newRegisteredCollector registers a collector, serves at the assigned port, and sends heartbeats
// at the interval pace.
func newRegisteredCollector(t testing.TB, server, ip string, query url.Values, pace time.Duration) *registeredCollector {
	t.Helper()
	g := &registeredCollector{
		legacyCollector: &legacyCollector{t: t, dir: t.TempDir(), puts: map[string]int{}},
		server:          server, query: query, ip: ip, responses: map[string]int{},
	}
	g.query.Set("address", ip)
	var got registerResponse
	nodetest.Within(t, waitLimit, "the registration of the legacy collector", func() (ok bool, observed string) {
		got, ok, observed = g.register(t.Context())
		return ok, observed
	})
	g.id, g.port = got.ID, got.Port
	g.query.Set("id", got.ID) // heartbeats repeat the assigned values
	g.query.Set("port", strconv.Itoa(got.Port))
	serveHTTPAt(t, net.JoinHostPort(ip, strconv.Itoa(got.Port)), g)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		g.heartbeatLoop(ctx, pace)
	}()
	g.stop = sync.OnceFunc(func() { cancel(); <-ended })
	t.Cleanup(g.stop)
	return g
}

func (g *registeredCollector) register(ctx context.Context) (got registerResponse, ok bool, observed string) {
	status, body := httpGet(ctx, g.server+"/register?"+g.query.Encode())
	if status != http.StatusOK {
		return got, false, fmt.Sprintf("%d %s", status, body)
	}
	err := json.Unmarshal([]byte(body), &got)
	return got, err == nil, body
}

// heartbeatLoop repeats the registration until ctx ends.
func (g *registeredCollector) heartbeatLoop(ctx context.Context, pace time.Duration) {
	tick := time.NewTicker(pace)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		got, ok, observed := g.register(context.WithoutCancel(ctx)) // a cancelled request could arrive after a removal
		g.mu.Lock()
		if ok {
			g.responses[fmt.Sprintf("%s:%d", got.ID, got.Port)]++
		} else if ctx.Err() == nil {
			g.failed = append(g.failed, observed)
		}
		g.mu.Unlock()
	}
}

// awaitHeartbeats waits for n more successful heartbeats.
func (g *registeredCollector) awaitHeartbeats(n int) {
	g.t.Helper()
	had := g.heartbeats()
	nodetest.Within(g.t, waitLimit, "heartbeats of the legacy collector", func() (bool, string) {
		g.mu.Lock()
		defer g.mu.Unlock()
		return sum(g.responses) >= had+n, fmt.Sprintf("%v, failed %q", g.responses, g.failed)
	})
}

func (g *registeredCollector) heartbeats() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return sum(g.responses)
}

func sum(counts map[string]int) (all int) {
	for _, n := range counts {
		all += n
	}
	return all
}

// checkSame fails the test unless every heartbeat response had the same ID and port.
func (g *registeredCollector) checkSame() {
	g.t.Helper()
	g.mu.Lock()
	defer g.mu.Unlock()
	want := fmt.Sprintf("%s:%d", g.id, g.port)
	if len(g.responses) != 1 || g.responses[want] == 0 {
		g.t.Errorf("heartbeat responses %v, want all %s", g.responses, want)
	}
}

// legacyTable is the response to GET /clusters as the Node.js uploader reads it.
type legacyTable map[string]map[string]struct {
	Address string `json:"address"`
	Port    int    `json:"port"`
}

func legacyClusters(t testing.TB, server string) (table legacyTable) {
	t.Helper()
	status, body := httpGet(t.Context(), server+"/clusters")
	if status != http.StatusOK {
		return nil
	}
	if err := json.Unmarshal([]byte(body), &table); err != nil {
		t.Fatalf("GET /clusters: %v in %s", err, body)
	}
	return table
}

// awaitLegacyTable waits until GET /clusters lists n collectors in the cluster "legacy". On a busy machine, a
// running collector can miss three heartbeats and is then omitted until its next one.
func awaitLegacyTable(t testing.TB, server string, n int) {
	t.Helper()
	nodetest.Within(t, waitLimit, fmt.Sprintf("%d collectors in the legacy table", n), func() (bool, string) {
		table := legacyClusters(t, server)
		return len(table["legacy"]) == n, fmt.Sprintf("%+v", table)
	})
}

// awaitRemoved waits until no node's table has a collector.
func awaitRemoved(t testing.TB, limit time.Duration, id string, nodes ...*node) {
	t.Helper()
	nodetest.Within(t, limit, "collector "+id+" to be removed", func() (bool, string) {
		for _, n := range nodes {
			if _, present := n.collector(id); present || n.table().Index == 0 {
				return false, fmt.Sprintf("%s: %+v", n.name, n.table())
			}
		}
		return true, ""
	})
}

// awaitAbsent waits until all nodes list a collector as absent.
func awaitAbsent(t testing.TB, limit time.Duration, id string, nodes ...*node) {
	t.Helper()
	nodetest.Within(t, limit, "collector "+id+" to be absent", func() (bool, string) {
		for _, n := range nodes {
			if c, present := n.collector(id); !present || c.Absent == "" {
				return false, fmt.Sprintf("%s: %+v", n.name, n.table())
			}
		}
		return true, ""
	})
}

// newHeartbeatTrio is newTrio with a heartbeat interval of one second. Long raft timeouts keep the
// leader stable on a busy machine, because the Node.js programs forget their ID when a heartbeat is
// rejected.
func newHeartbeatTrio(w *world) (nodes []*node, out *outbox, ins []*inbox) {
	nodes, out, ins = newTrio(w)
	for _, n := range nodes {
		n.net.heartbeat = "1s"
		n.net.options = append(n.net.options, "raft_multiplier: 5")
	}
	return nodes, out, ins
}

// Node.js collectors register and receive files. Then one is removed, one stops its heartbeats, and
// a node behind the balancer is killed.
func TestLegacyCollectorsInANetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, out, _ := newHeartbeatTrio(w)
	out.nexthop = "[ { match: '', cluster: legacy } ]"
	startAll(nodes...)
	lb := newBalancer(t, nodes...)
	const pace = 300 * time.Millisecond
	collectors := []*registeredCollector{ // one at each node, and one behind the balancer
		newRegisteredCollector(t, nodes[0].admin, loopback(), url.Values{"cluster": {"legacy"}}, pace),
		newRegisteredCollector(t, nodes[1].admin, loopback(), url.Values{"cluster": {"legacy"}, "id": {"undefined"}, "port": {strconv.Itoa(freePort(t))}}, pace),
		newRegisteredCollector(t, nodes[2].admin, loopback(), url.Values{"cluster": {"legacy"}, "id": {"json_consumer_1"}, "port": {"undefined"}}, pace),
		newRegisteredCollector(t, lb.url, loopback(), url.Values{"cluster": {"legacy"}, "id": {""}, "port": {"undefined"}}, pace),
	}
	silent, parting, staying := collectors[0], collectors[1], collectors[3]
	for _, g := range collectors {
		for _, n := range nodes {
			n.awaitCollector(g.id)
		}
	}
	if collectors[2].id != "json_consumer_1" || collectors[0].port < 10100 {
		t.Errorf("%s at %d, %s at %d", collectors[0].id, collectors[0].port, collectors[2].id, collectors[2].port)
	}
	s := newSamples(61)
	p := newProducer(t, out.dir, s)
	p.drop(50)
	for _, g := range collectors {
		r := readInbox(t, g.dir, takeAll)
		r.await(waitLimit, s.made())
		r.check(s.made())
	}
	out.awaitEmpty(waitLimit)
	for _, g := range collectors {
		g.awaitHeartbeats(10) // long enough for a collector without heartbeats to expire
		g.checkSame()
		g.check()
	}
	awaitLegacyTable(t, lb.url, len(collectors))

	parting.stop()
	remove := lb.url + "/remove?id=" + url.QueryEscape(parting.id)
	if status, body := httpGet(t.Context(), remove); status != 200 || strings.TrimSpace(body) != `{"success":1}` {
		t.Errorf("remove: %d %s", status, body)
	}
	awaitRemoved(t, 20*time.Second, parting.id, nodes...)
	if status, _ := httpGet(t.Context(), remove); status != 500 {
		t.Errorf("removed again: %d", status)
	}

	silent.stop()
	began := time.Now()
	awaitAbsent(t, waitLimit, silent.id, nodes...)
	if took := time.Since(began); took > time.Minute {
		t.Errorf("a collector without heartbeats became absent only after %v", took)
	}
	awaitLegacyTable(t, lb.url, 2)
	p.drop(10)
	for _, g := range []*registeredCollector{staying, silent} { // the absent collector still receives files
		readInbox(t, g.dir, nil).await(waitLimit, 10)
	}
	out.awaitEmpty(waitLimit) // no file waits for the removed collector

	leader := awaitLeader(t, nodes...)
	leader.kill()
	staying.awaitHeartbeats(10)
	staying.checkSame()
	for _, n := range nodes {
		if n != leader {
			n.awaitCollector(staying.id)
		}
	}
}

// The Node.js uploader fetches the table and sends each file to every collector of a cluster.
func TestLegacyUploaderDeliversIntoANetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, _, ins := newTrio(w)
	startAll(nodes...)
	lb := newBalancer(t, nodes...)
	var table legacyTable
	nodetest.Within(t, waitLimit, "both collectors behind the balancer", func() (bool, string) {
		table = legacyClusters(t, lb.url)
		return len(table["c"]) == 2, fmt.Sprintf("%+v", table)
	})
	s := newSamples(63)
	for i := range 40 {
		name, body := s.next()
		for id, c := range table["c"] {
			if err := legacyUploadTo(t.Context(), net.JoinHostPort(c.Address, strconv.Itoa(c.Port)), name, body, i%2 == 0); err != nil {
				t.Errorf("%s: %v", id, err)
			}
		}
	}
	for _, in := range ins {
		r := readInbox(t, in.dir, takeAll)
		r.await(waitLimit, s.made())
		r.check(s.made())
	}
	// The legacy table has no draining state, so it must omit a draining collector.
	nodes[1].mustRequest("POST", "/v1/clusters/c/collectors/c1/drain", "")
	for _, n := range nodes {
		nodetest.Within(t, waitLimit, "one collector at "+n.name, func() (bool, string) {
			table = legacyClusters(t, n.admin)
			_, present := table["c"]["c1"]
			return len(table["c"]) == 1 && !present, fmt.Sprintf("%+v", table)
		})
	}
}

// legacyServer is a fake Node.js network server. It assigns IDs and ports, keeps them in memory,
// and serves three paths.
type legacyServer struct {
	url string

	mu            sync.Mutex
	clusters      map[string]map[string]map[string]any
	registrations map[string]int // by collector ID
	removed       []string
	others        []string // requests other than GET to unknown paths
	next          int
}

func newLegacyServer(t testing.TB) *legacyServer {
	t.Helper()
	o := &legacyServer{clusters: map[string]map[string]map[string]any{}, registrations: map[string]int{}}
	o.url = fmt.Sprintf("http://127.0.0.1:%d", serveHTTP(t, o))
	return o
}

func (o *legacyServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	var response any
	switch q := r.URL.Query(); r.URL.Path {
	case "/clusters":
		response = o.clusters
	case "/register":
		response = o.register(q)
	case "/remove":
		if !o.remove(q.Get("id")) {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		response = map[string]int{"success": 1}
	default:
		if r.Method != http.MethodGet {
			o.others = append(o.others, r.Method+" "+r.RequestURI)
		}
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	_ = json.NewEncoder(w).Encode(response)
}

// register echoes the port as a string, like the real server, and generates an ID if none is given.
func (o *legacyServer) register(q url.Values) any {
	id, cluster := q.Get("id"), q.Get("cluster")
	if id == "" {
		o.next++
		id = fmt.Sprintf("%s_%d", cluster, o.next)
	}
	var port any = q.Get("port")
	if port == "" {
		port = 0
	}
	if o.clusters[cluster] == nil {
		o.clusters[cluster] = map[string]map[string]any{}
	}
	o.clusters[cluster][id] = map[string]any{"address": q.Get("address"), "port": port}
	o.registrations[id]++
	return map[string]any{"id": id, "port": port}
}

func (o *legacyServer) remove(id string) bool {
	for _, members := range o.clusters {
		if _, ok := members[id]; ok {
			delete(members, id)
			o.removed = append(o.removed, id)
			return true
		}
	}
	return false
}

func (o *legacyServer) observed() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return fmt.Sprintf("clusters %v, registered %v, removed %q, others %q", o.clusters, o.registrations, o.removed, o.others)
}

// A current uploader and collector use a Node.js network server.
func TestClientsOfALegacyNetworkServer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	server := newLegacyServer(t)
	out, in := w.outbox("out", "c"), w.netInbox("ours", "c")
	in.port = freePort(t)
	up, down := w.client("up", nil, out), w.client("down", nil, in)
	for _, n := range []*node{up, down} {
		n.net.servers = []string{server.url}
	}
	startAll(up, down)
	up.awaitCollector("ours")
	mustRelay(t, out, []*inbox{in}, 30)
	nodetest.Within(t, waitLimit, "the heartbeat is repeated", func() (bool, string) {
		server.mu.Lock()
		n := server.registrations["ours"]
		server.mu.Unlock()
		return n >= 3, server.observed()
	})
	// A Node.js collector registers. Its port is a string in the table.
	legacy := newLegacyCollector(t)
	server.mu.Lock()
	server.register(url.Values{"cluster": {"c"}, "id": {"legacy"}, "address": {"127.0.0.1"}, "port": {strconv.Itoa(legacy.port)}})
	server.mu.Unlock()
	up.awaitCollector("legacy")
	s := newSamples(64)
	newProducer(t, out.dir, s).drop(10)
	r := readInbox(t, legacy.dir, takeSome)
	r.await(waitLimit, s.made())
	out.awaitEmpty(waitLimit)
	legacy.check()
	server.mu.Lock()
	if n := server.registrations["ours"]; n > 100 {
		t.Errorf("registered %d times, too often for a heartbeat of one second", n)
	}
	server.mu.Unlock()
	if status, body := down.httpDo("POST", "/v1/leave", ""); status/100 != 2 {
		t.Fatalf("leave: %d %s", status, body)
	}
	if code := down.awaitEnd(waitLimit).ExitCode(); code != 0 {
		t.Errorf("exit code %d\n%s", code, down.tail())
	}
	server.mu.Lock()
	removed, others := slices.Clone(server.removed), slices.Clone(server.others)
	server.mu.Unlock()
	// A client may try a native registration before the first response reveals the kind of server.
	others = slices.DeleteFunc(others, func(o string) bool { return o == "PUT /v1/clusters/c/collectors/ours" })
	if !slices.Equal(removed, []string{"ours"}) || len(others) > 0 {
		t.Error(server.observed())
	}
	nodetest.Within(t, waitLimit, "the uploader to drop the collector", func() (bool, string) {
		_, present := up.collector("ours")
		return !present, fmt.Sprintf("%+v, %s\n%s", up.table(), up.status().Reason, server.observed())
	})
	up.stop()
	if !strings.Contains(up.output(), "uses the protocol of bucket-relay for Node.js") {
		t.Error(filepath.Base(up.log), "does not mention the legacy protocol")
	}
}

// The clients know only the address of a round-robin balancer. While a node is down, the balancer's
// error pages must not make them mistake it for a Node.js network server.
func TestClientsBehindABalancer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, _, _ := newHeartbeatTrio(w)
	startAll(nodes...)
	lb := newBalancer(t, nodes...)
	out, in := w.outbox("far", "far"), w.netInbox("far1", "far")
	up, down := w.client("up", nil, out), w.client("down", nil, in)
	for _, n := range []*node{up, down} {
		n.net.servers = []string{lb.url}
	}
	startAll(up, down)
	nodes[0].awaitCollector("far1")
	mustRelay(t, out, []*inbox{in}, 20)
	nodes[1].mustSetCluster("far", "one")
	nodes[2].kill()
	mustRelay(t, out, []*inbox{in}, 20)
	nodetest.Within(t, waitLimit, "the client to have the members' table", func() (bool, string) {
		a, b := up.table(), nodes[0].table()
		return a.Clusters["far"].Mode == "one" && a.Index == b.Index, fmt.Sprintf("%+v\n%+v", a, b)
	})
	nodes[2].startReady()
	for i := range 20 {
		nodes[i%3].mustSetCluster(fmt.Sprintf("x%d", i), "all")
	}
	nodetest.Within(t, waitLimit, "the client to have the members' table", func() (bool, string) {
		a, b := up.table(), nodes[0].table()
		return a.Clusters["x19"].Mode == "all" && a.Index == b.Index, fmt.Sprintf("%+v\n%+v", a, b)
	})
	mustRelay(t, out, []*inbox{in}, 20)
	for _, n := range []*node{up, down} {
		if strings.Contains(n.output(), "uses the protocol of bucket-relay for Node.js") {
			t.Errorf("%s mistakes the balancer for a Node.js network server", n.name)
		}
	}
}
