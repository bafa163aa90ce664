package network

import (
	"context"
	"net"
	"sync"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial"
	"github.com/bucket-relay/bucket-relay/membership"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

// This file has what package consensus needs from a member: the gossip members, connections and bootstrap probes.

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
		ID:          m.NodeID,
		Name:        m.Name,
		Raft:        m.Raft(),
		HTTP:        m.HTTP(),
		NetworkID:   m.NetworkID,
		Incarnation: m.Incarnation,
		Expect:      m.Expect,
		HasState:    m.HasState,
		Since:       m.Since,
		Level:       m.Level,
		Alive:       m.Reachable() && m.Intent == membership.IntentNone,
		Leaving:     m.Intent == membership.IntentLeave,
	}
}

// raftNetwork restricts raft's connections to members.
type raftNetwork struct {
	machine *dial.Machine
	guard   *keyring.Guard
}

// Listen implements wire.Network.
func (n raftNetwork) Listen(ctx context.Context, address string) (net.Listener, error) {
	ln, err := n.machine.Stack().Listen(ctx, address, dial.DefaultKeepAlive)
	if err != nil {
		return nil, err
	}
	return n.guard.ListenMembers(ln), nil
}

// Dial implements wire.Network. It does not use the stack directly, which would spend raft's short timeout on the
// first address of a name.
func (n raftNetwork) Dial(ctx context.Context, address string) (net.Conn, error) {
	return n.guard.DialMember(ctx, address, func(ctx context.Context) (net.Conn, error) { return n.machine.Plain(ctx, address) })
}

// probeVersion is the version of the bootstrap probe. Nodes reject probes of other versions, so it
// must not change while old and new nodes can bootstrap a network together.
const probeVersion = 1

// queryBootstrap sends a bootstrap probe to the node whose admin API is at http.
func (p *clientPool) queryBootstrap(ctx context.Context, http string, q voters.Query) (voters.Answer, error) {
	c, err := p.get(http)
	if err != nil {
		return voters.Answer{}, err
	}
	a, err := c.Probe(ctx, httpapi.Probe{From: q.From, Name: q.Name, Expect: q.Expect, Members: q.Members, Version: probeVersion})
	return voters.Answer(a), shorten(err)
}
