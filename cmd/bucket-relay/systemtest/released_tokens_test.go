package systemtest

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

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
		n.bin = previousBinary(t)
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
	far.bin = previousBinary(t)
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
