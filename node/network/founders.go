package network

import (
	"context"
	"math"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
)

// This file detects when the table of a new member has the inboxes of all founders, which are the members that form a network.

// foundingTime limits the wait for the founders' inboxes. It counts from a member's first table.
const foundingTime = time.Minute

// foundingInboxes returns the value of [membership.Meta.FoundingInboxes] for a member that is starting.
func (s deps) foundingInboxes() uint8 {
	if s.id.Get().NetworkID != "" || s.expected() < 2 {
		return 0
	}
	return uint8(min(len(s.cfg.Collectors), math.MaxUint8))
}

// AwaitsFounders reports whether the table with an index may lack the inbox of a founder. The channel of
// [Network.Table] signals a change.
func (n *Network) AwaitsFounders(index uint64) bool {
	return index > 0 && index < n.foundedIndex.Load() // a table without an index is not from this network
}

// startAwaitingFounders turns AwaitsFounders on. Call it before the outboxes of a member without a network start.
func (n *Network) startAwaitingFounders() {
	n.foundedIndex.Store(math.MaxUint64)
	n.work.Go(n.foundersLoop)
}

func (n *Network) foundersLoop() {
	if !n.tables.await(n.lifetime, func(t fsm.Table) bool { return t.Index > 0 }) {
		return
	}
	ctx, cancel := context.WithTimeout(n.lifetime, foundingTime)
	defer cancel()
	var members []membership.Member // read once, because a founder that restarts no longer announces its inboxes
	if m, _ := n.parts(); m != nil {
		members = m.pool.Members()
	}
	var missing []string
	n.tables.await(ctx, func(t fsm.Table) bool {
		missing = n.unregisteredFounders(t, members)
		return len(missing) == 0
	})
	if n.lifetime.Err() != nil {
		return
	}
	if len(missing) > 0 {
		n.log.Warn("founding members have not registered all of their inboxes; files of mode all now go only to the listed inboxes",
			"members", missing, "remedy", "check the status of those members")
	}
	n.foundedIndex.Store(n.tables.index())
	n.tables.wake()

	<-ctx.Done() // other members may get their first table later than this one
	if m, _ := n.parts(); m != nil && n.lifetime.Err() == nil {
		m.pool.Update(func(meta *membership.Meta) { meta.FoundingInboxes = 0 })
	}
}

// unregisteredFounders returns the names of the founders that have an inbox which the table lacks.
func (n *Network) unregisteredFounders(t fsm.Table, members []membership.Member) (names []string) {
	listed := map[string]int{} // by node id
	for _, cluster := range t.Clusters {
		for _, c := range cluster.Collectors {
			listed[c.Node]++
		}
	}
	for _, one := range members {
		if one.NodeID != n.id.Get().NodeID && listed[one.NodeID] < int(one.FoundingInboxes) {
			names = append(names, one.Name)
		}
	}
	for _, c := range n.cfg.Collectors { // by id, because a member that has lost its state need not wait for the handover
		if _, isListed := t.Collector(n.Collectors.assignments.Get(c.Spool).ID); !isListed && n.expected() > 0 {
			return append(names, n.cfg.Name)
		}
	}
	return names
}
