package systemtest

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// token signs a token with the network key in the file key, and returns the path of the token file.
func (w *world) token(key string, scopes ...string) (path string) {
	w.t.Helper()
	path = filepath.Join(w.dir, fmt.Sprintf("token-%d", freePort(w.t)))
	w.writeToken(path, key, time.Now().Add(time.Hour), scopes...)
	return path
}

// writeToken writes a token that expires at ends to path.
func (w *world) writeToken(path, key string, ends time.Time, scopes ...string) {
	w.t.Helper()
	text, err := os.ReadFile(key)
	if err != nil {
		w.t.Fatal(err)
	}
	ring, err := keyring.ParseRing(string(text))
	if err != nil {
		w.t.Fatal(err)
	}
	token := keyring.Token{Scopes: scopes, Made: time.Now(), Expires: ends}
	w.writeFile(path, ring.Sign(&token, keyring.KeyID{}))
}

// closedClient adds a client node that has a token.
func (w *world) closedClient(name, token string, servers []*node, spools ...any) *node {
	w.t.Helper()
	n := w.client(name, servers, spools...)
	for i := range n.net.servers {
		n.net.servers[i] = strings.Replace(n.net.servers[i], "http://", "https://", 1)
	}
	n.net.options = append(n.net.options, "token_file: "+token)
	return n
}

// startClosedTrio starts three members with a network key.
func startClosedTrio(w *world) (key string, nodes []*node, out *outbox, ins []*inbox) {
	nodes, out, ins = newTrio(w)
	key = w.networkKey("key")
	withKey(key, nodes...)
	startAll(nodes...)
	nodes[0].awaitListed("c1", "c2")
	return key, nodes, out, ins
}

// A closed network has a network key and rejects clients without a token. A client node sends and
// receives in such a network while members fail, and receives with all members down.
func TestClientNodeInAClosedNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, nodes, out, ins := startClosedTrio(w)
	toC, in, other := w.outbox("far", "c"), w.netInbox("far", "c"), w.netInbox("hidden", "d")
	nodes[2].kill()
	nodes[2].inboxes = append(nodes[2].inboxes, other)
	nodes[2].startReady()
	far := w.closedClient("far", w.token(key, "send:c", "collect:c"), nodes, toC, in)
	far.startReady()
	far.awaitCollectors("c1", "c2", "far")
	nodes[0].awaitListed("c1", "c2", "far", "hidden")
	ins = append(ins, in)
	mustRelay(t, out, ins, 20)
	mustRelay(t, toC, ins, 20)
	if table := far.table(); len(table.Clusters) != 1 {
		t.Errorf("with a token for cluster c it sees %+v", table)
	}

	nodes[0].kill()
	mustRelay(t, toC, ins, 10)
	nodes[1].kill()
	nodes[2].kill()
	far.kill()
	sender := w.closedClient("near", w.token(key, "send:c"), nodes, w.outbox("near", "c"))
	for _, n := range nodes {
		n.start()
	}
	for _, n := range nodes {
		n.awaitReady()
	}
	sender.startReady()
	sender.awaitCollectors("c1", "c2", "far")
	for _, n := range nodes {
		n.kill()
	}
	far.start() // starts from the table on its disk, since all members are down
	s := newSamples(77)
	newProducer(t, sender.outboxes[0].dir, s).drop(10)
	r := readInbox(t, in.dir, takeAll)
	r.await(waitLimit, s.made())
	r.check(s.made())
	if info, err := os.Stat(filepath.Join(far.dataDir(), "client.json")); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the private key file of the client node: %v, %v", info, err)
	}
}

