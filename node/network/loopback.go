package network

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/network/naming"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// LoopbackCheck finds collectors that are registered at a loopback address in a network of several
// hosts, and other collectors that senders cannot reach. It is a snapshot for one status report.
type LoopbackCheck struct {
	table    fsm.Table
	self     string // node id
	peers    func() []remotePeer
	tunneled bool // this node sends through gateways, which reach the loopback addresses of members
	network  *Network
	contacts func() map[string]time.Time
	adoption func() bool
	census   func() census
}

// Table returns the table that the check uses.
func (l LoopbackCheck) Table() fsm.Table { return l.table }

// Own is stuck if other hosts cannot reach a collector of this node.
func (l LoopbackCheck) Own(cluster fsm.ClusterName, id fsm.CollectorID) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	if !listed || c.Node != l.self || !config.IsLoopback(c.Address) || len(l.peers()) == 0 {
		return spool.Condition{}
	}
	return loopbackFault(c, message.Format("%s", message.ThisNode()))
}

// Remote is stuck if this node cannot reach a collector of a member on another host.
func (l LoopbackCheck) Remote(cluster fsm.ClusterName, id fsm.CollectorID) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	isOnMember := listed && c.Node != "" && !c.External
	if !isOnMember || l.tunneled || !config.IsLoopback(c.Address) {
		return spool.Condition{}
	}
	for _, p := range l.peers() {
		if p.nodeID == c.Node || p.nodeID == "" {
			return loopbackFault(c, message.Of(p.name))
		}
	}
	return spool.Condition{}
}

// GatewayRemedy returns the remedy for an unreachable collector if this node sends through its servers and
// its last poll of a server has failed. Otherwise it returns nil.
func (l LoopbackCheck) GatewayRemedy() message.Text {
	if !l.tunneled {
		return nil
	}
	if _, c := l.network.parts(); c == nil || c.follower.status() == "" {
		return nil
	}
	return message.Format("if this persists, check %s's servers and the link to them, because all its files pass through a server", message.ThisNode())
}

// AdoptionRemedy returns the remedy for a queue of an unknown collector while sites wait for an adoption.
// Otherwise it returns nil.
func (l LoopbackCheck) AdoptionRemedy() message.Text {
	if !l.adoption() {
		return nil
	}
	return message.Format("the files are kept; if %s replaces the only member of the inbox's network, run %s", message.ThisNode(), message.Run("sites adopt"))
}

// AbsenceRemedy returns the remedy for a queue whose collector belongs to an absent member. It returns nil for any other
// collector, and unless this node is a member.
func (l LoopbackCheck) AbsenceRemedy(id fsm.CollectorID) message.Text {
	c := l.census()
	m, _ := l.network.parts()
	for _, a := range c.absent {
		if m != nil && slices.Contains(a.inboxes, id) {
			return m.absenceCondition(c, a).RemedyText()
		}
	}
	return nil
}

// Former calls [naming.Book.Former].
func (l LoopbackCheck) Former(id fsm.CollectorID) naming.FormerCollector {
	return l.network.names.Former(id)
}

// ActiveSince calls [naming.Book.ActiveSince].
func (l LoopbackCheck) ActiveSince(id fsm.CollectorID, since time.Time) bool {
	return l.network.names.ActiveSince(id, since)
}

// Unreached reports a collector of a client node that stays in contact with the network, although this
// node has been unable to connect to it since the given time. cause describes the last failure.
func (l LoopbackCheck) Unreached(cluster fsm.ClusterName, id fsm.CollectorID, since time.Time, cause message.Text) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	if !listed || !c.External || c.Node == "" || c.Node == l.self {
		return spool.Condition{}
	}
	now := time.Now()
	lastContact := l.contacts()[c.Node]
	if m, _ := l.network.parts(); m == nil {
		lastContact = now.Add(-presenceLag)
	}
	absent, _ := l.network.tables.absentees()
	if _, isAbsent := absent[id]; !l.network.unreached.observe(connectFailure{id, since}, isAbsent, lastContact, now) {
		return spool.Condition{}
	}
	remedy := message.Of("if the inbox's node is behind NAT or a firewall, set `network.tunnel: true` there and restart it; " +
		"otherwise open that port, or correct its `advertise`")
	if c.Tunneled() {
		remedy = message.Format("run %s, which shows why its tunnel is not open", message.RunAtCollector(id, "status"))
	}
	return spool.Stuck(spool.CodeAddress, message.Format("%s, although its node is in contact with the network", cause), remedy)
}

func loopbackFault(c fsm.Collector, owner message.Text) spool.Condition {
	orTunnel := ""
	if c.External {
		orTunnel = "; or, behind NAT, set `network.tunnel: true` and restart"
	}
	return spool.Stuck(spool.CodeAddress,
		message.Format("inbox %s is registered at the loopback address %s, which nodes on other hosts cannot reach", message.CollectorID(c.ID), c.HostPort()),
		message.Format("on %s, set the `address` of %s to an address that the other hosts can reach, and reload%s", owner, message.Collector(c.ID, ""), orTunnel))
}

const (
	// contactMargin keeps a heartbeat that was sent just before an outage from counting as one during it.
	contactMargin = 5 * time.Second
	// reconnectTime is how long a sender gets to reach a site that has been heard from.
	reconnectTime = 15 * time.Second
	// presenceLag is how long a client node takes to learn that a site is absent, with default heartbeats.
	presenceLag = 4 * time.Minute
	// unreachedRetention is how long an outage is remembered after the last query.
	unreachedRetention = time.Minute
)

// connectFailure identifies the consecutive failures of one sender to connect to a collector.
type connectFailure struct {
	collector fsm.CollectorID
	since     time.Time
}

// failureState distinguishes an offline site from a site that is online but cannot be reached.
type failureState struct {
	present time.Time // since when the collector has not been absent
	heard   time.Time // when the site was known to have been in contact after that; zero until then
	queried time.Time
}

// unreachedSites tracks the outages of collectors on client nodes. A site also has its address tested, but
// only a member learns that result, and the test says nothing about the path from another sender.
// The zero value is ready to use. Safe for concurrent use.
type unreachedSites struct {
	mu       sync.Mutex
	outages  map[connectFailure]failureState
	prunedAt time.Time
}

// observe reports whether a site has been in contact with the network during an outage, and the sender
// has still not reached it. It must be called at least every unreachedRetention.
func (u *unreachedSites) observe(o connectFailure, absent bool, lastContact, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if now.Sub(u.prunedAt) > unreachedRetention {
		u.prunedAt = now
		maps.DeleteFunc(u.outages, func(_ connectFailure, s failureState) bool { return now.Sub(s.queried) > unreachedRetention })
	}
	if u.outages == nil {
		u.outages = map[connectFailure]failureState{}
	}
	s, known := u.outages[o]
	if !known || absent {
		s = failureState{present: now}
	}
	if s.heard.IsZero() && lastContact.Sub(s.present) > contactMargin {
		s.heard = now
	}
	s.queried = now
	u.outages[o] = s
	return !s.heard.IsZero() && now.Sub(s.heard) >= reconnectTime
}
