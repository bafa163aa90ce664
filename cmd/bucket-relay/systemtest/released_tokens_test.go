package systemtest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A node that runs 0.2.0 would stop at a token's log entry, so no token can be created until that
// node is upgraded. A 0.2.0 node that joins later only follows the table and stays outside raft.
func TestReleasedNodeBlocksTokensUntilUpgraded(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	nodes := []*node{w.member("n1", w.netInbox("c1", "c")), w.member("n2"), w.member("n3")}
	old := nodes[2]
	bootstrapTogether(nodes...)
	for _, n := range nodes {
		n.net.insecure = true
	}
	old.bin = releasedBinary(t)
	key := w.networkKey("key")
	withKey(key, nodes[:2]...)
	startAll(nodes...)
	for _, leads := range []string{"n1", "n3"} {
		pollCommand(t, leads+" to lead", func() (bool, string) {
			text, err := nodes[0].cli("leader", "transfer", "--to", leads)
			return err == nil || strings.Contains(text, "leads already"), text
		})
		for _, n := range nodes[:2] {
			pollCommand(t, n.name+" to name the node that is old", func() (bool, string) {
				text, err := n.cli("token", "new", "--read")
				if err == nil {
					t.Fatalf("%s made a token beside an old node", n.name)
				}
				return strings.Contains(text, "first upgrade n3 "), text
			})
		}
	}

	old.stop()
	old.bin = ""
	withKey(key, old)
	old.startReady()
	pollCommand(t, "a token once all are upgraded", func() (bool, string) {
		text, err := old.cli("token", "new", "--read")
		return err == nil, text
	})
	id, _ := old.newToken("--read")

	late := w.member("n4")
	late.net.insecure, late.bin = true, releasedBinary(t)
	joinVia(nodes[0], late)
	late.startReady()
	late.awaitCollector("c1")
	pollCommand(t, "the leader to say why n4 is outside of raft", func() (bool, string) {
		leader := awaitLeader(t, nodes...)
		text, _ := leader.cli("members")
		return strings.Contains(text, "n4: follows the table without raft: its version is too old"), text
	})
	nodes[0].mustChange("token", "revoke", id)
	nodes[1].mustSetCluster("later", "one")
	nodetest.Within(t, waitLimit, "n4 to follow", func() (bool, string) {
		_, known := late.table().Clusters["later"]
		return known, late.tail()
	})
	for _, n := range append(nodes, late) {
		n.stop()
	}
}

// TestReleasedClosedNetworkIsUpgraded upgrades a network with a network key, node by node,
// while files flow to and from a client. The client keeps its identity, valid tokens stay
// valid, and a revoked token stays revoked.
func TestReleasedClosedNetworkIsUpgraded(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	w := newWorld(t)
	members, out, ins := newTrio(w)
	back := w.netInbox("back", "back")
	members[1].inboxes = append(members[1].inboxes, back)
	withKey(w.networkKey("key"), members...)
	for _, n := range members {
		n.bin = secondRelease.binary(t)
	}
	startAll(members...)
	tokenFile := func(args ...string) (id, path string) {
		id, text := members[0].newToken(args...)
		path = filepath.Join(w.dir, id)
		w.writeFile(path, text)
		return id, path
	}
	_, valid := tokenFile("--read")
	id, revoked := tokenFile("--read")
	members[0].mustChange("token", "revoke", id)
	_, token := tokenFile("--collect", "c", "--send", "back")
	in := w.netInbox("far", "c")
	far := w.closedClient("far", token, members, in, w.outbox("far", "back"))
	far.bin = secondRelease.binary(t)
	far.startReady()
	members[0].awaitListed("c1", "c2", "far")
	far.awaitCollectors("back")
	identity := far.status().NodeID

	toAll, toBack := startFlow(t, out, 29, 20*time.Millisecond), startFlow(t, far.outboxes[0], 31, 20*time.Millisecond)
	var readers []*reader
	for _, in := range append(ins, in) {
		readers = append(readers, readInbox(t, in.dir, takeAll))
	}
	backReader := readInbox(t, back.dir, takeAll)
	for _, n := range []*node{members[0], members[1], far, members[2]} {
		n.stop()
		n.bin = ""
		n.startReady()
		for _, r := range readers {
			r.await(waitLimit, toAll.samples.made()+1)
		}
		backReader.await(waitLimit, toBack.samples.made()+1)
	}
	toAll.checkAll(t, out, readers...)
	toBack.checkAll(t, far.outboxes[0], backReader)
	if got := far.status().NodeID; got != identity {
		t.Errorf("the client has node ID %s, had %s", got, identity)
	}
	for _, n := range members {
		if text, err := n.cliWith(valid, "members"); err != nil {
			t.Errorf("%s rejects a valid token: %v\n%s", n.name, err, text)
		}
		if text, err := n.cliWith(revoked, "members"); err == nil || !strings.Contains(text, "revoked") {
			t.Errorf("%s with a revoked token: %v\n%s", n.name, err, text)
		}
	}
}
