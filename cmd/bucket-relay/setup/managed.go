package setup

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// Management says whether a site derives outboxes and inboxes from its token. See [config.Managed].
type Management int

// The kinds of management.
const (
	// Unmanaged lists every directory in the configuration, as releases up to 0.4.0 did.
	Unmanaged Management = iota
	// Managed names the base directory, and lists only the directories that the node would not derive.
	Managed
	// OptedOut lists every directory, and records that the site wants no others.
	OptedOut
)

// UsesDir reports whether an outbox or inbox has its default place below Dir.
func (p Plan) UsesDir() bool {
	return len(p.Outboxes())+len(p.Inboxes()) > len(p.SendDirs)+len(p.CollectDirs)
}

// ManagedParents returns the directories in which the node creates outboxes and inboxes, if it does.
func (p Plan) ManagedParents() []string {
	if p.Management != Managed {
		return nil
	}
	return []string{filepath.Join(p.Dir, config.OutDir), filepath.Join(p.Dir, config.InDir)}
}

// listedOutboxes returns the outboxes that need an entry in the configuration. An entry wins over the
// centre's later changes, so there are as few as possible.
func (p Plan) listedOutboxes() []Spool {
	return slices.DeleteFunc(p.Outboxes(), func(s Spool) bool { return p.isDerived(s, keyring.ScopeSend, p.SendDirs) })
}

// listedInboxes is listedOutboxes for the inboxes. An inbox also needs an entry for an option that the token lacks.
func (p Plan) listedInboxes() []Spool {
	return slices.DeleteFunc(p.Inboxes(), func(s Spool) bool {
		inToken := p.rights().Options[s.Cluster]
		return p.isDerived(s, keyring.ScopeCollect, p.CollectDirs) &&
			!slices.ContainsFunc(p.Options[s.Cluster], func(option string) bool { return !slices.Contains(inToken, option) })
	})
}

// isDerived reports whether the node would open a directory without an entry.
func (p Plan) isDerived(s Spool, scope string, named []Spool) bool {
	if info, err := os.Lstat(s.Path); err == nil && info.Mode()&fs.ModeSymlink != 0 {
		return false
	}
	return p.Management == Managed && !slices.Contains(named, s) && slices.Contains(p.rights().Scopes, scope+s.Cluster)
}

func (p Plan) writeManaged(y *document) {
	switch p.Management {
	case OptedOut:
		y.line("managed: false")
	case Managed:
		y.line("# Each cluster that this site may use gets the outbox out/CLUSTER or the inbox in/CLUSTER in base_dir,")
		y.line("# unless it has an entry under uploaders or collectors.")
		y.line("managed:")
		y.setting("  base_dir", p.Dir)
		y.setting("  archive", p.Archive)
		if p.Subdirectories && !p.rights().Subdirectories {
			y.line("  subdirectories: true")
		}
	}
}

// makeManagedParents lets the node's user create directories in the managed parents. An earlier version
// has created them for root.
func (in *installer) makeManagedParents(p Plan) error {
	for _, dir := range p.ManagedParents() {
		created, err := in.makeDir(dir, 0o755, in.owner)
		if err != nil {
			return err
		}
		if created || in.owner == nil || OwnerOf(dir).UID != 0 {
			continue
		}
		if err := changeOwner(dir, 0, in.owner.UID); err != nil {
			return err
		}
		in.undo = append(in.undo, func() error { return changeOwner(dir, in.owner.UID, 0) })
		in.result.Grants = append(in.result.Grants, Grant{Path: dir, User: in.owner.Name, Effect: "owns this directory, and creates one in it for each cluster"})
	}
	return nil
}
