package voters

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Policy limits the number of voters and the time for which dead servers are kept.
type Policy struct {
	MaxVoters int           // odd
	DeadAfter time.Duration // how long a server must be dead before it is removed; see KeepReason
}

const (
	// stableFor is how long a nonvoter must be alive before it is promoted. It is also how long a
	// node must be dead before a new node can take its name.
	stableFor = 10 * time.Second
	// swapAfter is how long a voter must be dead before a standby voter replaces it.
	swapAfter = 30 * time.Second
	// silentAfter is how long a nonvoter may be unresponsive before another node is tried in its
	// place.
	silentAfter = time.Minute
	// maxLag is how many log entries a server may lag by and still count as caught up, as in
	// Consul's autopilot.
	maxLag = 250
)

// situation is the input of the rules: the leader's view at one moment, and values derived from it.
type situation struct {
	State
	policy  Policy
	now     time.Time
	self    string // the leader's node id
	members []Member
	memory  memory // history from earlier evaluations

	member map[string]Member
	server map[string]Server
	node   map[string]fsm.Node // catalogue entries

	holder   map[string]string // name → id of the node that holds it
	rejected map[string]string // id → reason for rejection
	voters   []string          // ids, sorted
	live     []string          // ids of the voters that are not to be replaced
	standbys []string          // ids of the nodes chosen as standby voters, best first
}

// newSituation indexes the state of gossip and raft. Call memory.remember and then classify to fill in
// the derived fields.
func newSituation(now time.Time, self string, policy Policy, members []Member, state State) *situation {
	s := &situation{
		State:   state,
		policy:  policy,
		now:     now,
		self:    self,
		members: members,
		member:  make(map[string]Member),
		server:  make(map[string]Server),
		node:    make(map[string]fsm.Node),
	}
	for _, m := range members {
		s.member[m.ID] = m
	}
	for _, v := range state.Servers {
		s.server[v.ID] = v
	}
	for _, n := range state.Nodes {
		s.node[n.ID] = n
	}
	return s
}

// classify determines the name holders, the rejected members, the voters and the standby voters.
func (s *situation) classify() {
	s.holder = make(map[string]string)
	s.rejected = make(map[string]string)
	s.assignNames()
	for _, m := range s.members {
		if reason := s.rejectionReason(m); reason != "" {
			s.rejected[m.ID] = reason
		}
	}
	for _, v := range s.Servers {
		if v.Voter {
			s.voters = append(s.voters, v.ID)
		}
	}
	slices.Sort(s.voters)
	for _, id := range s.voters {
		if !s.replaceable(id) {
			s.live = append(s.live, id)
		}
	}
	s.standbys = s.chooseStandbys()
}

// alive reports whether gossip sees a node. The leader is always alive.
func (s *situation) alive(id string) bool { return id == s.self || s.member[id].Alive }

// deadFor returns how long a node has been absent from both gossip and raft, or 0 if it is not.
func (s *situation) deadFor(id string) time.Duration {
	since := s.memory[id].deadSince
	if since.IsZero() || s.alive(id) {
		return 0
	}
	return max(1, s.now.Sub(since))
}

// healthy reports whether a server can currently contribute to a quorum: gossip sees it and it has
// recently responded to raft. The leader is always healthy.
func (s *situation) healthy(id string) bool {
	if id == s.self {
		return true
	}
	return s.alive(id) && s.Contacts[id].Recent
}

// isCaughtUp reports whether a server is healthy and has nearly the whole log.
func (s *situation) isCaughtUp(id string) bool { return s.healthy(id) && s.Contacts[id].Lag <= maxLag }

// ready reports whether a standby voter may be promoted.
func (s *situation) ready(id string) bool { return s.isCaughtUp(id) && s.stable(s.member[id]) }

// stable reports whether a member has been alive for stableFor.
func (s *situation) stable(m Member) bool { return m.Alive && s.now.Sub(m.Since) >= stableFor }

// isLongSilent reports whether a nonvoter has been unresponsive for so long that another node should
// take its place.
func (s *situation) isLongSilent(id string) bool {
	since := s.memory[id].silentSince
	return !since.IsZero() && s.now.Sub(since) >= silentAfter
}

// replaceable reports whether a voter should be replaced: it is leaving, it has been dead for
// swapAfter, or a new node has its name.
func (s *situation) replaceable(id string) bool {
	return s.member[id].Leaving || s.deadFor(id) >= swapAfter || s.replaced(id)
}

// Quorum returns the size of a majority of voters.
func Quorum(voters int) int { return voters/2 + 1 }

// safe reports whether a majority of the given voters is healthy.
func (s *situation) safe(voters []string) bool {
	healthy := 0
	for _, id := range voters {
		if s.healthy(id) {
			healthy++
		}
	}
	return healthy >= Quorum(len(voters))
}

func (s *situation) safeWithout(id string) bool { return s.safe(without(s.voters, id)) }

func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}

