package voters

import "slices"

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
