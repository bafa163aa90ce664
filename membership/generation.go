package membership

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"time"
)

// errOtherGeneration rejects a node of this network whose raft log must not meet this node's log.
var errOtherGeneration = errors.New("the node belongs to another generation of the network")

// splitsLog reports whether two nodes of a network must stay apart, because the node of the older generation has a
// raft log. A node without a log can still move to the newer generation.
func splitsLog(a, b Meta) bool {
	if a.NetworkID == "" || a.NetworkID != b.NetworkID {
		return false
	}
	if a.NetworkGeneration > b.NetworkGeneration {
		a, b = b, a
	}
	return a.NetworkGeneration < b.NetworkGeneration && a.HasState
}

// OtherGenerations returns the nodes that have announced another generation of a network in the last two minutes, newest
// generation first. That includes admitted nodes. Since is the time of the last announcement.
func (p *Pool) OtherGenerations() []Member {
	p.mu.Lock()
	defer p.mu.Unlock()
	found := slices.DeleteFunc(slices.Collect(maps.Values(p.generations)), func(m Member) bool {
		return m.NetworkGeneration == p.table.self.NetworkGeneration || time.Since(m.Since) > refusalRetention
	})
	slices.SortFunc(found, func(a, b Member) int {
		return cmp.Or(cmp.Compare(b.NetworkGeneration, a.NetworkGeneration), cmp.Compare(a.Address, b.Address))
	})
	return found
}

// recordGenerationLocked records an announcement for OtherGenerations, and reports whether it is new.
func (p *Pool) recordGenerationLocked(m Member) (isNew bool) {
	self := p.table.self
	if m.NetworkGeneration == self.NetworkGeneration || otherNetwork(self.NetworkID, m.NetworkID) {
		delete(p.generations, m.Address)
		return false
	}
	if len(p.generations) >= maxRefusals { // the newest generation must not be dropped
		maps.DeleteFunc(p.generations, func(_ string, old Member) bool { return old.NetworkGeneration <= m.NetworkGeneration })
	}
	old, known := p.generations[m.Address]
	if !known && len(p.generations) >= maxRefusals {
		return false
	}
	m.Since = time.Now()
	p.generations[m.Address] = m
	return old.Meta != m.Meta
}

// Invite makes the pool try to join the node at a gossip address, as if a member had failed there. It does not block.
func (p *Pool) Invite(address string) {
	target, err := netip.ParseAddrPort(address)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil && len(p.invited) < maxConcurrentJoins && !slices.Contains(p.invited, target) {
		p.invited = append(p.invited, target)
	}
}
