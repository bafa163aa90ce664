package consensus

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// Role is a node's role in raft.
type Role string

// The roles.
const (
	RoleLeader   Role = "leader"
	RoleVoter    Role = "voter"
	RoleNonvoter Role = "nonvoter"
	// RoleFollower is a node outside the raft configuration, not a follower in raft's sense. It
	// fetches the table from other members over HTTP, or waits to be added.
	RoleFollower Role = "follower"
)

// InRaft reports whether a node of this role replicates raft's log.
func (r Role) InRaft() bool { return r == RoleLeader || r == RoleVoter || r == RoleNonvoter }

// Status describes the current state of a Peer.
type Status struct {
	Role      Role
	LeaderID  string // node id; empty if no leader is known
	Term      uint64
	Commit    uint64 // highest index known to be committed
	HasState  bool   // the node has raft state, so it is part of a network
	NetworkID string // empty until the network has one
	Reason    string // why there is no network or no leader; empty otherwise
	NoDisk    bool   // Reason describes a problem with this node's disk
	// SlowSync is the approximate duration of the recent syncs if the disk is slow, and otherwise 0.
	SlowSync time.Duration
	// NoContact is set on a raft server that has had no contact with a leader for contactTimeout.
	NoContact bool
}

// Status returns the current status. It does not block.
func (p *Peer) Status() Status {
	return p.status.update(p.currentStatus(), p.engine.raft.LastContact())
}

// Changed returns a channel that is closed when a field of Status other than Term or Commit
// changes.
func (p *Peer) Changed() <-chan struct{} { return p.status.changes() }

// statusTracker stores the last Status and notifies waiters of changes. It is safe for concurrent use.
type statusTracker struct {
	refresh chan struct{} // capacity 1; wakes watchLoop

	mu              sync.Mutex
	last            Status
	bootstrapReason string // why there is no raft state yet
	changed         chan struct{}
	led             time.Time // when this node started, or was last seen to lead
}

// watchInterval is how often the status is refreshed when there are no events.
const watchInterval = time.Second

// watchLoop refreshes the status on raft observations and FSM changes. The periodic refresh makes
// up for dropped observations.
func (p *Peer) watchLoop() {
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch o.Data.(type) {
		case raft.RaftState, raft.LeaderObservation, raft.PeerObservation:
			p.status.requestRefresh()
		}
		return false
	})
	p.engine.raft.RegisterObserver(observer)
	defer p.engine.raft.DeregisterObserver(observer)
	ticker := time.NewTicker(watchInterval)
	defer ticker.Stop()
	for {
		table := p.machine.Changed()
		p.Status()
		select {
		case <-p.status.refresh:
		case <-table:
		case <-ticker.C:
			alive := p.alive()
			p.engine.trans.WarnUnresponsive(func(id string) bool { return alive[id] })
			if err := p.watchdog.check(p.ctx); err != nil {
				p.fail(err)
			}
		case <-p.ctx.Done():
			return
		}
	}
}

// currentStatus builds a Status from raft's current state.
func (p *Peer) currentStatus() Status {
	r := p.engine.raft
	s := Status{Term: r.CurrentTerm(), Commit: r.CommitIndex(), HasState: p.hasState(), NetworkID: p.networkID()}
	servers, _ := p.configuration()
	s.Role = roleOf(servers, p.cfg.NodeID)
	s.SlowSync = p.engine.store.SlowSync()
	s.Reason = p.engine.store.Problem()
	if s.Reason != "" {
		s.NoDisk = true
		return s // the leader cannot be known reliably
	}
	_, leader := r.LeaderWithID()
	s.LeaderID = string(leader)
	if r.State() == raft.Leader {
		s.Role = RoleLeader
	}
	if s.LeaderID == "" && s.HasState {
		s.Reason = p.noLeaderReason(s.Role, servers)
	}
	return s
}

func roleOf(servers []voters.Server, id string) Role {
	i := slices.IndexFunc(servers, func(s voters.Server) bool { return s.ID == id })
	switch {
	case i < 0:
		return RoleFollower
	case servers[i].Voter:
		return RoleVoter
	}
	return RoleNonvoter
}

// noLeaderReason explains why no leader is known.
func (p *Peer) noLeaderReason(role Role, servers []voters.Server) string {
	if role == RoleFollower {
		return "this node is not a raft server yet; waiting for the leader to add it"
	}
	alive := p.alive()
	all, living := 0, 0
	for _, s := range servers {
		if s.Voter {
			all++
			if alive[s.ID] {
				living++
			}
		}
	}
	if living < voters.Quorum(all) {
		return fmt.Sprintf("no leader: only %d of %d voters are reachable", living, all)
	}
	return "no leader: an election is in progress"
}

// alive returns the ids of the nodes that gossip reports alive. It always includes this node.
func (p *Peer) alive() map[string]bool {
	alive := map[string]bool{p.cfg.NodeID: true}
	for _, m := range p.cfg.Members.Members() {
		if m.Alive {
			alive[m.ID] = true
		}
	}
	return alive
}

