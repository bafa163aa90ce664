package membership

import (
	"cmp"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// ForeignSeeds returns the sorted addresses of the seeds that belong to another network.
func (p *Pool) ForeignSeeds() (addresses []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.foreignSeeds) == 0 {
		return nil
	}
	live, _ := p.table.addresses()
	for seed := range p.foreignSeeds {
		if !live[seed.String()] {
			addresses = append(addresses, seed.String())
		}
	}
	slices.Sort(addresses)
	return addresses
}

// recordForeignLocked records which seeds belong to another network, after a round of joins that
// started at the time began. A seed stays recorded while it is briefly unreachable, so that its
// restart does not change this node's status.
//
// A successful join does not clear a seed by itself. A join to a foreign node succeeds while that
// node is stopping, and also if that node listed this one before either had a network id.
func (p *Pool) recordForeignLocked(seeds, targets []netip.AddrPort, errs []error, began time.Time) {
	if p.foreignSeeds == nil {
		p.foreignSeeds = make(map[netip.AddrPort]time.Time)
	}
	for i, target := range targets {
		joinRejected := errs[i] != nil && namesOtherNetwork(errs[i])
		rejected := joinRejected || p.refused.foreignSince(target.String(), began)
		switch last := p.foreignSeeds[target]; {
		case rejected && slices.Contains(seeds, target):
			p.foreignSeeds[target] = time.Now()
		case errs[i] == nil && p.table.joinedSince(last): // the new member may advertise another address
			delete(p.foreignSeeds, target)
		case time.Since(last) > refusalRetention:
			delete(p.foreignSeeds, target)
		}
	}
	live, _ := p.table.addresses()
	maps.DeleteFunc(p.foreignSeeds, func(seed netip.AddrPort, at time.Time) bool {
		isObsolete := !slices.Contains(seeds, seed) && time.Since(at) > refusalRetention
		return live[seed.String()] || isObsolete
	})
}

// namesOtherNetwork reports whether a join failed with errOtherNetwork. It compares text, because
// memberlist does not wrap the error from NotifyMerge.
func namesOtherNetwork(err error) bool { return strings.Contains(err.Error(), errOtherNetwork.Error()) }

// foreignSince reports whether the node at address was rejected for its network at or after since.
func (rs refusals) foreignSince(address string, since time.Time) bool {
	for _, r := range rs {
		if r.Address == address && !r.At.Before(since) && r.Foreign {
			return true
		}
	}
	return false
}

// joinedSince reports whether a live member joined at or after since.
func (t *table) joinedSince(since time.Time) bool {
	for _, e := range t.others {
		if e.Reachable() && !e.Since.Before(since) {
			return true
		}
	}
	return false
}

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