// allIDs returns the sorted ids of all nodes in gossip, raft or the catalogue.
func (s *situation) allIDs() []string {
	var ids []string
	for id := range s.member {
		ids = append(ids, id)
	}
	for id := range s.server {
		ids = append(ids, id)
	}
	for id := range s.node {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// chooseStandbys returns the nodes that should be standby voters (nonvoters), up to MaxVoters minus
// the number of live voters. Current nonvoters are preferred unless they are unresponsive.
func (s *situation) chooseStandbys() []string {
	var ids []string
	for id, m := range s.member {
		server, in := s.server[id]
		brief := in && !m.Alive && s.deadFor(id) < swapAfter
		isPresent := (m.Alive || brief) && !m.Leaving
		canJoinRaft := m.Raft != "" && m.Level >= s.Level && s.rejected[id] == ""
		if id != s.self && !server.Voter && isPresent && canJoinRaft {
			ids = append(ids, id)
		}
	}
	slices.SortFunc(ids, func(a, b string) int {
		return cmp.Or(cmp.Compare(s.standbyRank(a), s.standbyRank(b)),
			s.member[a].Since.Compare(s.member[b].Since), cmp.Compare(a, b))
	})
	return ids[:min(len(ids), max(0, s.policy.MaxVoters-len(s.live)))]
}

func (s *situation) standbyRank(id string) int {
	_, in := s.server[id]
	switch {
	case in && s.isLongSilent(id):
		return 2
	case in:
		return 0
	default:
		return 1
	}
}

// memory records, by node id, how long nodes have been absent. It starts empty with each
// leadership, so all timers restart under a new leader. It uses only this node's monotonic clock,
// so a clock step cannot cause a removal.
type memory map[string]absence

// absence records since when a node has been dead or unresponsive. Times that do not apply are
// zero.
type absence struct {
	seen        time.Time // last time that gossip or raft had contact
	deadSince   time.Time // since when neither has had contact
	heard       time.Time // last time that the node was not a silent nonvoter
	silentSince time.Time // since when the node has been a nonvoter that is alive but unresponsive
}

// remember updates the memory from s and attaches it to s. It drops nodes that are no longer in
// gossip, raft or the catalogue.
func (m *memory) remember(s *situation) {
	now := make(memory)
	for _, id := range s.allIDs() {
		a := (*m)[id]
		a.trackLiveness(s, id)
		a.trackResponses(s, id)
		now[id] = a
	}
	*m = now
	s.memory = now
}

// trackLiveness records since when neither gossip nor raft has had contact with a node. That is the
// time at which gossip saw the node fail or, if it is later, the time of raft's last contact.
func (a *absence) trackLiveness(s *situation, id string) {
	if s.alive(id) || s.Contacts[id].Recent {
		a.seen = s.now
		a.deadSince = time.Time{}
		return
	}
	if !a.deadSince.IsZero() {
		return
	}
	a.deadSince = s.now
	if m, known := s.member[id]; known && m.Since.Before(s.now) {
		a.deadSince = m.Since
	}
	if a.deadSince.Before(a.seen) {
		a.deadSince = a.seen
	}
}

// trackResponses records since when a nonvoter that gossip sees has not responded to raft.
func (a *absence) trackResponses(s *situation, id string) {
	server, in := s.server[id]
	if !in || server.Voter || s.Contacts[id].Recent || !s.alive(id) {
		a.heard = s.now
		a.silentSince = time.Time{}
		return
	}
	if a.silentSince.IsZero() {
		a.silentSince = s.now
		if !a.heard.IsZero() {
			a.silentSince = a.heard
		}
	}
}

// KeepReason returns why the network keeps a dead member after DeadAfter, or "" if removing the member costs nothing.
// It reads only Servers, Nodes and Collecting, so every raft server can explain the leader's decision.
func (p Policy) KeepReason(id string, s State) string {
	isVoter := slices.ContainsFunc(s.Servers, func(v Server) bool { return v.ID == id && v.Voter })
	all := countNames(s, "")
	others := countNames(s, id)
	switch {
	case s.Collecting[id]:
		return "its inboxes would miss files"
	case isVoter, p.possibleVoters(others) < p.possibleVoters(all):
		return "the network would tolerate fewer failures"
	case others == 1 && all > 1:
		return "only one member would have the table"
	}
	return ""
}

// possibleVoters returns the largest odd number of voters that a number of members allows.
func (p Policy) possibleVoters(members int) int {
	n := min(p.MaxVoters, members)
	if n%2 == 0 {
		n--
	}
	return max(1, n)
}

// countNames counts the members in the catalogue, except the one with the id without. A replaced node and its successor
// count once.
func countNames(s State, without string) int {
	names := make(map[string]bool, len(s.Nodes))
	for _, n := range s.Nodes {
		if n.ID != without {
			names[normalizeName(n.Name)] = true
		}
	}
	return len(names)
}

// isExpendable reports whether a node has been dead for DeadAfter, and nothing speaks for keeping it.
func (s *situation) isExpendable(id string) bool {
	return s.deadFor(id) >= s.policy.DeadAfter && s.policy.KeepReason(id, s.State) == ""
}
