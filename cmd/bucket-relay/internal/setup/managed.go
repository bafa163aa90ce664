package setup

import (
	"io/fs"
	"os"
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
	return config.Managed{BaseDir: p.Dir}.Parents()
}

// listedOutboxes returns the outboxes that need an entry in the configuration. An entry wins over the
// centre's later changes, so there are as few as possible.
func (p Plan) listedOutboxes() []Spool {
	return slices.DeleteFunc(p.Outboxes(), func(s Spool) bool {
		hasEntry := slices.ContainsFunc(p.CopyDirs, func(copied Spool) bool { return copied.Cluster == s.Cluster })
		return !hasEntry && !p.Local.Send.needsEntry(s, p.Subdirectories) && p.isDerived(s, keyring.ScopeSend, p.SendDirs)
	})
}

// listedInboxes is listedOutboxes for the inboxes. An inbox also needs an entry for an option that the token lacks.
func (p Plan) listedInboxes() []Spool {
	return slices.DeleteFunc(p.Inboxes(), func(s Spool) bool {
		inToken := p.rights().Options[s.Cluster]
		turnsOff := slices.ContainsFunc(p.Off[s.Cluster], func(option string) bool { return slices.Contains(inToken, option) })
		if turnsOff || p.Local.Collect.needsEntry(s, p.Subdirectories) {
			return false
		}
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
