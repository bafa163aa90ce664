package voters

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Step is the kind of an Action.
type Step string

// The steps. The first five change the raft configuration.
const (
	SetAddress   Step = "set address"
	AddNonvoter  Step = "add nonvoter"
	Promote      Step = "promote"
	Demote       Step = "demote"
	Remove       Step = "remove"
	Transfer     Step = "transfer leadership"
	SetNetworkID Step = "set network id"
	PutNode      Step = "put node"
	DeleteNode   Step = "delete node"
)

// Action is one step that the leader takes.
type Action struct {
	Step   Step
	Server Server   // desired entry for a configuration change, or target of a transfer
	Node   fsm.Node // entry for PutNode; DeleteNode uses only the ID
	Reason string   // human-readable explanation
}

// subject returns the id of the node that the action affects.
func (a Action) subject() string { return cmp.Or(a.Node.ID, a.Server.ID) }

// decide lists the actions that the leader should take, most urgent first. Each action is valid on
// its own and depends on no other: the leader executes one and then decides again. The list is
// empty when nothing remains to be done. decide is a pure function. DESIGN.md gives the reason for
// each rule.
func (s *situation) decide() []Action {
	if s.NetworkID == "" {
		return []Action{{Step: SetNetworkID, Reason: "the network has no id yet"}}
	}
	rules := []func() []Action{
		s.addresses, // first, because all other actions need reachable servers
		s.putNodes,
		s.dropExcess, // before promotions, so that one swap of voters ends before the next begins
		s.promotions,
		s.transferLeadership,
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

// addresses updates server addresses from gossip. Raft requires unique addresses, so a server whose
// stale entry holds a needed address first gets an unresolvable placeholder.
func (s *situation) addresses() []Action {
	var direct, freed []Action
	for _, id := range s.allIDs() {
		server, in := s.server[id]
		m := s.member[id]
		hasMoved := m.Raft != "" && m.Raft != server.Address
		if !in || !m.Alive || !hasMoved || s.foreignReason(m) != "" {
			continue
		}
		if freeing := s.freeAddress(id, m.Raft); freeing != nil {
			freed = append(freed, freeing...)
			continue
		}
		server.Address = m.Raft
		direct = append(direct, Action{Step: SetAddress, Server: server, Reason: "gossip reports a new address"})
	}
	return append(direct, freed...) // direct updates resolve most conflicts without placeholders
}

// freeAddress returns the actions that free an address for node id. It returns nil if the address
// is free. It returns an empty, non-nil slice if a server that is alive still uses the address, so
// that it cannot be freed and the caller has to wait.
func (s *situation) freeAddress(id, address string) []Action {
	for _, other := range s.Servers {
		if other.ID == id || other.Address != address {
			continue
		}
		if m := s.member[other.ID]; s.alive(other.ID) && (m.Raft == address || m.Raft == "") {
			return []Action{}
		}
		other.Address = placeholderAddress(other.ID)
		return []Action{{Step: SetAddress, Server: other, Reason: "its address now belongs to node " + s.displayName(id)}}
	}
	return nil
}

// placeholderAddress returns an unresolvable address (RFC 2606) that is unique to the server.
func placeholderAddress(id string) string { return id + ".invalid:1" }

// additions adds the nodes that were chosen as standby voters to the configuration, as nonvoters.
func (s *situation) additions() []Action {
	var actions []Action
	for _, id := range s.standbys {
		m := s.member[id]
		if _, in := s.server[id]; in {
			continue
		}
		if freeing := s.freeAddress(id, m.Raft); freeing != nil {
			actions = append(actions, freeing...)
			continue
		}
		actions = append(actions, Action{
			Step:   AddNonvoter,
			Server: Server{ID: id, Address: m.Raft},
			Reason: "the node is a candidate for voter",
		})
	}
	return actions
}

// removals removes nonvoters that are unneeded, replaced or expendable. A dead voter stays until a
// standby voter has taken its vote.
//
// An unneeded nonvoter is removed only while it responds and has the whole log, so that it learns
// of its removal. Raft does not send the removal entry to a server that is still catching up, and a
// server that was offline would start elections with its stale configuration.
func (s *situation) removals() []Action {
	var actions []Action
	remove := func(v Server, reason string) {
		actions = append(actions, Action{Step: Remove, Server: v, Reason: reason})
	}
	for _, v := range s.Servers {
		switch {
		case s.member[v.ID].Leaving: // handled by leaving
		case v.Voter:
		case s.replaced(v.ID):
			remove(v, "replaced by a new node with the same name")
		case s.isExpendable(v.ID):
			remove(v, fmt.Sprintf("dead for %s", s.policy.DeadAfter))
		case !slices.Contains(s.standbys, v.ID) && s.healthy(v.ID) && s.Contacts[v.ID].Lag == 0:
			remove(v, "there are enough voters and standby voters")
		}
	}
	return actions
}

// transferLeadership chooses another leader if the leader is leaving, because only the next leader can remove it.
func (s *situation) transferLeadership() []Action {
	if !s.member[s.self].Leaving {
		return nil
	}
	for _, id := range s.live {
		if s.isCaughtUp(id) {
			return []Action{{Step: Transfer, Server: s.server[id], Reason: "the leader is leaving the network"}}
		}
	}
	return nil
}

// leaving removes the servers that have announced that they are leaving permanently.
func (s *situation) leaving() []Action {
	var actions []Action
	for _, v := range s.Servers {
		if v.ID == s.self || !s.member[v.ID].Leaving {
			continue
		}
		if v.Voter && !s.safeWithout(v.ID) {
			continue
		}
		actions = append(actions, Action{Step: Remove, Server: v, Reason: "the node is leaving the network"})
	}
	return actions
}

// putNodes adds or updates the catalogue entries of members that are alive.
func (s *situation) putNodes() []Action {
	var actions []Action
	for _, m := range s.members {
		want := fsm.Node{ID: m.ID, Name: m.Name, HTTP: m.HTTP}
		belongs := s.alive(m.ID) && !m.Leaving && s.rejected[m.ID] == ""
		if !belongs || m.HTTP == "" || s.node[m.ID] == want {
			continue
		}
		actions = append(actions, Action{Step: PutNode, Node: want, Reason: "the member is new or has changed"})
	}
	return actions
}

// deleteNodes deletes permanently gone nodes from the catalogue, once they are no longer in the raft
// configuration. Only a node that is leaving takes collectors with it.
func (s *situation) deleteNodes() []Action {
	var actions []Action
	for _, n := range s.Nodes {
		if _, in := s.server[n.ID]; in {
			continue
		}
		reason := ""
		switch {
		case s.member[n.ID].Leaving:
			reason = "the node is leaving the network"
		case s.replaced(n.ID) && !s.Collecting[n.ID]:
			reason = "replaced by a new node with the same name"
		case s.isExpendable(n.ID):
			reason = fmt.Sprintf("dead for %s", s.policy.DeadAfter)
		default:
			continue
		}
		actions = append(actions, Action{Step: DeleteNode, Node: n, Reason: reason})
	}
	return actions
}
