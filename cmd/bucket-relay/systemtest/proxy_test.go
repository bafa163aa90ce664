package systemtest

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// haproxy describes a proxy in front of members. The zero value passes all connections through.
type haproxy struct {
	name         string // if set, the only server name that has a route, as in the manual
	bind, server string // more options for these lines
}

// start runs HAProxy, and returns its address with the host name localhost.
func (h haproxy) start(w *world, members ...*node) string {
	w.t.Helper()
	bin := os.Getenv("BUCKET_RELAY_HAPROXY")
	if bin == "" {
		w.t.Skip("needs HAProxy: BUCKET_RELAY_HAPROXY=/usr/sbin/haproxy")
	}
	port, route := freePort(w.t), "default_backend relay"
	if h.name != "" {
		route = "tcp-request inspect-delay 30s\ntcp-request content accept if { req.ssl_hello_type 1 }\nuse_backend relay if { req.ssl_sni -i " + h.name + " }"
	}
	config := fmt.Sprintf(`global
maxconn 200
defaults
mode tcp
timeout connect 5s
timeout client 15m
timeout server 15m
frontend shared
bind 127.0.0.1:%d %s
%s
backend relay
balance roundrobin
`, port, h.bind, route)
	for _, m := range members {
		config += fmt.Sprintf("server %s %s %s\n", m.name, strings.TrimPrefix(m.admin, "http://"), h.server)
	}
	path := filepath.Join(w.dir, fmt.Sprint("haproxy-", port))
	w.writeFile(path+".cfg", config)
	proxy := startProcess(w.t, path+".log", bin, nil, "-db", "-f", path+".cfg")
	nodetest.Within(w.t, waitLimit, "HAProxy to listen", func() (bool, string) {
		conn, err := net.Dial("tcp", fmt.Sprint("127.0.0.1:", port))
		return err == nil && conn.Close() == nil, proxy.tail()
	})
	return fmt.Sprint("localhost:", port)
}

// siteAt adds a site whose server has the given address.
func (w *world) siteAt(name, token, address string, spools ...any) *node {
	n := w.site(name, token, nil, spools...)
	n.net.servers = []string{"https://" + address}
	return n
}

// runAt runs a command with a token against an address.
func (w *world) runAt(address, token string, args ...string) (string, error) {
	cmd := exec.CommandContext(w.t.Context(), relayBinary(w.t), append(args, "--addr", "https://"+address)...)
	cmd.Env = append(os.Environ(), "BUCKET_RELAY_TOKEN_FILE="+token)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// joinAt invites a site with the given server, and returns the result of join.
func (n *node) joinAt(site, address string) (string, error) {
	t := n.w.t
	t.Helper()
	me, err := user.Current()
	if err != nil {
		t.Fatal(err)
	}
	var invitation []byte
	pollCommand(t, "an invitation", func() (bool, string) {
		invitation, err = n.cliCommand("invite", site, "--collect", site, "--server", address).Output()
		return err == nil, fmt.Sprint(err)
	})
	dir := t.TempDir()
	join := exec.CommandContext(t.Context(), relayBinary(t), "join", "--config", filepath.Join(dir, "relay.yaml"), "--dir", dir,
		"--data-dir", filepath.Join(dir, "data"), "--user", me.Username, "--http", "127.0.0.1:0")
	join.Stdin = strings.NewReader(string(invitation))
	out, err := join.CombinedOutput()
	return string(out), err
}

func TestHAProxyRoutesByHostNameToThreeMembers(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, members, out, ins := startClosedTrio(w)
	address, token := haproxy{name: "localhost"}.start(w, members...), w.token(key, "send:c", "collect:c")
	if text, err := members[0].joinAt("joined", address); err != nil {
		t.Fatalf("join: %v\n%s", err, text)
	}
	in := w.netInbox("till", "c")
	shop := w.siteAt("shop", token, address, in, w.outbox("shop", "c"))
	shop.net.options = append(shop.net.options, "fixed_servers: true")
	shop.startReady()
	for _, m := range members {
		m.awaitListed("c1", "c2", "till")
	}
	shop.awaitCollectors("c1", "c2", "till")
	ins = append(ins, in)
	mustRelay(t, out, ins, 10)
	mustRelay(t, shop.outboxes[0], ins, 10)
	file := filepath.Join(w.dir, "by-hand.txt")
	w.writeFile(file, "text")
	if text, err := w.runAt(address, token, "send", "--tunnel", "--to", "c", file); err != nil {
		t.Errorf("send: %v\n%s", err, text)
	}
}

func TestHAProxyMistakesAreNamed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, key := w.member("hub"), w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	token := w.token(key, "read")
	for site, c := range map[string]struct {
		proxy haproxy
		want  string
	}{
		"tls":   {haproxy{bind: "ssl crt " + w.webCertificate()}, "a proxy terminates TLS"},
		"v1":    {haproxy{server: "send-proxy"}, "a proxy adds a PROXY protocol header"},
		"v2":    {haproxy{server: "send-proxy-v2", name: "localhost"}, "a proxy adds a PROXY protocol header"},
		"route": {haproxy{name: "www.example.com"}, "a proxy has no working server for the name localhost"},
	} {
		address := c.proxy.start(w, hub)
		if text, err := hub.joinAt(site, address); err == nil || !strings.Contains(text, c.want) {
			t.Errorf("%s: join: %v\n%s", site, err, text)
		}
		if text, err := w.runAt(address, token, "status"); err == nil || !strings.Contains(text, c.want) {
			t.Errorf("%s: status: %v\n%s", site, err, text)
		}
	}
	nodetest.Within(t, waitLimit, "the member to log the header", func() (bool, string) {
		return strings.Contains(hub.output(), "PROXY protocol header"), hub.tail()
	})
}

func TestHAProxyHeaderIsNamedWithoutANetworkKey(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	hub.startReady()
	for _, option := range []string{"send-proxy", "send-proxy-v2"} {
		text, err := exec.CommandContext(t.Context(), relayBinary(t), "status", "--addr", "http://"+haproxy{server: option}.start(w, hub)).CombinedOutput()
		if err == nil || !strings.Contains(string(text), "PROXY protocol header") {
			t.Errorf("%s: %v\n%s", option, err, text)
		}
	}
}

// webCertificate returns the path of a file with a web server's certificate and private key.
func (w *world) webCertificate() string {
	w.t.Helper()
	web := httptest.NewTLSServer(nil)
	defer web.Close()
	key, err := x509.MarshalPKCS8PrivateKey(web.TLS.Certificates[0].PrivateKey)
	if err != nil {
		w.t.Fatal(err)
	}
	path := filepath.Join(w.dir, "web.pem")
	w.writeFile(path, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: web.Certificate().Raw}))+
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})))
	return path
}

func TestReleasedAndCurrentNodesConnectByHostName(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, bins := range [][2]string{{previousBinary(t), relayBinary(t)}, {relayBinary(t), previousBinary(t)}} {
		w := newWorld(t)
		centre, till, key := w.netInbox("centre", "up"), w.netInbox("till", "down"), w.networkKey("key")
		hub := w.member("hub", centre, w.outbox("down", "down"))
		withKey(key, hub)
		shop := w.siteAt("shop", w.token(key, "send:up", "collect:down"), haproxy{}.start(w, hub), till, w.outbox("up", "up"))
		hub.bin, shop.bin = bins[0], bins[1]
		hub.startReady()
		shop.startReady()
		mustRelay(t, hub.outboxes[0], []*inbox{till}, 3)
		mustRelay(t, shop.outboxes[0], []*inbox{centre}, 3)
	}
}