func TestThreatTokenIsLimitedToItsCluster(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	key, nodes, _, _ := startClosedTrio(w)
	far := w.closedClient("far", w.token(key, "collect:d"), nodes, w.netInbox("far", "c"))
	far.start()
	nodetest.Within(t, waitLimit, "both sides to report the rejected token", func() (bool, string) {
		member := false
		for _, n := range nodes {
			member = member || strings.Contains(n.output(), "token rejected") && strings.Contains(n.output(), "collect:d")
		}
		st := far.status()
		return member && strings.Contains(st.Reason, "collect:d") && st.Status == "stuck" && strings.Contains(st.Remedy, "token_file"),
			fmt.Sprintf("%+v\n%s", st, nodes[0].tail())
	})

	// A token also gives no access to another node's collector.
	mine := w.closedClient("mine", w.token(key, "collect:c"), nodes, w.netInbox("mine", "c"))
	mine.startReady()
	nodes[0].awaitListed("mine")
	thief := w.closedClient("thief", w.token(key, "collect:c"), nodes, &inbox{t: t, id: "mine", cluster: "c", dir: w.mkdir("stolen")})
	thief.start()
	nodetest.Within(t, waitLimit, "the second node to report the conflict", func() (bool, string) {
		return strings.Contains(thief.status().Reason, "belongs to node"), thief.status().Reason
	})
	other := w.token(key, "collect:c")
	nodetest.Within(t, waitLimit, "a leader to reject the removal", func() (bool, string) {
		text, err := nodes[0].cliWith(other, "collectors", "rm", "mine")
		if err == nil {
			t.Fatalf("a token removes the collector of another node:\n%s", text)
		}
		return strings.Contains(text, "only that node may change it"), text
	})
}

// The node reports why its token is invalid, and a reload picks up a replacement.
func TestClientNodeReloadsItsToken(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, foreign := w.networkKey("key"), w.networkKey("foreign")
	home := w.member("home", w.netInbox("near", "c"))
	bootstrapTogether(home)
	withKey(key, home)
	home.startReady()
	token := filepath.Join(w.dir, "token")
	w.writeToken(token, foreign, time.Now().Add(time.Hour), "collect:c")
	far := w.closedClient("far", token, []*node{home}, w.netInbox("far", "c"))
	far.start()
	awaitStuck := func(fragment string) {
		t.Helper()
		nodetest.Within(t, waitLimit, "the client to report "+fragment, func() (bool, string) {
			st := far.status()
			return strings.Contains(st.Reason, fragment) && st.Status == "stuck", fmt.Sprintf("%+v", st)
		})
	}
	awaitStuck("a different network key")
	w.writeToken(token, key, time.Now().Add(-time.Hour), "collect:c")
	far.sighup("configuration reloaded")
	awaitStuck("has expired")
	w.writeToken(token, key, time.Now().Add(time.Hour), "collect:c")
	far.sighup("configuration reloaded")
	home.awaitListed("far")
	if status, body := far.httpDo("POST", "/v1/leave", ""); status/100 != 2 {
		t.Fatalf("leave: %d %s", status, body)
	}
	if text, err := home.cli("collectors", "--wide"); err != nil || strings.Contains(text, "far") {
		t.Errorf("after it left: %v\n%s", err, text)
	}
}

// cliWith is cli with another token.
func (n *node) cliWith(token string, args ...string) (out string, err error) {
	cmd := n.cliCommand(args...)
	cmd.Env = append(cmd.Env, "BUCKET_RELAY_TOKEN_FILE="+token)
	text, err := cmd.CombinedOutput()
	return string(text), err
}

