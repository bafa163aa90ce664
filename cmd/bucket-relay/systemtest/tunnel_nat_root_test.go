//go:build root && linux

package systemtest

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// Every site has the same private address behind its own router.
const (
	siteAddress   = "192.168.1.10"
	routerAddress = "192.168.1.1"
	proxyURL      = "http://shop:s3cret@" + routerAddress + ":3128"
)

// natWorld is a closed network whose members and routers share a bridge. A router masquerades its site
// and forwards no connection to it.
type natWorld struct {
	*world
	hosts   *hosts
	keyFile string
	hubs    []*node
}

// newNATWorld configures members on the first hosts. The other hosts can become routers.
func newNATWorld(t testing.TB, members, routers int) *natWorld {
	t.Helper()
	w := &natWorld{hosts: newHosts(t, members+routers), world: newWorld(t)}
	w.keyFile = w.networkKey("key")
	for i := range members {
		hub := w.nodeOn(i, fmt.Sprintf("hub%d", i+1), "0.0.0.0:10088")
		hub.net = &netConfig{ip: w.hosts.ip(i), advertise: w.hosts.ip(i), raft: 10089, gossip: 10090}
		w.hubs = append(w.hubs, hub)
	}
	withKey(w.keyFile, w.hubs...)
	if members > 1 {
		bootstrapTogether(w.hubs...)
	}
	return w
}

func (w *natWorld) nodeOn(host int, name, listen string) *node {
	n := w.node(name)
	n.admin, n.wrap = "http://"+listen, []string{"ip", "netns", "exec", w.hosts.names[host]}
	n.http = &http.Client{Timeout: 30 * time.Second, Transport: &localAdmin{
		node: n, transport: &http.Transport{DisableKeepAlives: true, DialContext: w.hosts.dial(host)},
	}}
	return n
}

// behind creates a host behind a router, and returns its number. The router forwards only connections
// from that host to the port 10088, or none at all if isolated is set.
func (w *natWorld) behind(router int, isolated bool) (host int) {
	h := w.hosts
	outer, inner := h.names[router], h.names[router]+"-site"
	h.add(inner)
	h.in(outer, "ip", "link", "add", "lan", "type", "veth", "peer", "name", "eth0", "netns", inner)
	h.in(outer, "sh", "-ec", "ip addr add "+routerAddress+"/24 dev lan; ip link set lan up; echo 1 >/proc/sys/net/ipv4/ip_forward")
	h.in(inner, "sh", "-ec", "ip addr add "+siteAddress+"/24 dev eth0; ip link set eth0 up; ip link set lo up; ip route add default via "+routerAddress)
	rules := "add table ip router; add chain ip router out { type nat hook postrouting priority 100; }; add rule ip router out oifname eth0 masquerade; " +
		"add chain ip router through { type filter hook forward priority 0; policy drop; }; add rule ip router through iifname eth0 ct state established,related accept"
	if !isolated {
		rules += "; add rule ip router through iifname lan tcp dport 10088 accept"
	}
	h.in(outer, "nft", rules)
	h.names = append(h.names, inner)
	return len(h.names) - 1
}

// clientOn configures a client node whose servers are the first two members.
func (w *natWorld) clientOn(host int, name string, port int, token string, options ...string) *node {
	n := w.nodeOn(host, name, fmt.Sprintf("127.0.0.1:%d", port))
	n.net = &netConfig{ip: siteAddress, heartbeat: "1s", options: append(options, "token_file: "+token)}
	for _, hub := range w.hubs[:min(2, len(w.hubs))] {
		n.net.servers = append(n.net.servers, "https://"+hub.net.ip+":10088")
	}
	return n
}

// startProxy runs tinyproxy on a router. It requires a password, and connects only to the port 10088.
func (w *natWorld) startProxy(router int) {
	w.t.Helper()
	config := filepath.Join(w.dir, "tinyproxy.conf")
	w.writeFile(config, "Listen "+routerAddress+"\nPort 3128\nBasicAuth shop s3cret\nConnectPort 10088\nMaxClients 200\nTimeout 600\n")
	proxy := startProcess(w.t, filepath.Join(w.dir, "tinyproxy.log"), "ip", nil, "netns", "exec", w.hosts.names[router], "tinyproxy", "-d", "-c", config)
	nodetest.Within(w.t, waitLimit, "tinyproxy to listen", func() (bool, string) {
		conn, err := w.hosts.dial(router)(w.t.Context(), "tcp", routerAddress+":3128")
		if !proxy.running() {
			w.t.Fatalf("tinyproxy (Debian package tinyproxy-bin) ended:\n%s", proxy.tail())
		}
		return err == nil && conn.Close() == nil, fmt.Sprint(err)
	})
}

