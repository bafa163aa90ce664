package node

import (
	"cmp"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network"
)

// settleTime is how long a member may be without a working network, or a collector without its
// registration, before the node is stuck. Elections and restarts of other nodes take far less.
const settleTime = 2 * time.Minute

const remedyPeers = "if it lasts, check that the other nodes run and are reachable; `bucket-relay health` on a member lists them"

// lifecycleTrouble describes a node that is starting or stopping.
func (n *Node) lifecycleTrouble(reason string) trouble {
	return trouble{kind: "node", name: n.cfg.Name, cause: reason, status: httpapi.StatusWaiting, reason: reason,
		remedy: "wait; if it lasts, the log shows the last completed step"}
}

// networkTrouble describes a node whose network does not work. remedy comes from package network, or "".
//
// A client node is stuck only if its token is rejected. A lost link is normal for a remote site, and
// the client reconnects by itself.
func (n *Node) networkTrouble(reason, remedy string) trouble {
	t := trouble{kind: "node", name: n.cfg.Name, cause: "network", status: httpapi.StatusWaiting, reason: reason, remedy: cmp.Or(remedy, remedyPeers)}
	switch {
	case remedy != "" && n.access.UsesToken():
		t.status = httpapi.StatusStuck
	case len(n.cfg.Network.Servers) == 0 && n.hasLasted(t):
		t.status = httpapi.StatusStuck
		t.remedy = cmp.Or(remedy, "correct the cause in the reason; `bucket-relay members` shows which nodes this one reaches")
	}
	return t
}

// registrationTrouble describes a collector that is not registered. connected reports that the
// node's network works, so that other nodes are not the cause.
func (n *Node) registrationTrouble(r network.Registration, connected bool) trouble {
	what := "collector " + string(r.ID)
	t := trouble{kind: "node", name: n.cfg.Name, cause: what + ": network", status: httpapi.StatusWaiting, reason: what + ": " + r.Why, remedy: remedyPeers}
	switch {
	case n.inboxes.listenErr(r.Spool) != nil:
		t.status, t.remedy = httpapi.StatusStuck, "set the collector's `address` to an address of this machine, and reload"
	case r.Remedy != "":
		t.status, t.remedy = httpapi.StatusStuck, r.Remedy
	case connected:
		t.cause = what + ": rejected"
		t.remedy = "if it lasts, correct the cause in the reason; `bucket-relay clusters` shows the ids and ports that are in use"
		if n.hasLasted(t) {
			t.status = httpapi.StatusStuck
		}
	}
	return t
}

// hasLasted reports whether a condition has been present for settleTime.
func (n *Node) hasLasted(t trouble) bool {
	since := n.troubles.since(t)
	return since != nil && time.Since(*since) >= settleTime
}