// Another node that takes over a client node's address gets none of its files, even with a valid token.
func TestThreatImpostorAtAClientNodesAddress(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	key, nodes, out, _ := startClosedTrio(w)
	in := w.netInbox("far", "c")
	in.port = freePort(t)
	far := w.closedClient("far", w.token(key, "collect:c"), nodes, in)
	far.startReady()
	nodes[0].awaitListed("far")
	far.kill()

	stolen := &inbox{t: t, id: "impostor", cluster: "c", dir: w.mkdir("in-impostor"), port: in.port}
	impostor := w.closedClient("impostor", w.token(key, "collect:c"), nodes, stolen)
	impostor.net.ip = far.net.ip
	impostor.start()
	nodetest.Within(t, waitLimit, "the impostor to have a certificate", func() (bool, string) {
		return strings.Contains(impostor.status().Reason, "is the address of collector far"), impostor.status().Reason
	})
	s := newSamples(78)
	newProducer(t, out.dir, s).drop(5)
	pollCommand(t, "the sender sees another node there", func() (bool, string) {
		text, _ := nodes[0].cli("spools")
		return strings.Contains(text, "the address now belongs to another node"), text
	})
	impostor.kill()
	if got := slices.DeleteFunc(listFiles(t, stolen.dir), func(f string) bool { return strings.HasPrefix(f, ".") }); len(got) > 0 {
		t.Errorf("the impostor received %v", got)
	}
	far.startReady()
	readInbox(t, in.dir, takeAll).await(waitLimit, s.made())
}

// Files for a collector with a revoked token stay queued, and are delivered once its node has a new token.
func TestThreatRevokedCollectTokenReceivesNoFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	_, nodes, out, ins := startClosedTrio(w)
	id, text := nodes[0].newToken("--collect", "c")
	token := filepath.Join(w.dir, "token")
	w.writeFile(token, text)
	in := w.netInbox("far", "c")
	far := w.closedClient("far", token, nodes, in)
	far.startReady()
	nodes[0].awaitListed("far")
	mustRelay(t, out, append(ins, in), 10)
	pollCommand(t, "the token to list its collector", func() (bool, string) {
		list, _ := nodes[1].cli("token", "ls")
		return strings.Contains(list, "far"), list
	})

	if _, errText := nodes[1].mustChange("token", "revoke", id); !strings.Contains(errText, "bucket-relay collectors rm c@far --addr "+strings.TrimPrefix(nodes[1].admin, "http://")+"\n") {
		t.Errorf("token revoke says %q", errText)
	}
	nodetest.Within(t, waitLimit, "the sender to learn of the revocation", func() (bool, string) { // the sender uses its own copy of the table
		text, _ := nodes[0].cli("clusters", "--json")
		return strings.Contains(text, id), text
	})
	s := newSamples(80)
	newProducer(t, out.dir, s).drop(10)
	readInbox(t, ins[0].dir, takeAll).await(waitLimit, s.made())
	pollCommand(t, "the remedy", func() (bool, string) {
		text, _ := nodes[0].cli("spools")
		return strings.Contains(text, "token was revoked") && strings.Contains(text, "bucket-relay token new --collect c"), text
	})
	file := filepath.Join(w.dir, "by-hand")
	w.writeFile(file, "by hand")
	if text, err := nodes[0].cli("send", "--to", "c", "--timeout", "1s", file); err == nil || !strings.Contains(text, "revoked") {
		t.Errorf("send: %v\n%s", err, text)
	}
	if got := listFiles(t, in.dir); slices.ContainsFunc(got, func(f string) bool { return !strings.HasPrefix(f, ".") }) {
		t.Errorf("the collector received %v after the revocation", got)
	}

	_, text = nodes[0].newToken("--collect", "c")
	w.writeFile(token, text)
	far.sighup("configuration reloaded")
	readInbox(t, in.dir, takeAll).await(waitLimit, s.made())
}

func TestSendWithAToken(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	key, nodes, _, ins := startClosedTrio(w)
	in := w.netInbox("far", "c")
	w.closedClient("far", w.token(key, "collect:c"), nodes, in).startReady()
	nodes[0].awaitListed("far")
	file := filepath.Join(w.dir, "hello")
	w.writeFile(file, "hello")
	if text, err := nodes[0].cliWith(w.token(key, "send:c"), "send", "--to", "c", file); err != nil {
		t.Errorf("send: %v\n%s", err, text)
	}
	for _, in := range append(ins, in) {
		if body, err := os.ReadFile(filepath.Join(in.dir, "hello")); err != nil || string(body) != "hello" {
			t.Errorf("%q, %v", body, err)
		}
	}
	if text, err := nodes[0].cliWith(w.token(key, "send:d"), "send", "--to", "c", file); err == nil {
		t.Errorf("sent with a token for another cluster:\n%s", text)
	}
	if text, err := nodes[0].cliWith(w.token(key, "send:c"), "members"); err == nil || !hasAll(text, []string{"needs the scope read", "token new"}) {
		t.Errorf("members with a token that may only send: %v\n%s", err, text)
	}
}

