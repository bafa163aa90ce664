package assess

import (
	"cmp"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// KeyStatus describes which nodes have which network keys.
type KeyStatus struct {
	Keys    []keyHolders `json:"keys"`            // the newest first
	Plain   []string     `json:"plain,omitempty"` // nodes without a network key
	Settled bool         `json:"settled"`         // all nodes have the same single network key
	Next    string       `json:"next"`            // the operator's next step
	// Unknown lists the members that the queried node has not heard from since its start.
	Unknown []string `json:"unknown,omitempty"`
	httpapi.KeyDependents
}

type keyHolders struct {
	ID      string   `json:"id"`
	Nodes   []string `json:"nodes"`
	Missing []string `json:"missing,omitempty"`
}

// KeyStatusOf compares the network keys of the members, and chooses the next step.
func KeyStatusOf(all httpapi.Members, dependents httpapi.KeyDependents) (s KeyStatus) {
	s.KeyDependents = dependents
	var members []httpapi.Member
	for _, m := range all.Members {
		hasGossiped := m.Address != "" || len(m.Keys) > 0
		switch {
		case !m.NeedsNetworkKey():
		case m.State == "failed" && !hasGossiped:
			s.Unknown = append(s.Unknown, cmp.Or(m.Name, m.NodeID))
		default:
			members = append(members, m)
		}
	}
	for _, m := range members {
		if len(m.Keys) == 0 {
			s.Plain = append(s.Plain, m.Name)
		}
	}
	// Each member lists its newest network key first, so the longest list gives the order.
	for _, m := range slices.SortedStableFunc(slices.Values(members), func(a, b httpapi.Member) int { return len(b.Keys) - len(a.Keys) }) {
		for _, id := range m.Keys {
			if !slices.ContainsFunc(s.Keys, func(k keyHolders) bool { return k.ID == id }) {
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
	s.Settled = len(s.Keys) == 1 && complete == 1 && len(s.Unknown) == 0
	s.Next = s.nextStep(complete)
	return s
}

// nextStep returns the operator's next step. complete counts the network keys that all members have.
func (s KeyStatus) nextStep(complete int) string {
	has := func(states ...string) bool {
		return slices.ContainsFunc(s.Sites, func(d httpapi.DependentSite) bool { return slices.Contains(states, d.State) })
	}
	const keep = "keep the old network key, and "
	switch {
	case len(s.Keys)+len(s.Plain) == 0:
		return "repeat this command when the node has joined its network"
	case len(s.Keys) == 0:
		return "the network has no network key; see 'bucket-relay key --help'"
	case complete == 0:
		return "run 'bucket-relay key add FILE' with the newest network key on the nodes that lack it; a node without a network key needs network.key_file and a restart"
	case len(s.Keys[0].Missing) > 0:
		return "run 'bucket-relay key add FILE' with the network key " + s.Keys[0].ID + " on " + strings.Join(s.Keys[0].Missing, ", ")
	case len(s.Unknown) > 0:
		return "repeat this command when 'bucket-relay members' shows " + strings.Join(s.Unknown, ", ") + " as alive; " +
			"if a running member stays failed, compare 'bucket-relay key status' there"
	case has(httpapi.CarryLockedOut) && complete == 1:
		return "for each site that is locked out, run 'bucket-relay invite SITE --replace', or 'bucket-relay sites rm SITE' if it is retired; " +
			"if the old network key is still secret, you can instead put it back with 'bucket-relay key add FILE' and run 'bucket-relay key carry --before now'"
	case s.Settled:
		return "nothing to do; all nodes have only this network key; if it is new, run 'bucket-relay backup save FILE'"
	case has(httpapi.CarryUnapproved):
		return "run 'bucket-relay key carry --before TIME', with a time at which the old network key was still secret; " +
			"a device that you leave out is locked out when that key is removed"
	case has(httpapi.CarryUnnamed) || len(s.Tokens) > 0:
		return keep + "replace the tokens that 'bucket-relay key status' lists"
	case has(httpapi.CarryApproved, httpapi.CarryUnsaved):
		return keep + "wait until the approved sites have stored their new tokens"
	case s.TokensError != "":
		return keep + "repeat this command when the network has a leader"
	case has(httpapi.CarryUnrecorded):
		return "if the sites without a record are yours, run 'bucket-relay sites adopt'; otherwise run 'bucket-relay key remove --yes' on " + s.holdersOfOldKeys()
	}
	return "run 'bucket-relay key remove' on " + s.holdersOfOldKeys()
}

// holdersOfOldKeys lists the members that have a network key other than the newest.
func (s KeyStatus) holdersOfOldKeys() string {
	var names []string
	for _, k := range s.Keys[1:] {
		names = append(names, k.Nodes...)
	}
	slices.SortFunc(names, httpapi.CompareNames)
	return strings.Join(slices.Compact(names), ", ")
}
