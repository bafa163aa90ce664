package setup

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/spool/userdb"
)

// ServiceUser is the user that the package creates and the systemd unit runs as.
const ServiceUser = "bucket-relay"

// Owner is a user of this machine, such as the user that runs the node.
type Owner struct {
	Name     string
	UID, GID int
	Groups   []int // supplementary groups
	Home     string

	isUnlisted bool // no database lists the id, so systemd rejects it
}

// LookupOwner returns the user with the given name or id, or nil for the caller. An empty name means
// ServiceUser if the caller is root and that user exists, and otherwise the caller.
func LookupOwner(name string) (*Owner, error) {
	isRoot := os.Geteuid() == 0
	if name == "" {
		if !isRoot {
			return nil, nil
		}
		if _, err := userdb.Lookup(ServiceUser); errors.Is(err, userdb.ErrUnknown) {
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

// LookupUser returns the user with the given name or numeric id, who may come from a name service.
func LookupUser(name string) (*Owner, error) {
	u, err := userdb.Lookup(name)
	if err != nil {
		return nil, err
	}
	return newOwner(u), nil
}

// ownerByID returns the user with an id, even if the user database does not list it.
func ownerByID(uid int) *Owner {
	u, _ := userdb.LookupID(uid) // after an error, u has only the id
	return newOwner(u)
}

func newOwner(u userdb.User) *Owner {
	return &Owner{Name: u.Name, UID: u.UID, GID: u.GID, Groups: u.Groups, Home: u.Home, isUnlisted: u.IsUnlisted}
}

// ForService returns o if systemd can run a service as that user, and otherwise nil.
func (o *Owner) ForService() *Owner {
	if o == nil || o.isUnlisted {
		return nil
	}
	return o
}

// isHome reports whether a directory is the home of its owner. If the owner's home is unknown, as during an
// outage of the name service, it judges by the directory's place and content.
func isHome(dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	owner := ownerOf(info)
	if owner.Home == "" {
		return filepath.Dir(dir) == "/home" || exists(filepath.Join(dir, ".ssh")) || exists(filepath.Join(dir, ".profile"))
	}
	home, err := os.Stat(owner.Home) // the path may contain links
	return err == nil && os.SameFile(info, home)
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

// ids returns the arguments for a change of owner. Those of a nil Owner change nothing.
func (o *Owner) ids() (uid, gid int) {
	if o == nil {
		return -1, -1
	}
	return o.UID, o.GID
}
