package voters

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// model simulates a network in which actions take effect at once. At random moments, nodes join,
// die, return, leave, stop responding to raft or are wiped.
type model struct {
	now     time.Time
	self    string // the leader
	members []Member
	state   State
	memory  memory
	silent  map[string]bool // alive, but not responding to raft
	count   int
}

func newModel(voters int) *model {
	m := &model{now: time.Unix(1_000_000, 0), state: State{NetworkID: "net", Collecting: make(map[string]bool)}, silent: make(map[string]bool)}
	for range voters {
		id := m.join("")
		i := m.index(id)
		m.members[i].Since = m.now.Add(-time.Hour)
		m.state.Servers = append(m.state.Servers, Server{ID: id, Address: m.members[i].Raft, Voter: true})
	}
	m.self = m.members[0].ID
	return m
}

func (m *model) join(name string) string {
	m.count++
	id := fmt.Sprintf("%03d", m.count)
	if name == "" {
		name = "n" + id
	}
	m.members = append(m.members, Member{
		ID: id, Name: name, Raft: name + ":1", HTTP: name + ":2", Alive: true, Since: m.now,
	})
	return id
}

func (m *model) index(id string) int {
	return slices.IndexFunc(m.members, func(o Member) bool { return o.ID == id })
}

// evaluate returns the current situation.
func (m *model) evaluate() *situation {
	m.state.Contacts = make(map[string]Contact)
	for _, server := range m.state.Servers {
		i := m.index(server.ID)
		m.state.Contacts[server.ID] = Contact{Recent: i >= 0 && m.members[i].Alive && !m.silent[server.ID]}
	}
	s := newSituation(m.now, m.self, testPolicy, m.members, m.state)
	m.memory.remember(s)
	s.classify()
	return s
}

// quorum reports whether the leader can commit anything.
func (m *model) quorum() bool {
	p := m.evaluate()
	return p.safe(p.voters)
}

// do applies an action as raft and the FSM would, and fails the test if they would reject it.
func (m *model) do(t *rapid.T, a Action) {
	at := slices.IndexFunc(m.state.Servers, func(s Server) bool { return s.ID == a.Server.ID })
	switch a.Step {
	case AddNonvoter:
		if at >= 0 {
			t.Fatalf("%v adds an existing server", a)
		}
		m.state.Servers = append(m.state.Servers, a.Server)
	case Promote, Demote, SetAddress:
		m.state.Servers[at] = a.Server
	case Remove:
		m.state.Servers = slices.Delete(m.state.Servers, at, at+1)
	case Transfer:
		m.self = a.Server.ID
		m.memory = nil
	case PutNode:
		m.state.Nodes = slices.DeleteFunc(m.state.Nodes, func(n fsm.Node) bool { return n.ID == a.Node.ID })
		m.state.Nodes = append(m.state.Nodes, a.Node)
	case DeleteNode:
		m.state.Nodes = slices.DeleteFunc(m.state.Nodes, func(n fsm.Node) bool { return n.ID == a.Node.ID })
	default:
		t.Fatalf("unexpected result: %v", a)
	}
	addresses := make(map[string]bool)
	for _, server := range m.state.Servers {
		if addresses[server.Address] || server.Address == "" {
			t.Fatalf("%v leaves two servers at %q", a, server.Address)
		}
		addresses[server.Address] = true
	}
}

// settle executes actions until none is due, and checks each step.
func (m *model) settle(t *rapid.T) {
	for round := 0; ; round++ {
		p := m.evaluate()
		actions := p.decide()
		if len(actions) == 0 {
			return
		}
		if round > 20*len(m.members)+50 {
			t.Fatalf("the actions do not converge: %v", steps(actions))
		}
		a := actions[rapid.IntRange(0, len(actions)-1).Draw(t, "one of the actions")]
		if round > 5*len(m.members) {
			a = actions[0]
		}
		m.do(t, a)
		m.check(t, p, a)
	}
}

// check verifies the invariants after one action.
func (m *model) check(t *rapid.T, before *situation, a Action) {
	after := m.evaluate()
	if before.safe(before.voters) && !after.safe(after.voters) {
		t.Fatalf("%v loses the quorum: %v", a, m.state.Servers)
	}
	if d := len(after.voters) - len(before.voters); d < -1 || d > 1 {
		t.Fatalf("%v changes %d voters at once", a, d)
	}
	if v, in := after.server[after.self]; !in || !v.Voter {
		t.Fatalf("%v demotes the leader", a)
	}
	if n := len(after.staying()); n > testPolicy.MaxVoters+1 && n > len(before.staying()) {
		t.Fatalf("%v results in %d voters that are not leaving", a, n)
	}
	if a.Step == Demote && before.healthy(a.Server.ID) && len(before.voters)%2 == 1 && len(before.voters) <= testPolicy.MaxVoters {
		t.Fatalf("%v demotes a healthy voter out of %d", a, len(before.voters))
	}
	if id := a.subject(); !before.member[id].Leaving {
		if a.Step == DeleteNode && before.Collecting[id] {
			t.Fatalf("%v deletes inboxes", a)
		}
		if tolerates := func(s *situation) int { return (len(s.staying()) - 1) / 2 }; tolerates(after) < tolerates(before) && !before.replaced(id) {
			t.Fatalf("%v leaves %d of %d voters", a, len(after.voters), len(before.voters))
		}
	}
}