// The Node.js programs keep working in a closed network if plain_from lists their addresses.
func TestNodeJSProgramsInAClosedNetwork(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	o, w := newLegacyPrograms(t), newWorld(t)
	nodes, out, ins := newHeartbeatTrio(w)
	withKey(w.networkKey("key"), nodes...)
	for _, n := range nodes {
		n.net.plainFrom = "127.0.0.1"
	}
	out.nexthop = "[ { match: '', cluster: legacy } ]"
	startAll(nodes...)
	nodes[0].awaitListed("c1", "c2")
	dir, p := o.collector(nodes[2].admin, "legacy", "* * * * * *", freePort(t))
	awaitListening(t, p)
	pollCommand(t, "its registration", func() (bool, string) {
		text, _ := nodes[0].cli("collectors")
		return strings.Contains(text, "legacy"), text
	})
	dropNamed(t, out.dir, []string{"a", "b"})
	awaitNamed(t, dir, []string{"a", "b"})
	box, _ := o.uploader(nodes[1].admin, "c")
	dropNamed(t, box, []string{"x", "y"})
	for _, in := range ins {
		awaitNamed(t, in.dir, []string{"x", "y"})
	}

	nodes[0].stop()
	nodes[0].net.plainFrom = ""
	nodes[0].startReady()
	dropNamed(t, out.dir, []string{"c"})
	pollCommand(t, "the remedy", func() (bool, string) {
		text, _ := nodes[0].cli("spools")
		return strings.Contains(text, "plain_from"), text
	})
	awaitNamed(t, dir, []string{"a", "b"})
}

// When a client node of an open network gets a token, its collectors keep their IDs and their queued files.
func TestClientNodeKeepsItsCollectorsWhenTheNetworkIsClosed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes, out, ins := newTrio(w)
	in := w.netInbox("", "c")
	far := w.client("far", nodes, in)
	for _, n := range append(nodes, far) {
		n.net.insecure = true
	}
	startAll(append(nodes, far)...)
	nodes[0].awaitCollectors("c1", "c2")
	var id string
	nodetest.Within(t, waitLimit, "the collector of the client node", func() (bool, string) {
		for _, c := range nodes[0].table().Clusters["c"].Collectors {
			if c.Node == far.status().NodeID {
				id = c.ID
			}
		}
		return id != "", ""
	})
	ins = append(ins, in)
	mustRelay(t, out, ins, 10)

	key := w.networkKey("key")
	withKey(key, nodes...)
	for _, n := range nodes {
		n.stop()
		n.startReady()
	}
	mustRelay(t, out, ins, 10)
	far.stop()
	for _, n := range nodes { // close the network while the client node is down
		n.net.insecure = false
		n.writeConfig()
		n.sighup("configuration reloaded")
	}
	s := newSamples(79)
	newProducer(t, out.dir, s).drop(10)
	far.net.insecure = false
	far.net.options = []string{"token_file: " + w.token(key, "collect:c")}
	for i := range far.net.servers {
		far.net.servers[i] = strings.Replace(far.net.servers[i], "http://", "https://", 1)
	}
	far.startReady()
	r := readInbox(t, in.dir, takeAll)
	r.await(waitLimit, s.made())
	r.check(s.made())
	out.awaitEmpty(waitLimit)
	// Senders use the members' table, so the client's own copy may lag behind the files.
	nodetest.Within(t, waitLimit, "the client node has its collector "+id, func() (bool, string) {
		c, known := far.collector(id)
		return known && c.Node == far.status().NodeID, fmt.Sprintf("%+v", far.table())
	})
}
