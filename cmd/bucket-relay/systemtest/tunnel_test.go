package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// site adds a client node with a tunnel.
func (w *world) site(name, token string, servers []*node, spools ...any) *node {
	w.t.Helper()
	n := w.closedClient(name, token, servers, spools...)
	n.net.options = append(n.net.options, "tunnel: true")
	return n
}

// recordedToken creates a token that can be revoked, and returns its id and the path of its file.
func (n *node) recordedToken(args ...string) (id, path string) {
	n.w.t.Helper()
	id, text := n.newToken(args...)
	path = filepath.Join(n.w.dir, id)
	n.w.writeFile(path, text)
	return id, path
}

// awaitOutput waits until the output of a command at the node contains all parts.
func (n *node) awaitOutput(args []string, parts ...string) {
	n.w.t.Helper()
	pollCommand(n.w.t, fmt.Sprintf("%q in %q at %s", parts, args, n.name), func() (bool, string) {
		out, _ := n.cli(args...)
		return hasAll(out, parts), out
	})
}

// awaitBody waits until the response to a GET request contains all parts.
func (n *node) awaitBody(path string, parts ...string) {
	n.w.t.Helper()
	nodetest.Within(n.w.t, waitLimit, fmt.Sprintf("%q in %s of %s", parts, path, n.name), func() (bool, string) {
		_, body := n.httpGet(path)
		return hasAll(body, parts), body
	})
}

func hasAll(text string, parts []string) bool {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return false
		}
	}
	return true
}

// The two sites have different servers, and neither is a server of the member that sends. Every file
// therefore passes between members.
func TestSitesExchangeFilesThroughDifferentGateways(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, members, out, ins := startClosedTrio(w)
	inA, inB := w.netInbox("site-a", "c"), w.netInbox("site-b", "c")
	a := w.site("a", w.token(key, "send:c", "collect:c"), members[1:2], inA, w.outbox("a", "c"))
	b := w.site("b", w.token(key, "send:c", "collect:c"), members[2:], inB, w.outbox("b", "c"))
	a.net.options = append(a.net.options, "fixed_servers: true")
	b.net.options = append(b.net.options, "fixed_servers: true", "remote_admin: true")
	startAll(a, b)
	members[0].awaitListed("c1", "c2", "site-a", "site-b")
	a.awaitCollectors("c1", "c2", "site-a", "site-b")
	ins = append(ins, inA, inB)
	mustRelay(t, out, ins, 50)
	mustRelay(t, a.outboxes[0], ins, 50)

	file := filepath.Join(w.dir, "by-hand.txt")
	w.writeFile(file, "text")
	members[0].mustChange("send", "--to", "c", file)
	if _, err := os.Stat(filepath.Join(inB.dir, "by-hand.txt")); err != nil {
		t.Error(err)
	}

	// Only the sites that a file's events name are queried.
	members[0].awaitOutput([]string{"sites"}, "\na ", "\nb ")
	members[0].awaitOutput([]string{"trace", "by-hand.txt", "--site", "b", "--json"}, `"node": "b"`)
	if out, _ := members[0].cli("trace", "by-hand.txt", "--json"); strings.Contains(out, `"node": "b"`) {
		t.Errorf("site b was queried although no event names it:\n%s", out)
	}
	newProducer(t, out.dir, newSamples(1)).rename("traced.txt", []byte("text"))
	members[0].awaitOutput([]string{"trace", "traced.txt", "--site", "a", "--json"}, `"node": "a"`, `"delivered": 4`)
	if out, _ := members[0].cli("trace", "traced.txt", "--json"); strings.Contains(out, `"node": "b"`) {
		t.Errorf("site b was queried for a file that goes to several sites:\n%s", out)
	}
	out.awaitEmpty(waitLimit)

	// The page makes these requests. Only site b allows a pause. Every managed site allows a resend.
	_, admin := members[0].newToken("--admin")
	client := members[0].httpsClient()
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "/v1/queues?node=a", "", `"c@site-b"`},
		{"POST", "/v1/pause?node=a", `{"kind":"outbox","name":"a"}`, "read-only through its tunnel"},
		{"POST", "/v1/resend?node=a", `{"since":"2020-01-01T00:00:00Z"}`, "archive"},
		{"POST", "/v1/pause?node=b", `{"kind":"outbox","name":"b"}`, ""},
	} {
		nodetest.Within(t, waitLimit, c.method+" "+c.path, func() (bool, string) {
			status, body := members[0].requestWithToken(client, admin, c.method, members[0].https(c.path), c.body)
			return status != 0 && status < 500 && strings.Contains(body, c.want), body
		})
	}
	b.awaitBody("/v1/status", `"pauses"`)

	b.stop()
	newProducer(t, out.dir, newSamples(3)).drop(1)
	members[0].awaitOutput([]string{"spools"}, "waiting", "the site has no open tunnel")
	b.start()
	out.awaitEmpty(waitLimit)
}

// No member records a file that goes from site to site. A member does record a file that it receives, and
// then queries the sending site, which must not list its own steps twice.
func TestTraceAtASiteNamesOtherSites(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub, key := w.member("hub", w.netInbox("centre", "up")), w.networkKey("key")
	withKey(key, hub)
	hub.startReady()
	across, up := w.outbox("across", "across"), w.outbox("up", "up")
	truck := w.site("truck-host", w.siteToken(key, "truck", "read", "send:across", "send:up"), []*node{hub}, across, up)
	shop := w.site("shop", w.siteToken(key, "shop", "read", "collect:across"), []*node{hub}, w.netInbox("till", "across"))
	startAll(truck, shop)
	truck.awaitCollectors("till", "centre")
	for _, out := range []*outbox{across, up} {
		newProducer(t, out.dir, newSamples(1)).rename(out.name+".txt", []byte("text"))
	}

	truck.awaitMatch("trace across.txt", `to inbox across on shop\n`, `(?m)^shop .* ok$`)
	shop.awaitMatch("trace across.txt", `, from truck\n`, `(?m)^truck .* ok$`)
	if text, _ := shop.cli("trace", "across.txt"); strings.Contains(text, truck.status().NodeID) {
		t.Errorf("the trace shows a node id:\n%s", text)
	}
	hub.awaitMatch("trace up.txt", `truck +up.txt +was taken`, `truck +up.txt +was delivered`)
	if text, _ := truck.cli("trace", "up.txt"); strings.Count(text, "was taken") != 1 || !strings.Contains(text, "was published") {
		t.Errorf("want each step once:\n%s", text)
	}
}

// No member records a file that a site sends to itself.
func TestThreatHistoryListsASiteUnderItsTokensName(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	hub := w.member("hub")
	withKey(w.networkKey("key"), hub)
	hub.startReady()
	_, token := hub.recordedToken("--site", "truck", "--send", "c", "--collect", "c")
	out := w.outbox("out", "c")
	far := w.site("far", token, []*node{hub}, out, w.netInbox("in", "c"))
	far.startReady()
	hub.awaitOutput([]string{"collectors"}, " truck ", "site, version")
	newProducer(t, out.dir, newSamples(1)).rename("a", []byte("hello"))
	hub.awaitMatch("history", `truck +c on truck .*  a\n`)
	if text, _ := hub.cli("history", "--json"); strings.Contains(text, `"far"`) {
		t.Errorf("the history has the name from the site's configuration:\n%s", text)
	}
	hub.awaitMatch("history --all-sites --site truck --site typo", `truck +c on truck .*  a\n`, `incomplete: typo: the network has no such site`)
}
