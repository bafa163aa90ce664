package rotation

import (
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli"
	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/assess"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Plan is a checked change of the network keys.
type Plan struct {
	// Added and Removed have the ids of the network keys that change in the key file or in the running node.
	Added, Removed []string
	// Lockout has the members, sites and tokens that lose their access, or is nil.
	Lockout *httpapi.KeyDependents

	file        keyring.File
	changesFile bool
	request     httpapi.ReloadRequest
}

// IsEmpty reports whether the key file and the node already are as planned.
func (p Plan) IsEmpty() bool { return len(p.Added)+len(p.Removed) == 0 }

// PlanAdd plans to add network keys. Unless force is set, it rejects a network key that is probably the wrong one.
func (s State) PlanAdd(keys []keyring.Key, force bool) (Plan, error) {
	p := Plan{file: s.File}
	for _, k := range keys {
		id := k.ID().String()
		isInFile := s.File.Ring().Has(id)
		needsReload := s.Running != nil && !slices.Contains(s.Running, id)
		if !isInFile || needsReload {
			p.Added = append(p.Added, id)
		}
		if isInFile {
			continue
		}
		isUsed, isOld := s.usageOf(id)
		if !isUsed && !force {
			if err := s.checkUnused(k); err != nil {
				return Plan{}, fmt.Errorf("%w; nothing was changed; --yes adds it anyway", err)
			}
		}
		p.changesFile = true
		if isOld {
			p.file = p.file.Prepend(k)
		} else {
			p.file = p.file.Append(k)
		}
	}
	return p, nil
}

// usageOf reports whether a member or a site uses a network key, and whether that network key has a successor.
func (s State) usageOf(id string) (isUsed, isOld bool) {
	isOld = slices.ContainsFunc(s.Dependents.Sites, func(d httpapi.DependentSite) bool { return d.Key == id })
	for _, ring := range s.rings() {
		at := slices.Index(ring, id)
		isUsed = isUsed || at >= 0
		isOld = isOld || at > 0
	}
	return isUsed || isOld, isOld
}

// rings returns the network keys of the key file, of the running node and of each member, newest first.
func (s State) rings() [][]string {
	all := [][]string{s.File.Ring().Names(), s.Running}
	for _, m := range s.Members.Members {
		if m.NeedsNetworkKey() {
			all = append(all, m.Keys)
		}
	}
	return all
}

// checkUnused returns an error unless a network key that nothing uses can begin a replacement.
func (s State) checkUnused(k keyring.Key) error {
	if newest := s.File.Append(k).Ring().Newest(); newest != k.ID() {
		return fmt.Errorf("the network key %s is older than %s, and no member or site is known to need it; for a new network key, check the clock and run %s",
			k, newest, cli.Suggest("key", "new"))
	}
	for _, ring := range s.rings() {
		if len(ring) > 1 {
			return fmt.Errorf("the network is already changing to the network key %s, but this is %s; give every member the same new network key, and follow %s",
				ring[0], k, cli.Suggest("key", "status"))
		}
	}
	return nil
}

// PlanRemove plans to remove all network keys but the newest. If force is not set, the caller must not apply a plan
// that has a Lockout, and a removal that cannot be checked is an error.
func (s State) PlanRemove(force bool) (Plan, error) {
	p := Plan{file: s.File.OnlyNewest(), request: httpapi.ReloadRequest{AvoidLockout: !force, AllowLockout: force}}
	newest := p.file.Ring().Newest().String()
	p.Removed = s.File.Ring().Without(p.file.Ring())
	p.changesFile = len(p.Removed) > 0
	for _, id := range s.Running {
		if id != newest && !slices.Contains(p.Removed, id) {
			p.Removed = append(p.Removed, id)
		}
	}
	const unchecked = "so the command cannot check what still needs the old network key; nothing was changed"
	switch {
	case p.IsEmpty():
	case s.Running != nil && s.Running[0] != newest:
		return Plan{}, fmt.Errorf("the newest network key is %s in %s, but %s in the running node; nothing was changed; first run %s",
			newest, s.Path, s.Running[0], cli.Suggest("reload"))
	case s.Running == nil && !force:
		return Plan{}, fmt.Errorf("the node does not respond, %s; start the node, or add --yes", unchecked)
	case s.IsStatic && !force:
		return Plan{}, fmt.Errorf("a static network has no list of nodes and tokens, %s; add --yes when all have the new network key", unchecked)
	default:
		p.Lockout = s.lockedOutWithOnly(newest)
	}
	return p, nil
}

// lockedOutWithOnly returns what works now, but not with only the newest network key. It returns nil if nothing does.
func (s State) lockedOutWithOnly(newest string) *httpapi.KeyDependents {
	out := s.Dependents
	out.Sites = slices.DeleteFunc(slices.Clone(out.Sites), func(d httpapi.DependentSite) bool { return d.State == httpapi.CarryLockedOut })
	out.Members = s.membersWith(func(keys []string) bool { return !slices.Contains(keys, newest) })
	if out.IsEmpty() {
		return nil
	}
	return &out
}

func (s State) membersWith(matches func(keys []string) bool) (names []string) {
	for _, m := range s.Members.Members {
		if m.NeedsNetworkKey() && matches(m.Keys) {
			names = append(names, m.Name)
		}
	}
	return names
}

// Next returns the operator's next step in a replacement of the network key.
func (s State) Next() string {
	switch {
	case s.Running == nil:
		return "start the node, which reads the key file at its start; then run " + cli.Suggest("key", "status")
	case s.IsStatic:
		return "add the network key on the other nodes, and replace all tokens; then run " + cli.Suggest("key", "remove", "--yes") + " on each node"
	case len(s.Members.Members) == 0:
		return "wait until the node has joined its network; then run " + cli.Suggest("key", "status")
	}
	return assess.KeyStatusOf(s.Members, s.Dependents).Next
}

// NextAfterRemoval is like Next, for a node that has only its newest network key.
func (s State) NextAfterRemoval() string {
	backup := "save a new backup with " + cli.Suggest("backup", "save", "FILE") + ", because earlier backups have the old network key"
	others := s.membersWith(func(keys []string) bool { return len(keys) > 1 })
	switch {
	case s.Running == nil:
		return s.Next()
	case s.IsStatic:
		return "remove the old network key on the other nodes"
	case len(others) > 0:
		return fmt.Sprintf("run %s on %s; then %s", cli.Suggest("key", "remove"), strings.Join(others, ", "), backup)
	case len(s.Dependents.Sites) > 0 || !assess.KeyStatusOf(s.Members, s.Dependents).Settled:
		return fmt.Sprintf("follow %s for the members and sites that lack the network key; then %s", cli.Suggest("key", "status"), backup)
	}
	return backup
}
