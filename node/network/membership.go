package network

import (
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

// noLevel keeps a node out of raft until it has announced the network's generation. A version before 0.7.0 never does.
const noLevel = -1

// membershipView presents the gossip members to raft. Until gossip is open, it lists only this
// node. Safe for concurrent use.
type membershipView struct {
	self     voters.Member
	attached chan struct{} // closed by attach

	mu   sync.Mutex
	pool *membership.Pool // nil before attach
}

func newMembershipView(self voters.Member) *membershipView {
	return &membershipView{self: self, attached: make(chan struct{})}
}

// attach sets the pool. It must be called only once.
func (v *membershipView) attach(pool *membership.Pool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.pool = pool
	close(v.attached)
}

// Members implements voters.Members.
func (v *membershipView) Members() []voters.Member {
	v.mu.Lock()
	pool := v.pool
	v.mu.Unlock()
	if pool == nil {
		return []voters.Member{v.self}
	}
	var out []voters.Member
	own := pool.Self().NetworkGeneration
	for _, m := range pool.Members() {
		one := consensusMember(m)
		if m.NetworkGeneration != own {
			one.Level = noLevel
		}
		out = append(out, one)
	}
	return out
}

// Changed implements voters.Members.
func (v *membershipView) Changed() <-chan struct{} {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.pool == nil {
		return v.attached
	}
	return v.pool.Changed()
}

func consensusMember(m membership.Member) voters.Member {
	return voters.Member{
		ID: m.NodeID, Name: m.Name, Raft: m.Raft(), HTTP: m.HTTP(), NetworkID: m.NetworkID, Incarnation: m.Incarnation,
		Expect: m.Expect, HasState: m.HasState, Since: m.Since, Level: m.Level,
		Alive: m.Reachable() && m.Intent == membership.IntentNone, Leaving: m.Intent == membership.IntentLeave,
	}
}

// alive returns a function that reports whether a collector's node is reachable. Collectors that no
// member runs count as alive, because only their senders know whether they respond.
func (m *Member) alive() func(fsm.Collector) bool {
	present := map[string]bool{}
	for _, one := range m.pool.Members() {
		present[one.NodeID] = one.Reachable()
	}
	return func(c fsm.Collector) bool { return c.External || c.Node == "" || present[c.Node] }
}

// left returns the nodes that have permanently left the network. Gossip remembers them for a while,
// but they do not count as failures.
func (m *Member) left() map[string]bool {
	left := map[string]bool{}
	for _, one := range m.pool.Members() {
		left[one.NodeID] = one.State == membership.StateLeft && one.Intent == membership.IntentLeave
	}
	for _, s := range m.peer.Servers() {
		delete(left, s.ID) // not yet removed from raft
	}
	return left
}

// reachLoop reports the nodes that gossip cannot reach to the uploaders, after every change.
// Suspect nodes are included. That only lowers the rank of their collectors, and takes effect half
// a second before gossip declares them failed.
func (m *Member) reachLoop() {
	for {
		changed := m.pool.Changed()
		m.meetGenerations()
		out := map[string]bool{}
		for _, one := range m.pool.Members() {
			if one.State != membership.StateAlive {
				out[one.NodeID] = true
			}
		}
		m.names.Record(m.memberNames())
		m.tables.setUnreachable(out)
		m.host.DownChanged()
		select {
		case <-m.ctx.Done():
			return
		case <-changed:
		}
	}
}
