package voters

import (
	"cmp"
	"slices"
)

// staying returns the voters that are not leaving, whether dead or alive.
func (s *situation) staying() []string {
	return slices.DeleteFunc(slices.Clone(s.voters), func(id string) bool { return s.member[id].Leaving })
}

// readyStandbys returns the nonvoters that can be promoted now, best first.
func (s *situation) readyStandbys() []string {
	var ids []string
	for _, id := range s.standbys {
		if _, in := s.server[id]; in && s.ready(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// target returns the desired number of voters: the largest odd number that the voters and the ready
// nonvoters can reach, up to MaxVoters. It goes from 1 to 3 only when two nonvoters are ready,
// because with two voters the failure of either stops the network.
// A replaced voter and its successor count once, or the replaced voter would never be demoted.
func (s *situation) target() int {
	candidates := append(s.staying(), s.readyStandbys()...)
	seats := 0
	for _, id := range candidates {
		if !s.replaced(id) || !slices.Contains(candidates, s.holder[s.name(id)]) {
			seats++
		}
	}
	return s.policy.possibleVoters(seats)
}

// promotions promotes ready nonvoters while there are fewer live voters than the target. A dead
// voter is therefore replaced by promoting a standby voter first and demoting the dead voter
// afterwards, so that there is briefly one voter too many rather than one too few.
func (s *situation) promotions() []Action {
	if len(s.live) >= s.target() || len(s.staying()) > s.target() {
		return nil // excess voters are demoted first
	}
	var actions []Action
	for _, id := range s.readyStandbys() {
		if !s.safe(append(slices.Clone(s.voters), id)) {
			continue
		}
		server := s.server[id]
		server.Voter = true
		actions = append(actions, Action{Step: Promote, Server: server, Reason: "the node is ready, and another voter is needed"})
	}
	return actions
}

// dropExcess demotes one voter if there are more than the target. This happens in two cases. After
// a standby voter was promoted in place of a dead voter, it demotes the dead voter, which learns of
// this when it returns. After a voter has left permanently, it demotes a live voter, because an
// even number of voters tolerates no more failures than the odd number below it, and has one more
// node that can fail. A live voter is demoted only while s.settled reports true.
func (s *situation) dropExcess() []Action {
	staying := s.staying()
	if len(staying) <= s.target() {
		return nil
	}
	slices.SortFunc(staying, func(a, b string) int {
		return cmp.Or(cmp.Compare(s.demotionRank(a), s.demotionRank(b)), -cmp.Compare(a, b))
	})
	id := staying[0]
	if id == s.self || !s.safeWithout(id) || (!s.replaceable(id) && !s.settled()) {
		return nil
	}
	server := s.server[id]
	server.Voter = false
	reason := "an even number of voters adds no failure tolerance"
	if s.replaceable(id) {
		reason = "the node is dead, and another voter has replaced it"
	}
	return []Action{{Step: Demote, Server: server, Reason: reason}}
}

// demotionRank ranks voters for demotion. The lowest value is demoted first.
func (s *situation) demotionRank(id string) int {
	switch {
	case id == s.self:
		return 9
	case s.replaced(id):
		return 0
	case s.replaceable(id):
		return 1
	default:
		return 2
	}
}

// settled reports whether the target number of voters is stable: every voter is healthy or
// replaceable, none is leaving, and no nonvoter is about to become ready for a free place.
func (s *situation) settled() bool {
	for _, id := range s.voters {
		if s.member[id].Leaving || (!s.replaceable(id) && !s.healthy(id)) {
			return false
		}
	}
	if len(s.staying()) >= s.policy.MaxVoters {
		return true
	}
	for _, id := range s.standbys {
		if !s.ready(id) && !s.isLongSilent(id) {
			return false
		}
	}
	return true
}
