package voters

import "time"

// handover is the leader's record of a replaced node, which is a dead node whose name a new node
// has taken. The leader keeps the replaced node's collectors in the table for a while, so that the
// new node, its successor, can take them over.
type handover struct {
	successor  string    // node id; empty if there is no handover
	collecting bool      // the successor owns a collector
	since      time.Time // when the leader first saw these values
}

// trackHandovers records which nodes of the catalogue have a living successor and are no
// longer raft servers.
func (s *situation) trackHandovers() {
	for _, n := range s.Nodes {
		var next handover
		_, isServer := s.server[n.ID]
		if holder := s.holder[s.name(n.ID)]; !isServer && s.replaced(n.ID) && s.alive(holder) {
			next = handover{holder, s.Collecting[holder], s.now}
		}
		if a := s.memory[n.ID]; a.handover.successor != next.successor || a.handover.collecting != next.collecting {
			a.handover = next
			s.memory[n.ID] = a
		}
	}
}

// handedOver reports whether a replaced node can be deleted: it has no collectors left, or
// its successor had enough time to take them over.
func (s *situation) handedOver(id string) bool {
	h, grace := s.memory[id].handover, startGrace
	if h.collecting {
		grace = successorGrace
	}
	return !s.Collecting[id] || h.successor != "" && s.now.Sub(h.since) >= grace
}

// successors maps the ids of replaced nodes to the ids of their successors.
func (s *situation) successors() map[string]string {
	out := make(map[string]string)
	for id, a := range s.memory {
		if a.handover.successor != "" {
			out[id] = a.handover.successor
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
