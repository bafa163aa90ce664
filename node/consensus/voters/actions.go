package voters

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Step is what an Action does.
type Step string

// The steps. The first six change raft's configuration.
const (
	SetAddress  Step = "set address"
	AddNonvoter Step = "add nonvoter"
	Promote     Step = "promote"
	Demote      Step = "demote"
	Remove      Step = "remove"
	Transfer    Step = "transfer leadership"
	NameNetwork Step = "name the network"
	PutNode     Step = "put node"
	DeleteNode  Step = "delete node"
)

// Action is one step that the leader takes.
type Action struct {
	Step   Step
	Server Server   // of a change of the configuration, as it is to be; of a transfer
	Node   fsm.Node // of PutNode; the ID for DeleteNode
	Reason string   // for people
}

// subject is what the action is about.
func (a Action) subject() string { return cmp.Or(a.Node.ID, a.Server.ID) }

// decide lists what the leader should do, the most urgent first. Each action is
// right on its own in this situation, and none is after another: the leader
// takes one, looks again and decides again. With nothing left to do the list is
// empty. It is a pure function; why each rule is as it is stands in DESIGN.md.
func (s *situation) decide() []Action {
	if s.NetworkID == "" {
		return []Action{{Step: NameNetwork, Reason: "the network has no id yet"}}
	}
	rules := []func() []Action{
		s.addresses, // first, since nothing else works with a server that cannot be reached
		s.putNodes,
		s.dropExcess, // before promotions: a swap does not pile voters up
		s.promotions,
		s.handOver,
		s.leaving,
		s.removals,
		s.additions,
		s.deleteNodes,
	}
	var actions []Action
	for _, rule := range rules {
		actions = append(actions, rule()...)
	}
	return actions
}

// addresses gives servers the addresses that gossip knows. Raft allows no two
// servers one address; a server that no longer has the one in its entry makes
// way for the one that does, with an address that nobody can have.
func (s *situation) addresses() []Action {
	var direct, freed []Action
	for _, id := range s.everybody() {
		server, in := s.server[id]
		m := s.member[id]
		if !in || !m.Alive || m.Raft == "" || m.Raft == server.Address || s.foreign(m) != "" {
			continue
		}
		if way := s.makeWay(id, m.Raft); way != nil {
			freed = append(freed, way...)
			continue
		}
		server.Address = m.Raft
		direct = append(direct, Action{Step: SetAddress, Server: server, Reason: "gossip knows it at another address"})
	}
	return append(direct, freed...) // most chains come loose without
}

// makeWay lists what frees an address for a node: nil when it is free, and
// nothing to do when the server that has it is alive and well there.
func (s *situation) makeWay(id, address string) []Action {
	for _, other := range s.Servers {
		if other.ID == id || other.Address != address {
			continue
		}
		if m := s.member[other.ID]; s.alive(other.ID) && (m.Raft == address || m.Raft == "") {
			return []Action{}
		}
		other.Address = nowhere(other.ID)
		return []Action{{Step: SetAddress, Server: other, Reason: "its address has passed to node " + id}}
	}
	return nil
}

// nowhere is an address that resolves to nothing (RFC 2606), one for each server.
func nowhere(id string) string { return id + ".invalid:1" }

// additions brings nodes into the configuration that are to be nonvoters.
func (s *situation) additions() []Action {
	var actions []Action
	for _, id := range s.standbys {
		m := s.member[id]
		if _, in := s.server[id]; in {
			continue
		}
		if way := s.makeWay(id, m.Raft); way != nil {
			actions = append(actions, way...)
			continue
		}
		actions = append(actions, Action{
			Step: AddNonvoter, Server: Server{ID: id, Address: m.Raft},
			Reason: "a node that may become a voter",
		})
	}
	return actions
}

// removals takes out nonvoters that are not needed or gone for good, and voters
// that have been dead for DeadAfter. A nonvoter that is not needed goes only
// while it listens and has the whole log, so that it learns of it: raft does not
// send the entry that removes a server to one that is still catching up, and one
// that was away would stand for election with the configuration it remembers.
func (s *situation) removals() []Action {
	var actions []Action
	remove := func(v Server, why string) {
		actions = append(actions, Action{Step: Remove, Server: v, Reason: why})
	}
	for _, v := range s.Servers {
		dead := s.deadFor(v.ID)
		switch {
		case s.member[v.ID].Leaving: // see leaving
		case v.Voter && dead >= s.policy.DeadAfter && s.safeWithout(v.ID):
			remove(v, fmt.Sprintf("dead for %s", s.policy.DeadAfter))
		case v.Voter:
		case s.replaced(v.ID):
			remove(v, "a new node has its name")
		case dead >= s.policy.DeadAfter:
			remove(v, fmt.Sprintf("dead for %s", s.policy.DeadAfter))
		case !slices.Contains(s.standbys, v.ID) && s.healthy(v.ID) && s.Contacts[v.ID].Lag == 0:
			remove(v, "there are voters and spare voters enough")
		}
	}
	return actions
}

// handOver gives the leadership away when the leader itself leaves: only its
// successor can take it out.
func (s *situation) handOver() []Action {
	if !s.member[s.self].Leaving {
		return nil
	}
	for _, id := range s.live {
		if s.keepsUp(id) {
			return []Action{{Step: Transfer, Server: s.server[id], Reason: "the leader leaves"}}
		}
	}
	return nil
}

// leaving takes out the servers that said that they leave for good.
func (s *situation) leaving() []Action {
	var actions []Action
	for _, v := range s.Servers {
		if v.ID == s.self || !s.member[v.ID].Leaving || v.Voter && !s.safeWithout(v.ID) {
			continue
		}
		actions = append(actions, Action{Step: Remove, Server: v, Reason: "it leaves"})
	}
	return actions
}

// putNodes enters living members in the catalogue, and what changed of them.
func (s *situation) putNodes() []Action {
	var actions []Action
	for _, m := range s.members {
		want := fsm.Node{ID: m.ID, Name: m.Name, HTTP: m.HTTP}
		if !s.alive(m.ID) || m.Leaving || m.HTTP == "" || s.refused[m.ID] != "" || s.node[m.ID] == want {
			continue
		}
		actions = append(actions, Action{Step: PutNode, Node: want, Reason: "a member is new or has changed"})
	}
	return actions
}

// deleteNodes removes nodes from the catalogue that will not come back, with
// their collectors, once raft's configuration is without them.
func (s *situation) deleteNodes() []Action {
	var actions []Action
	for _, n := range s.Nodes {
		if _, in := s.server[n.ID]; in {
			continue
		}
		why := ""
		switch {
		case s.member[n.ID].Leaving:
			why = "it leaves"
		case s.replaced(n.ID) && s.handedOver(n.ID):
			why = "a new node has its name"
		case s.deadFor(n.ID) >= s.policy.DeadAfter:
			why = fmt.Sprintf("dead for %s", s.policy.DeadAfter)
		default:
			continue
		}
		actions = append(actions, Action{Step: DeleteNode, Node: n, Reason: why})
	}
	return actions
}
