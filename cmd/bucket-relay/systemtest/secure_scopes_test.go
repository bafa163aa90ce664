package systemtest

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A client node replaces its token for the clusters a and b with a token for a only, and must then
// get no more files of b. The old token is not revoked, so the sender still has open connections on
// which the client authenticated with it.
func TestNarrowedTokenStopsTheFilesOfTheDroppedCluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	toA, toB, a, b := w.outbox("to-a", "a"), w.outbox("to-b", "b"), w.netInbox("in-a", "a"), w.netInbox("in-b", "b")
	home := w.member("home", toA, toB)
	withKey(w.networkKey("key"), home)
	home.startReady()
	token := filepath.Join(w.dir, "token")
	_, wide := home.newToken("--collect", "a", "--collect", "b")
	_, narrow := home.newToken("--collect", "a")
	w.writeFile(token, wide)
	far := w.closedClient("far", token, []*node{home}, a, b)
	far.startReady()
	home.awaitListed("in-a", "in-b")
	mustRelay(t, toB, []*inbox{b}, 5)

	w.writeFile(token, narrow)
	far.sighup("configuration reloaded")
	s := newSamples(81)
	newProducer(t, toB.dir, s).drop(5)
	mustRelay(t, toA, []*inbox{a}, 5)
	pollCommand(t, "the sender to name the missing scope", func() (bool, string) {
		for _, name := range listFiles(t, b.dir) {
			if !strings.HasPrefix(name, ".") {
				t.Fatalf("a node with a token for cluster a received %s of cluster b", name)
			}
		}
		text, _ := home.cli("spools")
		return strings.Contains(text, "does not allow collecting for this cluster") && strings.Contains(text, "token new --collect a --collect b`") &&
			strings.Contains(text, "other scopes"), text
	})
	if text, _ := home.cli("queue", "ls", "--json"); !strings.Contains(text, "token new --collect a --collect b`") {
		t.Errorf("queue ls has another remedy:\n%s", text)
	}
	nodetest.Within(t, waitLimit, "the client to report its inbox as stuck", func() (bool, string) {
		_, text := far.httpDo(http.MethodGet, "/v1/spools", "")
		return strings.Count(text, `"stuck"`) == 1 && strings.Contains(text, "not registered"), text
	})

	file := filepath.Join(w.dir, "by-hand")
	w.writeFile(file, "by hand")
	if text, err := home.cli("send", "--to", "b", "--timeout", "1s", file); err == nil || !strings.Contains(text, "lacks the scope collect:b") {
		t.Errorf("send: %v\n%s", err, text)
	}

	w.writeFile(token, wide)
	far.sighup("configuration reloaded")
	r := readInbox(t, b.dir, takeAll)
	r.await(waitLimit, s.made())
	r.check(s.made())
}

// A client node knows a sender only by the certificate of the connection, which names the old token.
func TestSenderReplacesItsTokenWhileConnectedToAClientNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, in := w.outbox("out", "a"), w.netInbox("in", "a")
	home := w.member("home")
	withKey(w.networkKey("key"), home)
	home.startReady()
	collectToken, sendToken := filepath.Join(w.dir, "collect"), filepath.Join(w.dir, "send")
	_, collect := home.newToken("--collect", "a")
	oldID, old := home.newToken("--send", "a")
	_, next := home.newToken("--send", "a")
	w.writeFile(collectToken, collect)
	w.writeFile(sendToken, old)
	far, site := w.closedClient("far", collectToken, []*node{home}, in), w.closedClient("site", sendToken, []*node{home}, out)
	far.startReady()
	home.awaitListed("in")
	site.startReady()
	mustRelay(t, out, []*inbox{in}, 5)

	w.writeFile(sendToken, next)
	site.sighup("configuration reloaded")
	home.mustChange("token", "revoke", oldID)
	nodetest.Within(t, waitLimit, "the collector to learn of the revocation", func() (bool, string) {
		_, text := far.httpDo(http.MethodGet, "/v1/clusters", "")
		return strings.Contains(text, oldID), text
	})
	s := newSamples(82)
	newProducer(t, out.dir, s).drop(5)
	readInbox(t, in.dir, takeAll).await(waitLimit, s.made())
}

// A client node that may only collect sees only its own collector. Its files must wait for the complete
// cluster, or they would go only to that collector once the token permits sending.
func TestWiderTokenSendsWaitingFilesToAllCollectors(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	out, central, own := w.outbox("out", "c"), w.netInbox("central", "c"), w.netInbox("own", "c")
	home := w.member("home", central)
	withKey(w.networkKey("key"), home)
	home.startReady()
	home.awaitListed("central")
	_, token := home.recordedToken("--collect", "c")
	far := w.closedClient("far", token, []*node{home}, own, out)
	far.startReady()
	far.awaitCollectors("own")
	s := newSamples(83)
	newProducer(t, out.dir, s).drop(3)
	far.awaitBody("/v1/spools", "does not permit sending to cluster c")
	file := filepath.Join(w.dir, "by-hand")
	w.writeFile(file, "by hand")
	if text, err := far.cli("send", "--to", "c", "--timeout", "1s", file); err == nil || !strings.Contains(text, "does not know all inboxes") {
		t.Errorf("send: %v\n%s", err, text)
	}

	_, wide := home.newToken("--collect", "c", "--send", "c")
	w.writeFile(token, wide)
	far.mustRequest("POST", "/v1/reload", "")
	for _, in := range []*inbox{own, central} {
		readInbox(t, in.dir, takeAll).await(waitLimit, s.made())
	}
}
