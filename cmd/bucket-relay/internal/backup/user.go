package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// ForUser returns the archive as this machine needs it. A user takes the place of the node's saved user in all owners,
// ACLs and units. If user is nil, the node gets the user of the saved name, and units that name that user by id get the
// present id. If that leaves the user in doubt, the error is [ErrCannotRestore].
func (a Archive) ForUser(user *userdb.User) (Archive, error) {
	saved := a.NodePermissions()
	a.Entries = slices.Clone(a.Entries)
	switch {
	case user != nil && (!perm.IsSupported || saved.User.ID == 0 || user.UID == 0):
		return a, fmt.Errorf("%w:\n  --user works only on Linux, and not from or to root", ErrCannotRestore)
	case user != nil && user.IsUnlisted && a.Config == setup.ServiceConfig && exists(service.UnitDir):
		return a, fmt.Errorf("%w:\n  the service needs an account, and no account has the id %d", ErrCannotRestore, user.UID)
	case user != nil:
		for i, e := range a.Entries {
			a.Entries[i].Permissions = e.withUser(saved, user)
		}
		a.replaceInUnits(saved.User, user)
		if saved.User.Name == service.User && user.Name != service.User && a.Config == setup.ServiceConfig {
			a.addUserDropIns(user)
		}
		return a, nil
	case saved.User.Name == "":
		return a, checkUnnamed(saved.User.ID)
	}
	user, err := userdb.Lookup(saved.User.Name)
	if errors.Is(err, userdb.ErrUnknown) {
		return a, fmt.Errorf("%w:\n  the user %s %w; create it, or name another with --user", ErrCannotRestore, saved.User.Name, userdb.ErrUnknown)
	} else if err == nil && user.UID != saved.User.ID {
		a.replaceInUnits(saved.User, user)
	}
	return a, nil // the plan reports any other error of the name service
}

// checkUnnamed keeps root from giving the network key to an account that merely has the saved id. Version 0.6.0 saved no
// name for the users of a name service.
func checkUnnamed(id int) error {
	if id == 0 || os.Geteuid() != 0 {
		return nil
	}
	if present := userdb.ByID(id); !present.IsUnlisted {
		return fmt.Errorf("%w:\n  the backup has only the id %d of the node's user, which is %s here; name the node's user with --user", ErrCannotRestore, id, present.Name)
	}
	return nil
}

// withUser returns the permissions of an entry with a user in place of the node's saved user.
func (e Entry) withUser(saved Permissions, user *userdb.User) Permissions {
	p := e.Permissions
	account := accountOf(uint32(user.UID), false)
	replace := func(acl []ACLEntry) []ACLEntry {
		acl = slices.Clone(acl)
		for i, entry := range acl {
			if entry.Tag == perm.TagUser && entry.Account == saved.User {
				acl[i].Account = account
			}
		}
		return acl
	}
	p.ACL = replace(p.ACL)
	p.DefaultACL = replace(p.DefaultACL)

	// The node's own entries change their owner. Root's files, such as the configuration, stay with root, and the node
	// reads them through its group.
	belongsToNode := p.User == saved.User
	isReadThroughGroup := p.User.ID == 0 && e.Kind == KindFile && saved.Group.ID != 0
	if belongsToNode {
		p.User = account
	}
	needsNewGroup := p.Group == saved.Group && (belongsToNode || isReadThroughGroup)
	if !needsNewGroup {
		return p
	}
	if user.HasOwnGroup() {
		p.Group = accountOf(uint32(user.GID), true)
		return p
	}

	// The new user shares its group with other users, who must gain nothing. Root's group takes the entry, and an ACL
	// entry keeps the node's read access.
	p.Group = accountOf(0, true)
	groupCanRead := p.Mode&0o040 != 0
	if isReadThroughGroup && groupCanRead {
		p.ACL = withReader(p, account)
	}
	return p
}

// withReader returns the ACL of a file that its group can read, with an entry for one more reader.
func withReader(p Permissions, reader Account) []ACLEntry {
	acl := p.ACL
	if len(acl) == 0 {
		owner := uint16(p.Mode >> 6 & 7)
		group := uint16(p.Mode >> 3 & 7)
		others := uint16(p.Mode & 7)
		acl = []ACLEntry{
			{Tag: perm.OwningUser.Tag, Bits: owner},
			{Tag: perm.OwningGroup.Tag, Bits: group},
			{Tag: perm.Mask.Tag, Bits: group},
			{Tag: perm.Others.Tag, Bits: others},
		}
	}
	return append(acl, ACLEntry{Tag: perm.TagUser, Bits: uint16(perm.Read), Account: reader})
}

// replaceInUnits changes the user in the saved units and drop-ins.
func (a *Archive) replaceInUnits(saved Account, user *userdb.User) {
	for i, e := range a.Entries {
		isUnit := strings.HasSuffix(e.Path, ".service") || strings.HasSuffix(filepath.Dir(e.Path), ".service.d")
		if e.Kind == KindFile && isUnit {
			a.Entries[i].content = []byte(service.ReplaceUser(string(e.content), saved.Name, saved.ID, user))
		}
	}
}

// addUserDropIns names a user for units that have run as the packaged user, and so may have no drop-in.
func (a *Archive) addUserDropIns(user *userdb.User) {
	root := Permissions{Mode: 0o755, User: accountOf(0, false), Group: accountOf(0, true)}
	for _, path := range service.DropIns(service.DropInFile) {
		for dir := range ancestors(filepath.Dir(path)) {
			if a.entry(dir).Path == "" && dir != filepath.Dir(dir) {
				a.Entries = append(a.Entries, Entry{Path: dir, Kind: KindParent, Permissions: root})
			}
		}
		e := a.entry(path)
		if e.Path == "" {
			e = Entry{Path: path, Kind: KindFile, Permissions: Permissions{Mode: 0o644, User: root.User, Group: root.Group}}
		}
		if !strings.Contains(string(e.content), "\nUser=") {
			e.content = slices.Concat(e.content, []byte(service.Settings{User: user}.DropIn()))
		}
		a.Entries = append(slices.DeleteFunc(a.Entries, func(old Entry) bool { return old.Path == path }), e)
	}
	slices.SortFunc(a.Entries, func(x, y Entry) int { return strings.Compare(x.Path, y.Path) })
}
