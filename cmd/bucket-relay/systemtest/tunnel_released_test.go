package systemtest

import (
	"testing"
	"time"
)

// A site with a tunnel starts while the members run 0.3.0. It explains what is missing at each step of
// a rolling upgrade, and files keep flowing between the members.
func TestReleasedNetworkGainsTunnelsByARollingUpgrade(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	members, out, ins := newTrio(w)
	toSite := w.outbox("down", "down")
	members[2].outboxes = append(members[2].outboxes, toSite)
	withKey(w.networkKey("key"), members...)
	for _, n := range members {
		n.bin = secondRelease.binary(t)
	}
	startAll(members...)
	members[0].awaitListed("c1", "c2")
	_, token := members[0].recordedToken("--collect", "down", "--send", "c")
	in, fromSite := w.netInbox("far", "down"), w.outbox("far", "c")
	far := w.site("far", token, members[:2], in, fromSite)
	far.start()
	far.awaitBody("/v1/status", `"status":"stuck"`, "older version without tunnels", "upgrade the members")
	upgrade := func(n *node) {
		n.stop()
		n.bin = ""
		n.startReady()
	}

	upgrade(members[0])
	far.awaitBody("/v1/status", "first upgrade n")
	far.awaitCollectors("c1", "c2")
	mustRelay(t, fromSite, ins, 10) // the gateway dials the collectors of the older members

	flow := startFlow(t, out, 29, 20*time.Millisecond)
	readers := []*reader{readInbox(t, ins[0].dir, takeAll), readInbox(t, ins[1].dir, takeAll)}
	upgrade(members[1])
	upgrade(members[2])
	members[2].awaitListed("far")
	mustRelay(t, toSite, []*inbox{in}, 10)
	flow.checkAll(t, out, readers...)

	// An older client node accepts the table with the site's address.
	_, token = members[0].recordedToken("--send", "down")
	old := w.closedClient("old", token, members, w.outbox("old", "down"))
	old.bin = secondRelease.binary(t)
	old.startReady()
	old.awaitCollector("far")
}
