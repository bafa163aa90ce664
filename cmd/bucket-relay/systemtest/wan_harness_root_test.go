//go:build root && linux

package systemtest

import (
	"bytes"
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
	"github.com/bucket-relay/bucket-relay/node/nodetest/wan"
)

// wanWorld is a closed network on the two ends of an emulated link. The centre is a member with
// the network key. The site is a client node with a token and default settings. Requests of the
// test to either node use that host's loopback interface, so they do not count as traffic.
type wanWorld struct {
	*world
	link         *wan.Link
	centre, site *node
	keyFile      string
	tokenFile    string // the site's token, for sending to and collecting in "up" and "down"
	hosts        map[*node]*wan.Host
}

// openLink opens a link that is closed at the end of the test.
func openLink(t testing.TB, p wan.Profile) *wan.Link {
	t.Helper()
	needRoot(t)
	link, err := wan.Open(p)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := link.Close(); err != nil {
			t.Error(err)
		}
	})
	return link
}

// newWANWorld configures the two nodes, without spools, and does not start them.
func newWANWorld(t testing.TB, p wan.Profile) *wanWorld {
	t.Helper()
	w := &wanWorld{link: openLink(t, p), world: newWorld(t), hosts: map[*node]*wan.Host{}}
	w.keyFile = w.networkKey("key")
	w.tokenFile = filepath.Join(w.dir, "token")
	w.writeToken(w.tokenFile, w.keyFile, time.Now().AddDate(1, 0, 0), "send:up", "collect:up", "send:down", "collect:down")

	w.centre = w.nodeOn(w.link.Centre, "centre", "0.0.0.0:10088")
	w.centre.net.raft, w.centre.net.gossip, w.centre.net.advertise = 10089, 10090, wan.CentreAddress
	withKey(w.keyFile, w.centre)
	w.site = w.addClient(w.link.Site, "site", 10088)
	return w
}

// addClient configures a client node with the site's token. Its API listens on port.
func (w *wanWorld) addClient(host *wan.Host, name string, port int) *node {
	n := w.nodeOn(host, name, fmt.Sprintf("127.0.0.1:%d", port))
	n.net.servers = []string{"https://" + wan.CentreAddress + ":10088"}
	n.net.options = []string{"token_file: " + w.tokenFile}
	return n
}

func (w *wanWorld) nodeOn(host *wan.Host, name, listen string) *node {
	n := w.node(name)
	n.admin, n.net, n.wrap = "http://"+listen, &netConfig{ip: host.Address}, host.Prefix()
	n.http = &http.Client{Timeout: 10 * time.Second, Transport: &localAdmin{
		node: n, transport: &http.Transport{DisableKeepAlives: true, DialContext: host.DialContext},
	}}
	w.hosts[n] = host
	return n
}

// upstream adds an outbox at the site and its inbox at the centre, with the cluster and ID "up".
// options are settings of the uploader.
func (w *wanWorld) upstream(options ...string) (*outbox, *inbox) {
	return w.connect(w.site, w.centre, "up", options)
}

// downstream is like upstream in the other direction, with the cluster and ID "down".
func (w *wanWorld) downstream(options ...string) (*outbox, *inbox) {
	return w.connect(w.centre, w.site, "down", options)
}

func (w *wanWorld) connect(from, to *node, cluster string, options []string) (*outbox, *inbox) {
	out, in := w.outbox(cluster, cluster, options...), w.netInbox(cluster, cluster)
	from.outboxes, to.inboxes = append(from.outboxes, out), append(to.inboxes, in)
	return out, in
}

// start starts both nodes and waits until each knows the other's collectors.
func (w *wanWorld) start() {
	w.t.Helper()
	w.centre.startReady()
	w.site.startReady()
	for _, in := range w.centre.inboxes {
		w.site.awaitCollector(in.id)
	}
	for _, in := range w.site.inboxes {
		w.centre.awaitCollector(in.id)
	}
}

// command returns a client command that runs on the host of n. By default it connects to n.
func (w *wanWorld) command(n *node, args ...string) *exec.Cmd {
	cmd := w.hosts[n].Command(w.t.Context(), relayBinary(w.t), args...)
	cmd.Env = append(os.Environ(), "BUCKET_RELAY_ADDR="+loopbackAddress(n), "BUCKET_RELAY_DATA_DIR="+n.dataDir())
	return cmd
}

// mustChange runs a command that changes the network at the centre, and returns its standard output.
func (w *wanWorld) mustChange(args ...string) string {
	w.t.Helper()
	out, _ := runUntilCommitted(w.t, func() *exec.Cmd { return w.command(w.centre, args...) })
	return out
}

// drop writes all files elsewhere and then renames them into the outbox, so they form a backlog.
func (w *wanWorld) drop(out *outbox, files ...wan.File) {
	w.t.Helper()
	stage := w.mkdir("stage")
	for _, f := range files {
		w.writeFile(filepath.Join(stage, f.Name), string(f.Data))
	}
	for _, f := range files {
		if err := os.Rename(filepath.Join(stage, f.Name), filepath.Join(out.dir, f.Name)); err != nil {
			w.t.Fatal(err)
		}
	}
}

// await waits until the inbox has all files, and checks their content.
func (w *wanWorld) await(in *inbox, files ...wan.File) {
	w.t.Helper()
	missing := slices.Clone(files)
	defer func() {
		if len(missing) > 0 {
			w.logSpools()
		}
	}()
	nodetest.Within(w.t, waitLimit, "files in inbox "+in.id, func() (bool, string) {
		for ; len(missing) > 0; missing = missing[1:] {
			data, err := os.ReadFile(filepath.Join(in.dir, missing[0].Name))
			if err != nil {
				return false, fmt.Sprintf("%v; link %+v", err, w.link.Counts())
			}
			if !bytes.Equal(data, missing[0].Data) {
				w.t.Fatalf("%s arrived with different content", missing[0].Name)
			}
		}
		return true, ""
	})
}

// logSpools shows where a file waits, and why.
func (w *wanWorld) logSpools() {
	for _, n := range []*node{w.site, w.centre} {
		status, body := n.httpGet("/v1/spools")
		w.t.Logf("the directories of %s: %d %s", n.name, status, body)
	}
}

// deliver drops files and waits until they have arrived and the outbox is empty. It returns the
// link's traffic during that time.
func (w *wanWorld) deliver(out *outbox, in *inbox, files ...wan.File) wan.Counts {
	w.t.Helper()
	w.link.ResetCounts()
	w.drop(out, files...)
	w.await(in, files...)
	out.awaitEmpty(waitLimit)
	return w.link.Counts()
}

// localAdmin sends requests to a node over its host's loopback interface, with the token in the
// node's data directory.
type localAdmin struct {
	node      *node
	transport *http.Transport
}

func (a *localAdmin) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Host = loopbackAddress(a.node)
	r.URL.Host = r.Host
	if token, err := os.ReadFile(filepath.Join(a.node.dataDir(), "token")); err == nil {
		r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	}
	return a.transport.RoundTrip(r)
}

// loopbackAddress returns the address of a node's API on its own host.
func loopbackAddress(n *node) string {
	return "127.0.0.1" + n.admin[strings.LastIndex(n.admin, ":"):]
}
