package setup

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// LookupOwner returns the user with the given name or id, or nil for the caller. An empty name means
// service.User if the caller is root and that user exists, and otherwise the caller.
func LookupOwner(name string) (*userdb.User, error) {
	if name != "" && service.IsBuiltIn {
		return nil, config.FeatureUser.Refusal()
	}
	isRoot := os.Geteuid() == 0
	if name == "" && !isRoot {
		return nil, nil
	}
	o, err := userdb.Lookup(cmp.Or(name, service.User))
	switch {
	case name == "" && errors.Is(err, userdb.ErrUnknown):
		return nil, nil
	case err != nil || o.UID == os.Geteuid():
		return nil, err
	case !isRoot:
		return nil, errors.New("only root can create files for another user")
	}
	return o, nil
}

// isHome reports whether a directory is the home of its owner. If the owner's home is unknown, as during an
// outage of the name service, it judges by the directory's place and content.
func isHome(dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return false
	}
	owner := perm.Owner(info)
	if owner.Home == "" {
		return filepath.Dir(dir) == "/home" || exists(filepath.Join(dir, ".ssh")) || exists(filepath.Join(dir, ".profile"))
	}
	home, err := os.Stat(owner.Home) // the path may contain links
	return err == nil && os.SameFile(info, home)
}

// PreviousOwner returns the user for whom an earlier run set up the node, or nil if there is none or it is root.
func (p Plan) PreviousOwner() *userdb.User {
	secret, _ := p.secret()
	if owner := perm.OwnerOf(secret); owner.UID != 0 {
		return owner
	}
	return nil
}

// treeOwner returns the user as whom a site with subdirectories should run, or nil for the default.
//
// cp -r, tar and mv create directories that only their owner can take files out of, whatever the ACL
// of the outbox says. If all directories belong to one user, the site's token lets that user do
// no more than the directories already do.
func (p Plan) treeOwner() *userdb.User {
	if !p.sendsTrees() || len(p.SendDirs) == 0 {
		return nil
	}
	owner := perm.OwnerOf(p.SendDirs[0].Path)
	hasOtherOwner := func(s Spool) bool { return perm.OwnerOf(s.Path).UID != owner.UID }
	if owner.UID == 0 || slices.ContainsFunc(slices.Concat(p.Outboxes(), p.Inboxes()), hasOtherOwner) {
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
