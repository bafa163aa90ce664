package voters

import (
	"cmp"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Policy says how many voters there are to be, and for how long.
type Policy struct {
	MaxVoters int           // odd
	DeadAfter time.Duration // a server that is dead for so long is removed
}

const (
	// stableFor is how long a nonvoter must have been alive to become a voter, and
	// its namesake dead to lose its name to it.
	stableFor = 10 * time.Second
	// swapAfter is how long a voter must be dead to be swapped for a standby.
	swapAfter = 30 * time.Second
	// hopelessAfter is how long a nonvoter that never answers keeps another
	// node from being tried in its place.
	hopelessAfter = time.Minute
	// startGrace is how long the collectors of a replaced node wait for a successor that has
	// registered no collector yet. It may still be opening its spools.
	startGrace = 10 * time.Minute
	// claimGrace is how long they wait once the successor has registered a collector. It
	// repeats its other registrations at least every 5 s.
	claimGrace = 15 * time.Second
	// maxLag is how many log entries a server may lack and still keep up, as in
	// Consul's autopilot.
	maxLag = 250
)

// situation is all that the rules look at: what the leader sees at one moment, and
// what follows from it.
type situation struct {
	State
	policy  Policy
	now     time.Time
	self    string // the leader's node id
	members []Member
	memory  memory // what none of the above tells

	member map[string]Member
	server map[string]Server
	node   map[string]fsm.Node // of the catalogue

	holder   map[string]string // name → id of the node that holds it
	refused  map[string]string // id → why it is not let in
	voters   []string          // ids, sorted
	live     []string          // of voters: those that are not to be replaced
	standbys []string          // ids that are to be nonvoters, best first
}

// newSituation is what gossip and raft show. What follows from it is found by judge,
// which needs the memory.
func newSituation(now time.Time, self string, policy Policy, members []Member, state State) *situation {
	s := &situation{
		State: state, policy: policy, now: now, self: self, members: members,
		member: make(map[string]Member), server: make(map[string]Server), node: make(map[string]fsm.Node),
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

// judge finds out who holds which name, who is refused, and who is or may become a voter.
func (s *situation) judge() {
	s.holder, s.refused = make(map[string]string), make(map[string]string)
	s.assignNames()
	for _, m := range s.members {
		if why := s.refusal(m); why != "" {
			s.refused[m.ID] = why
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
	s.trackHandovers()
}

// alive reports what gossip says; the leader itself is alive.
func (s *situation) alive(id string) bool { return id == s.self || s.member[id].Alive }

// deadFor is how long neither gossip nor raft has heard of a server; 0 while
// one of them does.
func (s *situation) deadFor(id string) time.Duration {
	since := s.memory[id].deadSince
	if since.IsZero() || s.alive(id) {
		return 0
	}
	return max(1, s.now.Sub(since))
}

// healthy reports whether a server takes part in a quorum now: gossip sees it
// and it answered raft a moment ago. The leader is.
func (s *situation) healthy(id string) bool {
	return id == s.self || s.alive(id) && s.Contacts[id].Recent
}

// keepsUp reports whether a server is healthy and has nearly the whole log.
func (s *situation) keepsUp(id string) bool { return s.healthy(id) && s.Contacts[id].Lag <= maxLag }

// ready reports whether a nonvoter that is wanted may become a voter.
func (s *situation) ready(id string) bool { return s.keepsUp(id) && s.stable(s.member[id]) }

// stable reports whether a member has been alive for long enough to be trusted.
func (s *situation) stable(m Member) bool { return m.Alive && s.now.Sub(m.Since) >= stableFor }

// hopeless reports whether a nonvoter has not answered for so long that another
// node should have its place.
func (s *situation) hopeless(id string) bool {
	since := s.memory[id].silentSince
	return !since.IsZero() && s.now.Sub(since) >= hopelessAfter
}

// replaceable reports whether a voter is to be replaced: it leaves, it has been dead
// for long enough, or a new node has its name.
func (s *situation) replaceable(id string) bool {
	return s.member[id].Leaving || s.deadFor(id) >= swapAfter || s.replaced(id)
}

// safe reports whether a majority of the voters is healthy after a change that
// leaves the given ones.
func (s *situation) safe(voters []string) bool {
	healthy := 0
	for _, id := range voters {
		if s.healthy(id) {
			healthy++
		}
	}
	return healthy >= len(voters)/2+1
}

func (s *situation) safeWithout(id string) bool { return s.safe(without(s.voters, id)) }

func without(ids []string, id string) []string {
	return slices.DeleteFunc(slices.Clone(ids), func(other string) bool { return other == id })
}

// everybody is the ids of all that gossip, raft or the catalogue knows, sorted.
func (s *situation) everybody() []string {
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

// chooseStandbys are the nodes that are to be nonvoters: as many as voters are
// wanting. Those that are so already stay, unless they never answer.
func (s *situation) chooseStandbys() []string {
	var ids []string
	for id, m := range s.member {
		server, in := s.server[id]
		brief := in && !m.Alive && s.deadFor(id) < swapAfter
		if id != s.self && !server.Voter && (m.Alive || brief) && !m.Leaving && m.Raft != "" && m.Level >= s.Level && s.refused[id] == "" {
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
	case in && s.hopeless(id):
		return 2
	case in:
		return 0
	default:
		return 1
	}
}

// memory is what a leader remembers from one look to the next, by node id: since when
// it has missed something. It begins empty with every leadership, so that a new
// leader gives everybody the full time, and goes by this node's monotonic clock
// alone, so that no step of a clock removes anything.
type memory map[string]absence

// absence is since when a node is missed. A time that does not apply is zero.
type absence struct {
	seen        time.Time // last time that gossip or raft heard of it
	deadSince   time.Time // neither does
	heard       time.Time // last time that it was no living nonvoter without an answer
	silentSince time.Time // it is one
	handover    handover
}

// remember takes in what the leader sees now, and completes s with what it has missed
// for how long. What is known nowhere any more is forgotten.
func (m *memory) remember(s *situation) {
	now := make(memory)
	for _, id := range s.everybody() {
		a := (*m)[id]
		a.lookForLife(s, id)
		a.lookForAnswers(s, id)
		now[id] = a
	}
	*m, s.memory = now, now
}

// lookForLife notes since when a node is dead: neither gossip sees it nor raft
// has heard of it. When gossip has seen it die, the time is gossip's.
func (a *absence) lookForLife(s *situation, id string) {
	if s.alive(id) || s.Contacts[id].Recent {
		a.seen, a.deadSince = s.now, time.Time{}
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

// lookForAnswers notes since when a nonvoter that gossip sees gives raft no answer.
func (a *absence) lookForAnswers(s *situation, id string) {
	server, in := s.server[id]
	if !in || server.Voter || s.Contacts[id].Recent || !s.alive(id) {
		a.heard, a.silentSince = s.now, time.Time{}
		return
	}
	if a.silentSince.IsZero() {
		a.silentSince = s.now
		if !a.heard.IsZero() {
			a.silentSince = a.heard
		}
	}
}
