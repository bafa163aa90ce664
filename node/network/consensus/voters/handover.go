package voters

// successors maps the id of each replaced node that is no longer a raft server to the id of its living successor. The
// replaced node stays in the catalogue for as long as it has collectors, so that the successor can take them over.
func (s *situation) successors() map[string]string {
	out := make(map[string]string)
	for _, n := range s.Nodes {
		_, isServer := s.server[n.ID]
		if holder := s.holder[s.name(n.ID)]; !isServer && s.replaced(n.ID) && s.alive(holder) {
			out[n.ID] = holder
		}
	}
	return out
}

// Successor returns the id of the member that may take over the collectors of a node, or "".
// Safe for concurrent use.
func (l *Loop) Successor(id string) string {
	if successors := l.successors.Load(); successors != nil {
		return (*successors)[id]
	}
	return ""
}
