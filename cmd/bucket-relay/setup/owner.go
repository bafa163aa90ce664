package setup

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/node/config"
)

// ServiceUser is the user that the package creates and the systemd unit runs as.
const ServiceUser = "bucket-relay"

// Owner is a user of this machine, such as the user that runs the node.
type Owner struct {
	Name     string
	UID, GID int
	Groups   []int // supplementary groups
	Home     string
}

// LookupOwner returns the user with the given name, or nil for the caller. An empty name means
// ServiceUser if the caller is root and that user exists, and otherwise the caller.
func LookupOwner(name string) (*Owner, error) {
	isRoot := os.Geteuid() == 0
	if name == "" {
		if _, err := user.Lookup(ServiceUser); err != nil || !isRoot {
			return nil, nil
		}
		name = ServiceUser
	}
	o, err := LookupUser(name)
	switch {
	case err != nil || o.UID == os.Geteuid():
		return nil, err
	case !isRoot:
		return nil, errors.New("only root can create files for another user")
	}
	return o, nil
}

// LookupUser returns the user with the given name.
func LookupUser(name string) (*Owner, error) {
	u, err := user.Lookup(name)
	if err != nil {
		return nil, fmt.Errorf("user %q does not exist on this machine", name)
	}
	return newOwner(u), nil
}

// ownerByID returns the user with an id, even if the user database does not list it.
func ownerByID(uid int) *Owner {
	u, err := user.LookupId(strconv.Itoa(uid))
	if err != nil {
		return &Owner{Name: strconv.Itoa(uid), UID: uid, GID: uid}
	}
	return newOwner(u)
}

func newOwner(u *user.User) *Owner {
	o := &Owner{Name: u.Username, Home: u.HomeDir}
	o.UID, _ = strconv.Atoi(u.Uid) // ids are numeric except on Windows, where they are not used
	o.GID, _ = strconv.Atoi(u.Gid)
	groups, _ := u.GroupIds() // without a group database the user has no supplementary groups
	for _, group := range groups {
		if gid, err := strconv.Atoi(group); err == nil {
			o.Groups = append(o.Groups, gid)
		}
	}
	return o
}

// PreviousOwner returns the user for whom an earlier run set up the node, or nil if there is none or it is root.
func (p Plan) PreviousOwner() *Owner {
	secret, _ := p.secret()
	if owner := OwnerOf(secret); owner.UID != 0 {
		return owner
	}
	return nil
}

// TreeOwner returns the user as whom a site with subdirectories should run, or nil for the default.
//
// cp -r, tar and mv create directories that only their owner can take files out of, whatever the ACL
// of the outbox says. If all directories belong to one user, the site's token lets that user do
// no more than the directories already do. That is not true of a member's network key.
func (p Plan) TreeOwner() *Owner {
	if p.IsMember() || !p.Subdirectories || len(p.SendDirs) == 0 {
		return nil
	}
	owner := OwnerOf(p.SendDirs[0].Path)
	if owner.UID == 0 || slices.ContainsFunc(slices.Concat(p.Outboxes(), p.Inboxes()), func(s Spool) bool { return OwnerOf(s.Path).UID != owner.UID }) {
		return nil
	}
	return owner
}

// ForeignPaths returns the paths of an earlier setup that belong to a user other than the plan's. The
// node cannot start until their owner is changed. It returns nothing for a new machine.
func (p Plan) ForeignPaths() (paths []string) {
	secret, _ := p.secret()
	if previous := p.PreviousOwner(); p.Owner == nil || previous == nil || previous.UID == p.Owner.UID {
		return nil
	}
	paths = []string{secret, p.ConfigFile, cmp.Or(p.DataDir, config.DefaultDataDir(os.Getenv, os.Geteuid()))}
	for _, s := range slices.Concat(p.Outboxes(), p.Inboxes()) {
		paths = append(paths, filepath.Join(s.Path, ".relay"))
	}
	paths = append(paths, p.ManagedParents()...)
	return slices.DeleteFunc(paths, func(path string) bool { return !exists(path) })
}

// give makes the user the owner of a file or directory. A nil Owner changes nothing.
func (o *Owner) give(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, o.UID, o.GID)
}

// share gives a file the user's group and keeps its owner. A nil Owner changes nothing.
func (o *Owner) share(path string) error {
	if o == nil {
		return nil
	}
	return os.Lchown(path, -1, o.GID)
}
