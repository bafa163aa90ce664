package network

import (
	"cmp"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/consensus"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// clashGrace is how long two members may share a name before that is a fault. Gossip
// needs a few seconds to notice that a replaced node is dead.
const clashGrace = 30 * time.Second

// remedyDisk is the remedy for a member whose disk is full or hangs.
const remedyDisk = "check that the disk of data_dir works and has free space; files are still delivered in the meantime"

// Status fills in the network fields of st. If the network keeps the node from being ready, the
// result is waiting, and has a remedy if one is known.
func (n *Network) Status(st *httpapi.Status) spool.Condition {
	var reason string
	var remedy message.Text
	code := spool.CodeNetwork
	st.Index = n.tables.index()
	st.NetworkID = n.ID()
	st.NetworkGeneration = n.id.Get().NetworkGeneration
	if c := n.Outdated(); !c.OK() {
		st.Role = httpapi.RoleFollower
		return c
	}
	n.Collectors.warnOfWorkerModes(st)
	m, c := n.parts()
	switch {
	case m != nil:
		peer := m.peer.Status()
		st.Role = httpapi.Role(peer.Role)
		st.Leader = m.leaderName()
		reason = m.reason(peer)
		if reason == "" && st.NetworkID == "" {
			reason = errNoNetworkID.Error()
		}
		n.Collectors.warnOfDelisted(st)
	case c != nil:
		st.Role = httpapi.RoleClient
		failure := c.follower.failure.get()
		code = cmp.Or(failure.Code, code)
		reason = failure.Reason
		remedy = failure.RemedyText()
	case n.isStatic():
		st.Role = httpapi.RoleStatic
	case n.notOpenReason() != "":
		reason = n.notOpenReason()
		remedy = message.Of(remedyDisk)
	}
	switch {
	case n.Departure.HasLeft():
		reason = "left the network"
	case n.Departure.Leaving():
		reason = "leaving the network"
	case m != nil && reason != "" && m.peer.Status().NoDisk:
		remedy = message.Of(remedyDisk)
	case m != nil && reason != "":
		census := m.absences.census()
		if _, isSilent := census.ownSilence(); isSilent {
			reason = "the leader " + st.Leader + " has no raft contact with this node"
		}
		remedy = message.First(m.keyFault().RemedyText(), m.waitCondition().RemedyText(), census.leaderlessRemedy())
	}
	if reason == "" {
		return spool.Condition{}
	}
	return spool.Waiting(code, reason, remedy)
}

// Fault returns why this node cannot take its place in the network, if an operator must act.
// Otherwise it returns a healthy condition.
func (n *Network) Fault() spool.Condition {
	m, _ := n.parts()
	if c := n.Outdated(); m == nil || !c.OK() {
		return c
	}
	if err := m.peer.DiskErr(); err != nil {
		return spool.Stuck(spool.CodeDisk, err.Error(), "repair the disk of data_dir, then restart this node; files are still delivered in the meantime")
	}
	for _, r := range m.pool.Refusals() {
		switch {
		case r.Fatal && !r.Clash:
			return spool.Stuck(spool.CodeNetwork, r.Reason, "stop one of the two nodes; to run both, give one an empty data_dir and another name")
		case r.Fatal && time.Since(r.At) >= clashGrace:
			return spool.Stuck(spool.CodeNetwork, r.Reason, "set another `name` on this node and restart it, or stop the other node if this one replaces it")
		}
	}
	return spool.Worst(m.waitFault(), m.splitFault(), m.keyFault(), m.advertise.fault(),
		m.tablelessFault(), n.claimFault(m), m.orphans.Fault(), m.absences.census().recoveryFault())
}

// claimFault reports that sites have a newer table than the leader.
func (n *Network) claimFault(m *Member) spool.Condition {
	if m.leaderName() == "" {
		return spool.Condition{}
	}
	return n.claims.Condition(n.tables.current(), n.cfg.DataDir)
}

// CutOff returns a stuck condition if this node is a member, and many sites are silent for a cause at the centre.
func (n *Network) CutOff() spool.Condition {
	if m, _ := n.parts(); m != nil {
		return m.sites.CutOff()
	}
	return spool.Condition{}
}

// MemberProblems returns a problem for each member that is too old, or has been absent or silent for 45 s, and then one
// if the network can lose no more voters. It needs no leader and does not block. It returns nil unless the node is a member.
func (n *Network) MemberProblems() []MemberProblem {
	if m, _ := n.parts(); m != nil {
		return m.problems()
	}
	return nil
}

// BriefAbsences returns the absent members that [Network.MemberProblems] omits because they may be restarting.
func (n *Network) BriefAbsences() (all []MemberProblem) {
	if m, _ := n.parts(); m != nil && !m.keyFault().OK() {
		return nil
	}
	c := n.census()
	for _, a := range c.absent {
		if !a.hasLasted {
			all = append(all, MemberProblem{a.label(), a.since, c.condition(a)})
		}
	}
	return all
}

// census returns the member's census, or the zero value on other nodes.
func (n *Network) census() census {
	if m, _ := n.parts(); m != nil {
		return m.absences.census()
	}
	return census{}
}

// KeyProblems returns a problem for each running member that has accepted a network key for 10 minutes although another
// member has removed it, sorted by name. The time counts from the first call that finds the difference. It does not
// block, and returns nil unless the node is a member.
func (n *Network) KeyProblems() (all []MemberProblem) {
	m, _ := n.parts()
	if m == nil {
		return nil
	}
	now := time.Now()
	for _, l := range m.leftovers.date(findLeftoverKeys(m.pool.Members()), now) {
		if now.Sub(l.since) >= removalGrace {
			all = append(all, MemberProblem{l.name, l.since, l.condition(m.id.Get().NodeID)})
		}
	}
	return all
}

// AwaitingTable returns why a client node or a waiting member has never received a table, with the remedy for
// its files. Otherwise it returns a healthy condition.
func (n *Network) AwaitingTable() spool.Condition {
	const remedyLink = "the files are sent once a server responds; if this lasts, check the link and network.servers"
	m, c := n.parts()
	switch {
	case m != nil && m.IsWaiting():
		return spool.Waiting(spool.CodeNetwork, "this member waits for its network",
			message.Format("the files are kept; %s shows the next step", message.Run("status")))
	case c == nil || !n.tables.isEmpty() || c.follower.status() == "":
		return spool.Condition{}
	case !c.follower.failure.causedBy(errNoResponseYet).OK():
		return spool.Waiting(spool.CodeNetwork, errNoResponseYet.Error(), remedyLink)
	}
	return spool.Waiting(spool.CodeNetwork, "no server has sent the table yet", remedyLink)
}

// Loopback returns a check against the current table.
func (n *Network) Loopback() LoopbackCheck {
	table, _ := n.tables.get()
	return LoopbackCheck{
		table:    table,
		self:     n.id.Get().NodeID,
		peers:    sync.OnceValue(n.remotePeers),
		tunneled: n.cfg.Network.Tunnel,
		network:  n,
		contacts: sync.OnceValue(n.lastContacts),
		adoption: sync.OnceValue(n.awaitsAdoption),
		census:   sync.OnceValue(n.census),
	}
}

// awaitsAdoption reports whether this member waits for its network, or sites of another network contact it.
func (n *Network) awaitsAdoption() bool {
	m, _ := n.parts()
	return m != nil && (m.IsWaiting() || m.orphans.HasForeign())
}

// NetworkNumbers returns the values of the network metrics. It reports false if there are none.
func (n *Network) NetworkNumbers() (httpapi.NetworkNumbers, bool) {
	m, c := n.parts()
	if c != nil {
		current := c.follower.hasLeader.Load()
		return httpapi.NetworkNumbers{Client: true, HasLeader: current != nil && *current}, current != nil
	}
	if m == nil {
		return httpapi.NetworkNumbers{}, false
	}
	st := m.peer.Status()
	out := httpapi.NetworkNumbers{
		Members:          map[string]int{},
		Sites:            m.sites.List(),
		FailureTolerance: -1,
		Leader:           st.Role == consensus.RoleLeader,
		HasLeader:        m.leaderName() != "",
		TableIndex:       m.tables.index(),
		Raft:             st.Role.InRaft(),
		Applied:          m.peer.FSM().View().Applied,
		Committed:        st.Commit,
	}
	table, _ := m.tables.get()
	out.Invitations = map[string]time.Time{}
	for _, pool := range httpapi.InvitedPools(table) {
		out.Invitations[pool.Name] = pool.Last().Expires
	}
	for _, one := range m.Members().Members {
		out.Members[one.State]++
		if nodeHealth(one).Voter {
			out.Voters++
		}
	}
	if h, err := m.peer.Health(); err == nil {
		out.FailureTolerance = h.FailureTolerance
	}
	return out, true
}