// hasState reports whether there is raft state.
func (p *Peer) hasState() bool { return p.engine.raft.LastIndex() > 0 }

// networkID returns the configured network id, or else the id in the replicated state.
func (p *Peer) networkID() string { return cmp.Or(p.machine.NetworkID(), p.cfg.NetworkID) }

// leadsIn reports whether this node is the leader in the given term.
func (p *Peer) leadsIn(term uint64) bool {
	return p.engine.raft.State() == raft.Leader && p.engine.raft.CurrentTerm() == term
}

// leadsFor reports whether this node is the leader in the given term, and the server with the given
// id is in its configuration. The channel is closed when leadership may have changed.
func (p *Peer) leadsFor(term uint64, id string) (leads bool, changed <-chan struct{}) {
	_, changed = p.lead.state() // get the channel first, so that no later change is missed
	if !p.leadsIn(term) {
		return false, changed
	}
	return roleOf(p.Servers(), id) != RoleFollower, changed
}

func newTracker() *statusTracker {
	return &statusTracker{refresh: make(chan struct{}, 1), changed: make(chan struct{}), led: time.Now()}
}

// contactTimeout is how long a raft server may be without a leader's requests before its status says so. Most
// elections take less time.
const contactTimeout = 5 * time.Second

// update completes and records s, and wakes the waiters if a field other than Term or Commit has changed. contact is
// raft's last contact with a leader.
func (t *statusTracker) update(s Status, contact time.Time) Status {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !s.HasState {
		s.Reason = t.bootstrapReason
	}
	if s.Role == RoleLeader {
		t.led = time.Now()
	}
	s.NoContact = s.Role.InRaft() && min(time.Since(contact), time.Since(t.led)) >= contactTimeout
	was := t.last
	was.Term = s.Term
	was.Commit = s.Commit
	if was != s {
		close(t.changed)
		t.changed = make(chan struct{})
	}
	t.last = s
	return s
}

func (t *statusTracker) changes() <-chan struct{} {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.changed
}

// setBootstrapReason records why there is no raft state yet.
func (t *statusTracker) setBootstrapReason(reason string) {
	t.mu.Lock()
	t.bootstrapReason = reason
	t.mu.Unlock()
	t.requestRefresh()
}

// requestRefresh asks watchLoop to refresh the status.
func (t *statusTracker) requestRefresh() {
	await.Signal(t.refresh)
}

// Health is the leader's view of the servers in the configuration.
type Health struct {
	Servers []ServerHealth // sorted by id
	// FailureTolerance is how many healthy voters may fail before the quorum is lost.
	FailureTolerance int
}

// ServerHealth describes the health of one server.
type ServerHealth struct {
	voters.Server
	Alive bool // according to gossip
	// LastContact is the time since the server last responded to the leader. It is negative if the
	// server has never responded to this process, and zero for the leader itself.
	LastContact time.Duration
	// Lag is the number of log entries that the server has not acknowledged.
	Lag uint64
}

// Health returns the health of the servers without blocking. It returns *NotLeaderError on any node
// but the leader.
func (p *Peer) Health() (Health, error) {
	if err := p.checkLeader(); err != nil {
		return Health{}, err
	}
	servers := p.serverHealth()
	all, healthy := p.countVoters(servers, "")
	return Health{Servers: servers, FailureTolerance: max(0, healthy-voters.Quorum(all))}, nil
}

// serverHealth returns the health of every server. A server that has never responded lags by the whole
// log.
func (p *Peer) serverHealth() []ServerHealth {
	var all []ServerHealth
	alive := p.alive()
	last := p.engine.raft.LastIndex()
	for _, s := range p.Servers() {
		h := ServerHealth{Server: s, Alive: alive[s.ID]}
		if s.ID != p.cfg.NodeID {
			c := p.engine.trans.Contact(s.ID)
			h.LastContact = -1
			if !c.Last.IsZero() {
				h.LastContact = time.Since(c.Last)
			}
			h.Lag = last - min(last, c.Index)
		}
		all = append(all, h)
	}
	return all
}

// recentContact is how long a response counts as recent, before Config.Multiplier is applied. A leader
// contacts each responsive server many times per election timeout.
const recentContact = 2 * electionTimeout

// respondedRecently reports whether a server responded within recentContact.
func (p *Peer) respondedRecently(s ServerHealth) bool {
	return s.LastContact >= 0 && s.LastContact <= p.cfg.scale(recentContact)
}

// isHealthy reports whether gossip reports a server alive and the server has responded recently.
func (p *Peer) isHealthy(s ServerHealth) bool { return s.Alive && p.respondedRecently(s) }

// countVoters counts the voters, and the healthy voters among them. It skips the voter whose id is
// the argument without, which may be empty.
func (p *Peer) countVoters(servers []ServerHealth, without string) (all, healthy int) {
	for _, s := range servers {
		if s.Voter && s.ID != without {
			all++
			if p.isHealthy(s) {
				healthy++
			}
		}
	}
	return all, healthy
}
