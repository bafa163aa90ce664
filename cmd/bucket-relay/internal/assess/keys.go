package assess

import (
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// KeyStatus describes which nodes have which network keys.
type KeyStatus struct {
	Keys    []keyHolders `json:"keys"`            // the newest first
	Plain   []string     `json:"plain,omitempty"` // nodes without a network key
	Settled bool         `json:"settled"`         // all nodes have the same single network key
	Next    string       `json:"next"`            // the operator's next step
}

type keyHolders struct {
	ID      string   `json:"id"`
	Nodes   []string `json:"nodes"`
	Missing []string `json:"missing,omitempty"`
}

// KeyStatusOf compares the network keys of the members, and chooses the next step.
func KeyStatusOf(all httpapi.Members) (s KeyStatus) {
	var members []httpapi.Member
	for _, m := range all.Members {
		// A voter or nonvoter in the state "left" is only stopped. It will return and then needs a
		// network key that the others accept, so it still counts.
		if m.State != "left" || m.Role == httpapi.RoleVoter || m.Role == httpapi.RoleNonvoter {
			members = append(members, m)
		}
	}
	at := map[string]int{}
	for _, m := range members {
		if len(m.Keys) == 0 {
			s.Plain = append(s.Plain, m.Name)
		}
		for _, id := range m.Keys {
			if _, known := at[id]; !known {
				at[id] = len(s.Keys)
				s.Keys = append(s.Keys, keyHolders{ID: id})
			}
		}
	}
	complete := 0
	for i := range s.Keys {
		k := &s.Keys[i]
		for _, m := range members {
			if slices.Contains(m.Keys, k.ID) {
				k.Nodes = append(k.Nodes, m.Name)
			} else {
				k.Missing = append(k.Missing, m.Name)
			}
		}
		if len(k.Missing) == 0 {
			complete++
		}
	}
	s.Settled = len(s.Keys) == 1 && complete == 1
	switch {
	case len(s.Keys) == 0:
		s.Next = "the network has no network key; see 'bucket-relay key --help'"
	case s.Settled:
		s.Next = "nothing to do; all nodes have only this network key"
	case complete == 0:
		s.Next = "copy the network key to the nodes that lack it, and reload or restart them"
	case complete == len(s.Keys):
		s.Next = "remove the old line from each key file, and reload"
	default:
		s.Next = "add the new key to the nodes that lack it, or remove the old key from the nodes that still have it, and reload"
	}
	return s
}
