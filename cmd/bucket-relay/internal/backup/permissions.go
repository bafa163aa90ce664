package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os/user"
	"slices"
	"strconv"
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

// localID returns the account's id on this machine.
func (a Account) localID() (int, error) {
	switch {
	case a.Name == "":
		return a.ID, nil
	case a.IsGroup:
		g, err := user.LookupGroup(a.Name)
		if err != nil {
			return 0, fmt.Errorf("the group %s does not exist on this machine; create it", a.Name)
		}
		return strconv.Atoi(g.Gid)
	}
	u, err := user.Lookup(a.Name)
	if err != nil {
		return 0, fmt.Errorf("the user %s does not exist on this machine; create it", a.Name)
	}
	return strconv.Atoi(u.Uid)
}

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