// randomEvent advances the clock and applies a random event.
func (m *model) randomEvent(t *rapid.T) {
	m.now = m.now.Add(time.Duration(rapid.SampledFrom([]int{0, 1, 5, 11, 31, 3600, 73 * 3600}).Draw(t, "seconds")) * time.Second)
	i := rapid.IntRange(0, len(m.members)-1).Draw(t, "member")
	member := &m.members[i]
	leader := member.ID == m.self
	switch rapid.SampledFrom([]string{"join", "join", "die", "die", "return", "return", "leave", "silence", "hear", "wipe", "move", "forget", "collect"}).Draw(t, "event") {
	case "join":
		if len(m.members) < 12 {
			m.join("")
		}
	case "die":
		if !leader {
			m.kill(member.ID)
		}
	case "return":
		if !member.Alive && !member.Leaving {
			member.Alive = true
			member.Alive = !m.taken(*member)
			member.Since = m.now
		}
	case "leave":
		member.Leaving = true
	case "silence":
		if !leader {
			m.silent[member.ID] = true
			if !m.quorum() {
				m.silent[member.ID] = false
			}
		}
	case "collect":
		m.state.Collecting[member.ID] = m.state.Collecting[member.ID] || member.Alive
	case "hear":
		m.silent[member.ID] = false
	case "wipe":
		if !leader && member.Alive && !member.Leaving && m.kill(member.ID) {
			name, at := member.Name, member.Raft // copy them before join reallocates the slice
			id := m.join(name)
			m.members[m.index(id)].Raft = at
		}
	case "move":
		other := &m.members[rapid.IntRange(0, len(m.members)-1).Draw(t, "other")]
		member.Raft, other.Raft = other.Raft, member.Raft
		if m.taken(*member) || m.taken(*other) {
			member.Raft, other.Raft = other.Raft, member.Raft
		}
	case "forget":
		if !leader && !member.Alive {
			m.members = slices.Delete(m.members, i, i+1)
		}
	}
}

// kill marks a node as dead unless that would lose the quorum. Without a quorum, there is no leader
// to test.
func (m *model) kill(id string) bool {
	member := &m.members[m.index(id)]
	if !member.Alive {
		return false
	}
	was := member.Since
	member.Alive, member.Since = false, m.now
	if m.quorum() {
		return true
	}
	member.Alive, member.Since = true, was
	m.evaluate()
	return false
}

// taken reports whether another living node has a living member's name or address.
func (m *model) taken(of Member) bool {
	return of.Alive && slices.ContainsFunc(m.members, func(o Member) bool {
		return o.ID != of.ID && o.Alive && (o.Name == of.Name || o.Raft == of.Raft)
	})
}

// TestModel applies random events and checks that every step keeps the quorum. It also checks that
// an undisturbed network converges to the desired configuration.
func TestModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		m := newModel(rapid.SampledFrom([]int{1, 3, 5}).Draw(t, "voters"))
		m.settle(t)
		for range rapid.IntRange(0, 30).Draw(t, "events") {
			m.randomEvent(t)
			m.settle(t)
		}
		m.heal(t)
		m.checkConverged(t)
	})
}

// heal makes all live nodes responsive and lets time pass. Dead nodes stay dead.
func (m *model) heal(t *rapid.T) {
	m.silent = make(map[string]bool)
	for range 12 {
		m.now = m.now.Add(10 * time.Second)
		m.settle(t)
	}
	m.now = m.now.Add(80 * time.Hour)
	for range 12 {
		m.now = m.now.Add(10 * time.Second)
		m.settle(t)
	}
}

// checkConverged checks the configuration and the catalogue of a settled network.
func (m *model) checkConverged(t *rapid.T) {
	p := m.evaluate()
	if p.member[p.self].Leaving {
		return // no node could take over
	}
	eligible, deadVoters, deadServers := 0, 0, 0
	for _, id := range p.allIDs() {
		server, isServer := p.server[id]
		_, isListed := p.node[id]
		switch {
		case p.member[id].Leaving:
		case p.alive(id) && !isListed:
			t.Fatalf("%s is not in the catalogue", id)
		case p.alive(id):
			eligible++
		case (isServer || isListed) && testPolicy.KeepReason(id, p.State) == "", isServer && p.replaced(id):
			t.Fatalf("the dead node %s is left: %v", id, p.Servers)
		case server.Voter:
			deadVoters++
			deadServers++
		case isServer:
			deadServers++
		}
	}
	if want := min(eligible, testPolicy.MaxVoters); len(p.Servers)-deadServers != want {
		t.Fatalf("%d living servers for %d members: %v\n%+v\n%v", len(p.Servers)-deadServers, eligible, p.Servers, m.members, p.reasons())
	}
	if want := testPolicy.possibleVoters(eligible + deadVoters); len(p.voters) != want || deadVoters > 0 && len(p.voters)-deadVoters < eligible {
		t.Fatalf("%d voters, %d of them dead, of %d living members: %v", len(p.voters), deadVoters, eligible, p.Servers)
	}
	for _, server := range p.Servers {
		if p.alive(server.ID) && server.Address != p.member[server.ID].Raft {
			t.Fatalf("%s has the address %s, want %s", server.ID, server.Address, p.member[server.ID].Raft)
		}
	}
}
