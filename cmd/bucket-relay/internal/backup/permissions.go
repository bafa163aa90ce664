package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Permissions holds the owner, mode and POSIX ACLs of a path. Only Linux has more than the mode.
type Permissions struct {
	Mode       fs.FileMode `json:"mode"`
	User       Account     `json:"user,omitzero"`
	Group      Account     `json:"group,omitzero"`
	ACL        []ACLEntry  `json:"acl,omitempty"`
	DefaultACL []ACLEntry  `json:"default_acl,omitempty"`
}

// savedModeBits excludes setuid, which no restored file needs.
const savedModeBits = fs.ModePerm | fs.ModeSetgid | fs.ModeSticky

// ACLEntry is one entry of an ACL, with the numbers of acl(5). Only a named user or group has an Account.
type ACLEntry struct {
	Tag     uint16  `json:"tag"`
	Bits    uint16  `json:"bits"`
	Account Account `json:"account,omitzero"`
}

// Account is a user or group. ID applies only if the saved machine had no name for it.
type Account struct {
	Name    string `json:"name,omitempty"`
	ID      int    `json:"id"`
	IsGroup bool   `json:"is_group,omitempty"`
}

// namedAccounts caches the results of accountOf, because a name service may take seconds for each file.
var namedAccounts sync.Map

// accountOf returns a user or group of this machine.
func accountOf(id uint32, isGroup bool) Account {
	unnamed := Account{ID: int(id), IsGroup: isGroup}
	if cached, ok := namedAccounts.Load(unnamed); ok {
		return cached.(Account)
	}
	a := unnamed
	if isGroup {
		a.Name = userdb.GroupName(a.ID)
	} else if u := userdb.ByID(a.ID); !u.IsUnlisted {
		a.Name = u.Name
	}
	namedAccounts.Store(unnamed, a)
	return a
}

// localID returns the account's id on this machine.
func (a Account) localID() (id int, err error) {
	kind := "user"
	switch {
	case a.Name == "":
		return a.ID, nil
	case a.IsGroup:
		kind = "group"
		id, err = userdb.LookupGroup(a.Name)
	default:
		var u *userdb.User
		u, err = userdb.Lookup(a.Name)
		id, _ = u.IDs()
	}
	if errors.Is(err, userdb.ErrUnknown) {
		return 0, fmt.Errorf("the %s %s %w; create it", kind, a.Name, userdb.ErrUnknown)
	}
	return id, err
}

func (p Permissions) equal(q Permissions) bool {
	sameOwner := p.User == q.User && p.Group == q.Group
	return sameOwner && p.Mode == q.Mode && slices.Equal(p.ACL, q.ACL) && slices.Equal(p.DefaultACL, q.DefaultACL)
}

func (p Permissions) hasACL() bool { return len(p.ACL)+len(p.DefaultACL) > 0 }

// accounts returns all users and groups that the permissions name.
func (p Permissions) accounts() []Account {
	all := []Account{p.User, p.Group}
	for _, e := range slices.Concat(p.ACL, p.DefaultACL) {
		all = append(all, e.Account)
	}
	return all
}

// LocalOwner returns the ids of the user and the group on this machine.
func (p Permissions) LocalOwner() (uid, gid int, err error) {
	uid, userErr := p.User.localID()
	gid, groupErr := p.Group.localID()
	return uid, gid, errors.Join(userErr, groupErr)
}

func readPermissions(f *os.File, info fs.FileInfo) (Permissions, error) {
	p := Permissions{Mode: info.Mode() & savedModeBits}
	if !perm.IsSupported {
		return p, nil
	}
	a, err := perm.AttributesOf(f, info)
	p.User = accountOf(uint32(a.UID), false)
	p.Group = accountOf(uint32(a.GID), true)
	p.ACL = savedACL(a.Access)
	p.DefaultACL = savedACL(a.Default)
	return p, err
}

// apply gives an open file or directory the permissions. It also removes inherited ACLs.
func (p Permissions) apply(f *os.File) error {
	if !perm.IsSupported {
		return os.Chmod(f.Name(), p.Mode&savedModeBits)
	}
	uid, gid, ownerErr := p.LocalOwner()
	access, accessErr := localACL(p.ACL)
	inherited, inheritedErr := localACL(p.DefaultACL)
	if err := cmp.Or(ownerErr, accessErr, inheritedErr); err != nil {
		return err
	}
	return perm.Attributes{Mode: p.Mode & savedModeBits, UID: uid, GID: gid, Access: access, Default: inherited}.Apply(f)
}

func savedACL(a perm.ACL) (entries []ACLEntry) {
	for _, s := range a.Subjects() {
		e := ACLEntry{Tag: s.Tag, Bits: uint16(a[s])}
		if s.IsNamed() {
			e.Account = accountOf(s.ID, s.Tag == perm.TagGroup)
		}
		entries = append(entries, e)
	}
	return entries
}

func localACL(entries []ACLEntry) (perm.ACL, error) {
	a := perm.ACL{}
	for _, e := range entries {
		id, err := e.Account.localID()
		if err != nil {
			return nil, err
		}
		a[perm.Subject{Tag: e.Tag, ID: uint32(id)}] = perm.Rights(e.Bits)
	}
	return a, nil
}