// proxyEnv replaces all proxy variables of this machine.
func proxyEnv(url string) []string {
	return []string{"HTTPS_PROXY=" + url, "https_proxy=" + url, "NO_PROXY=", "no_proxy=", "HTTP_PROXY=", "http_proxy=", "BUCKET_RELAY_PROXY="}
}

// run runs a command on the host of a node.
func (w *natWorld) run(n *node, env []string, args ...string) (string, error) {
	line := slices.Concat(n.wrap, []string{relayBinary(w.t)}, args)
	cmd := exec.CommandContext(w.t.Context(), line[0], line[1:]...)
	cmd.Env = slices.Concat(os.Environ(), proxyEnv(""), env)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// flowPath is a flow of files from an outbox to inboxes, each of which must get every file.
type flowPath struct {
	out     *outbox
	flow    *flow
	readers []*reader
}

func startPath(t *testing.T, out *outbox, seed uint64, pace time.Duration, ins ...*inbox) flowPath {
	p := flowPath{out: out, flow: startFlow(t, out, seed, pace)}
	for _, in := range ins {
		p.readers = append(p.readers, readInbox(t, in.dir, takeAll))
	}
	return p
}

type flowPaths []flowPath

// awaitFiles waits until each inbox has received more files than were produced for it before the call.
func (paths flowPaths) awaitFiles() {
	for _, p := range paths {
		for _, r := range p.readers {
			r.await(waitLimit, p.flow.samples.made()+1)
		}
	}
}

// checkAll stops the flows and checks that every inbox has every file, once.
func (paths flowPaths) checkAll(t *testing.T) {
	t.Helper()
	for _, p := range paths {
		p.flow.checkAll(t, p.out, p.readers...)
	}
}

// One site is behind masquerading, and the other can reach only a proxy. Files flow from the centre to
// both, from one to the centre, and from site to site.
func TestSitesBehindNATAndAProxyLoseNoFile(t *testing.T) {
	t.Parallel()
	w := newNATWorld(t, 3, 2)
	centre := w.hubs[2]
	down, up := w.outbox("down", "sites"), w.netInbox("up", "up")
	centre.outboxes, centre.inboxes = []*outbox{down}, []*inbox{up}
	truck := w.clientOn(w.behind(3, false), "truck", 10088, w.token(w.keyFile, "collect:sites", "collect:truck", "send:up"), "tunnel: true")
	truck.inboxes, truck.outboxes = []*inbox{w.netInbox("truck", "sites"), w.netInbox("direct", "truck")}, []*outbox{w.outbox("up", "up")}
	shop := w.clientOn(w.behind(4, true), "shop", 10088, w.token(w.keyFile, "collect:sites", "send:truck"), "tunnel: true", "proxy: "+proxyURL)
	shop.inboxes, shop.outboxes = []*inbox{w.netInbox("shop", "sites")}, []*outbox{w.outbox("across", "truck")}
	w.startProxy(4)
	startAll(w.hubs...)
	startAll(truck, shop)
	centre.awaitCollectors("truck", "shop")
	truck.awaitCollector("up")
	shop.awaitCollector("direct")
	if got, err := exec.Command("ip", "netns", "exec", truck.wrap[3], "ss", "-Hltn").Output(); err != nil || strings.Count(string(got), "LISTEN") != 1 {
		t.Errorf("want only the admin API to listen at the site: %v\n%s", err, got)
	}

	const pace = 20 * time.Millisecond
	paths := flowPaths{
		startPath(t, down, 1, pace, truck.inboxes[0], shop.inboxes[0]),
		startPath(t, truck.outboxes[0], 2, pace, up),
		startPath(t, shop.outboxes[0], 3, pace, truck.inboxes[1]),
	}
	awaitFlow := func(after string) {
		began := time.Now()
		paths.awaitFiles()
		t.Logf("all files flowed %v after %s", time.Since(began).Round(time.Millisecond), after)
	}
	awaitFlow("the start")
	for _, gateway := range w.hubs[:2] {
		gateway.kill()
		awaitFlow(gateway.name + " was killed")
		gateway.startReady()
	}
	for _, router := range []int{3, 4} {
		w.hosts.in(w.hosts.names[router], "sh", "-ec", fmt.Sprintf("ip addr flush dev eth0; ip addr add %s/24 dev eth0", w.hosts.ip(100+router)))
	}
	awaitFlow("the public addresses changed")
	paths.checkAll(t)
	if strings.Contains(shop.output(), "s3cret") {
		t.Error("the log has the proxy's password")
	}
}

func TestNodesAndCommandsUseAProxy(t *testing.T) {
	waitingSlots.parallel(t)
	w := newNATWorld(t, 1, 1)
	hub, in, host, token := w.hubs[0], w.netInbox("up", "up"), w.behind(1, true), w.token(w.keyFile, "send:up")
	hub.inboxes = []*inbox{in}
	w.startProxy(1)
	hub.startReady()
	hub.awaitCollector("up")

	shop := w.clientOn(host, "shop", 10088, token, "tunnel: true", "proxy: env")
	shop.outboxes = []*outbox{w.outbox("up", "up")}
	shop.start(proxyEnv(strings.Replace(proxyURL, "s3cret", "wrong", 1))...)
	shop.awaitBody("/v1/status", `"status":"stuck"`, "rejected the user name or password", "correct network.proxy")
	shop.stop()
	shop.startReady(proxyEnv(proxyURL)...)
	mustRelay(t, shop.outboxes[0], hub.inboxes, 5)

	withToken, atHub := "BUCKET_RELAY_TOKEN_FILE="+token, "--addr="+shop.net.servers[0]
	for name, c := range map[string]struct {
		env, args []string
		failure   string
	}{
		"flag":         {args: []string{atHub, "--tunnel", "--proxy", proxyURL}},
		"environment":  {env: proxyEnv(proxyURL), args: []string{atHub, "--tunnel", "--proxy", "env"}},
		"local-node":   {env: []string{"BUCKET_RELAY_PROXY=" + proxyURL}, args: []string{"--addr=http://127.0.0.1:10088"}},
		"configured":   {env: append(proxyEnv(proxyURL), "BUCKET_RELAY_CONFIG="+shop.writeConfig()), args: []string{"--addr=http://127.0.0.1:10088"}},
		"closed-port":  {args: []string{atHub, "--proxy", proxyURL}, failure: "does not allow CONNECT to 10.77.0.1:10100"},
		"without-user": {args: []string{atHub, "--proxy", "http://" + routerAddress + ":3128"}, failure: "requires a user name and password"},
	} {
		file, timeout := filepath.Join(w.dir, name), "--timeout=1m"
		if w.writeFile(file, name); c.failure != "" {
			timeout = "--timeout=0"
		}
		out, err := w.run(shop, append(c.env, withToken), append([]string{"send", "--to", "up", timeout, file}, c.args...)...)
		_, missing := os.Stat(filepath.Join(in.dir, name))
		if fails := c.failure != ""; fails != (err != nil) || fails != (missing != nil) || !strings.Contains(out, c.failure) {
			t.Errorf("%s: %v, %v\n%s", name, err, missing, out)
		}
	}

	// The router forwards nothing, so only the proxy can carry these queries.
	mayRead := "BUCKET_RELAY_TOKEN_FILE=" + w.token(w.keyFile, "read")
	for name, c := range map[string]struct {
		env, args []string
		want      string
		fails     bool
	}{
		"flag":         {args: []string{"status", "--json", "--proxy", proxyURL}, want: `"name": "hub1"`},
		"environment":  {env: proxyEnv(proxyURL), args: []string{"members", "--proxy", "env"}, want: "\nshop "},
		"variable":     {env: []string{"BUCKET_RELAY_PROXY=" + proxyURL}, args: []string{"spools"}, want: "inbox up"},
		"without-user": {args: []string{"status", "--proxy", "http://" + routerAddress + ":3128"}, want: "requires a user name and password", fails: true},
	} {
		out, err := w.run(shop, append(c.env, mayRead), append(c.args, atHub)...)
		if c.fails != (err != nil) || !strings.Contains(out, c.want) {
			t.Errorf("query, %s: %v\n%s", name, err, out)
		}
	}
}

func TestCollectorBehindNATIsStuckUntilItHasATunnel(t *testing.T) {
	waitingSlots.parallel(t)
	w := newNATWorld(t, 1, 1)
	hub, down, in := w.hubs[0], w.outbox("down", "down"), w.netInbox("shop", "down")
	hub.outboxes = []*outbox{down}
	shop := w.clientOn(w.behind(1, false), "shop", 10088, w.token(w.keyFile, "collect:down"))
	shop.inboxes = []*inbox{in}
	startAll(hub, shop)
	hub.awaitCollector("shop")
	s := newSamples(1)
	newProducer(t, down.dir, s).drop(3)
	shop.awaitBody("/v1/spools", `"status":"stuck"`, "cannot connect to inbox down on shop at "+siteAddress, "network.tunnel: true")
	hub.awaitBody("/v1/spools", `"status":"stuck"`, "although its node is in contact", "network.tunnel: true")

	shop.stop()
	shop.net.options = append(shop.net.options, "tunnel: true")
	shop.startReady()
	r := readInbox(t, in.dir, takeAll)
	r.await(waitLimit, s.made())
	r.check(s.made())
	for _, n := range []*node{hub, shop} {
		n.awaitBody("/v1/status", `"status":"ok"`)
	}
}
