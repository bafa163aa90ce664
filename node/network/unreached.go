package network

import (
	"maps"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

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

// Unreached reports a collector of a client node that stays in contact with the network, although this
// node has been unable to connect to it since the given time. cause describes the last failure.
func (l LoopbackCheck) Unreached(cluster fsm.ClusterName, id fsm.CollectorID, since time.Time, cause message.Text) spool.Condition {
	c, listed := l.table.Clusters[cluster].Collector(id)
	if !listed || !c.External || c.Node == "" || c.Node == l.self {
		return spool.Condition{}
	}
	now, lastContact := time.Now(), l.contacts()[c.Node]
	if m, _ := l.network.parts(); m == nil {
		lastContact = now.Add(-presenceLag)
	}
	absent, _ := l.network.tables.absentees()
	if _, isAbsent := absent[id]; !l.network.unreached.observe(connectFailure{id, since}, isAbsent, lastContact, now) {
		return spool.Condition{}
	}
	remedy := message.Of("if the collector's node is behind NAT or a firewall, set `network.tunnel: true` there and restart it; " +
		"otherwise open that port, or correct its `advertise`")
	if c.Tunneled() {
		remedy = message.Format("run %s, which shows why its tunnel is not open", message.RunAtCollector(id, "status"))
	}
	return spool.Stuck(spool.CodeAddress, message.Format("%s, although its node is in contact with the network", cause), remedy)
}

// lastContacts returns the time of each site's last contact, by node id. Only members know it.
func (n *Network) lastContacts() map[string]time.Time {
	contacts := map[string]time.Time{}
	for _, site := range n.Sites() {
		contacts[site.NodeID] = site.LastContact
	}
	return contacts
}
