package systemtest

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// startConnectProxy starts an HTTP proxy that connects only to destination. It returns the proxy's URL
// and the number of connections so far.
func startConnectProxy(t *testing.T, destination string) (url string, connections *atomic.Int32) {
	t.Helper()
	connections = new(atomic.Int32)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect || r.Host != destination {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		far, err := net.Dial("tcp", destination)
		if err != nil {
			w.WriteHeader(http.StatusBadGateway)
			return
		}
		defer func() { _ = far.Close() }()
		near, buffered, err := http.NewResponseController(w).Hijack()
		if err != nil {
			return
		}
		connections.Add(1)
		_, _ = io.WriteString(near, "HTTP/1.1 200 OK\r\n\r\n")
		go func() { // ends when far is closed
			_, _ = io.Copy(near, far)
			_ = near.Close()
		}()
		_, _ = io.Copy(far, buffered)
	}))
	t.Cleanup(server.Close)
	return server.URL, connections
}

// startSendWait starts send --wait for a new file, and returns when the file is in the inbox.
func (w *world) startSendWait(token, name string, in *inbox, args ...string) *process {
	w.t.Helper()
	file := filepath.Join(w.dir, name)
	w.writeFile(file, name)
	p := startProcess(w.t, file+".log", relayBinary(w.t), []string{"BUCKET_RELAY_TOKEN_FILE=" + token}, append([]string{"send", "--wait", file}, args...)...)
	nodetest.Within(w.t, waitLimit, name+" in the inbox", func() (bool, string) {
		_, err := os.Stat(filepath.Join(in.dir, name))
		return err == nil, p.output()
	})
	return p
}

// Queries take the same paths as files. A collector that restarts gets no file twice.
func TestSendWaitsThroughTunnelsGatewaysAndProxies(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, atHub, atSite := w.networkKey("key"), w.netInbox("hub", "up", "acknowledge: processed"), w.netInbox("shop", "down", "acknowledge: processed")
	hub := w.member("hub", atHub)
	withKey(key, hub)
	hub.startReady()
	shop := w.site("shop", w.token(key, "collect:down"), []*node{hub}, atSite)
	shop.startReady()
	hub.awaitListed("hub", "shop")
	token, addr := w.token(key, "send:up", "send:down"), "--addr="+shop.net.servers[0]
	proxy, proxied := startConnectProxy(t, strings.TrimPrefix(shop.net.servers[0], "https://"))

	inboxes := map[string]*inbox{"direct": atHub, "gateway": atHub, "tunnel": atSite, "proxy": atSite}
	senders := map[string]*process{}
	for name, args := range map[string][]string{
		"direct": {"--to=up"}, "gateway": {"--to=up", "--tunnel"}, "tunnel": {"--to=down"}, "proxy": {"--to=down", "--tunnel", "--proxy", proxy},
	} {
		senders[name] = w.startSendWait(token, name, inboxes[name], append(args, addr)...)
	}
	shop.stop()
	nodetest.Within(t, waitLimit, "a failed query", func() (bool, string) {
		out := senders["tunnel"].output()
		return strings.Contains(out, "still waiting"), out
	})
	shop.startReady()
	for name, p := range senders {
		if !p.running() {
			t.Fatalf("%s: send has ended while its file is unread:\n%s", name, p.output())
		}
		if err := os.Remove(filepath.Join(inboxes[name].dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, p := range senders {
		if code := p.awaitEnd(waitLimit).ExitCode(); code != 0 || !strings.Contains(p.output(), "processed at") || strings.Contains(p.output(), "possible duplicate") {
			t.Errorf("%s: exit code %d\n%s", name, code, p.output())
		}
	}
	if proxied.Load() == 0 {
		t.Error("the proxy was not used")
	}
}

// checkSendWaitIsDeclined requires that send --wait sends nothing to cluster c, whose collector stores its files in dir.
func checkSendWaitIsDeclined(t *testing.T, n *node, dir string) {
	t.Helper()
	file := filepath.Join(n.w.dir, "order")
	n.w.writeFile(file, "text")
	cmd := n.cliCommand("send", "--to", "c", "--wait", file)
	if out, _ := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != 5 || !strings.Contains(string(out), "does not acknowledge processed files") {
		t.Errorf("exit code %d\n%s", cmd.ProcessState.ExitCode(), out)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if !e.IsDir() {
			t.Errorf("the collector has stored %s", e.Name())
		}
	}
}

func TestNodeJSCollectorDeclinesQueries(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	dir, collector := o.collector(o.network(), "c", "", freePort(t))
	w.cluster("c").add("legacy", awaitListening(t, collector))
	n := w.node("n1", w.outbox("out", "c")) // its table has only the clusters that it uses
	n.startReady()
	checkSendWaitIsDeclined(t, n, dir)
	if !collector.running() {
		t.Errorf("the collector has crashed:\n%s", collector.output())
	}
}
