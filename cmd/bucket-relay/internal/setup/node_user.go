package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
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

// stateDirs are the directories that the program creates in an outbox or inbox.
var stateDirs = []string{".relay", ".fetch", ".each", ".copy"}

// nearestOwner returns the owner of a directory or, if it is missing, of its nearest ancestor.
func nearestOwner(dir string) *userdb.User { return perm.OwnerOf(nearestExisting(dir)) }

// nearestExisting returns dir if it exists, or else its closest parent that exists.
func nearestExisting(dir string) string {
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// soleOwner returns the user as whom a site with an outbox should run, or nil for the service's own user.
// dirs has all outboxes and inboxes.
//
// Only their owner can read a private file or empty a copied tree, whatever the ACL of the outbox says. The
// node's user can read the site's token, which gives the owner of every directory nothing new. A setgid directory shows
// that an administrator has arranged access through a group.
func soleOwner(dirs []string) *userdb.User {
	owner := nearestOwner(dirs[0])
	for _, dir := range dirs {
		if nearestOwner(dir).UID != owner.UID || isSetgid(dir) {
			return nil
		}
	}
	return owner
}

func isSetgid(dir string) bool {
	info, err := safepath.Stat(dir)
	return err == nil && info.Mode()&fs.ModeSetgid != 0
}

// DefaultOwner returns the user as whom a node runs if the operator names none. hasUnit says that systemd can run it.
//
// A configured node keeps its user. A new site may run as the person who owns its directories. No other account is
// ever chosen: a network key opens the whole network, and the account of another service may be exposed to attacks.
func (p Plan) DefaultOwner(hasUnit bool) *userdb.User {
	text, _ := readRegular(p.ConfigFile) // Check reports the error
	if previous := p.PreviousOwner(); previous != nil || p.IsMember() || !HasOnlyComments(text) {
		return cmp.Or(previous, p.Owner)
	}
	owner := p.treeOwner()
	if hasUnit && !p.ReadsAll() {
		owner = cmp.Or(owner, p.outboxOwner())
	}
	if owner == nil || owner.UID == 0 || !owner.IsPerson() {
		return p.Owner
	}
	return owner
}

// outboxOwner applies soleOwner to a new service.
func (p Plan) outboxOwner() *userdb.User {
	if len(p.SendDirs)+len(p.CopyDirs) == 0 || hasConnectors(p.ConfigFile) {
		return nil
	}
	var dirs []string
	for _, s := range slices.Concat(p.Outboxes(), p.CopyDirs, p.Inboxes()) {
		dirs = append(dirs, s.Path)
	}
	return soleOwner(dirs)
}

// missingDir returns a configured directory that is missing, has a fault or is an empty mount point, or "".
func (c *Change) missingDir() string {
	for _, dir := range c.Config.WritableDirs() {
		isBare := c.Config.HasOpened(dir) && slices.Contains(spoolPaths(c.Config), dir) && !exists(filepath.Join(dir, ".relay"))
		if isBare || c.Config.HasFault(dir) {
			return dir
		}
		if !exists(dir) && dir != c.Config.DataDir {
			return dir
		}
	}
	return ""
}

// isUserOverridden reports whether a drop-in of the operator names the service's user.
func (n Installed) isUserOverridden() bool {
	return n.Unit != nil && strings.HasSuffix(n.Unit.UserFile, ".conf") && n.Unit.UserFile != n.dropIn
}

// RunAs makes the change also set the node's user. nil is the caller.
func (c *Change) RunAs(user *userdb.User) error {
	c.NewOwner = nil
	c.isUserChosen = true
	hasSameUID := user != nil && c.Owner != nil && user.UID == c.Owner.UID
	isSame := user == c.Owner || hasSameUID
	switch {
	case isSame && c.Lost == nil:
		return nil
	case c.Unit != nil && user == nil && os.Geteuid() == 0:
		return errors.New("the service does not run as root; to let it read root's files, run: sudo bucket-relay add --read-all")
	case c.Unit == nil || user == nil || c.Owner == nil:
		return errors.New("the user can be changed only for the systemd service, and not from or to root")
	case c.isUserOverridden():
		return fmt.Errorf("%s sets the service's user; remove that setting first", c.Unit.UserFile)
	case !c.isTrusted():
		return untrustedError(c.file)
	case c.missingDir() != "":
		return fmt.Errorf("%s is not available, so its files cannot be given to %s; mount or close it first", c.missingDir(), user.Name)
	}
	c.NewOwner = user
	c.findClosed()
	return nil
}

// ownerKeepsDirs reports whether the previous user is an account that has a use for its directories without the node.
func (c *Change) ownerKeepsDirs() bool { return c.Owner.Name != service.User && !c.Owner.IsUnlisted }

// keepsFileTimes reports whether the files of an outbox or archive stay as they are. A change would reset the time by
// which they are ordered or expire. That matters less than the id of a deleted user, which the next account gets.
func (c *Change) keepsFileTimes(s sharing) bool { return !s.isInbox && !c.Owner.IsUnlisted }

// withBackups adds the copies that setAside has made.
func withBackups(files []string) []string {
	for _, path := range files {
		for n := 1; exists(backupName(path, n)); n++ {
			files = append(files, backupName(path, n))
		}
	}
	return files
}

// handOver gives the node's files to its new user. A person keeps the directories and visible files that they own.
func (c *Change) handOver(in *installer) error {
	if c.NewOwner == nil {
		return nil
	}
	files := withBackups(c.Config.Files())
	for _, path := range files {
		if err := in.replaceReader(path, c.Owner, c.NewOwner); err != nil {
			return err
		}
	}
	var all []perm.Handover
	hasQueues := map[string]bool{} // their subdirectories have users' files
	for _, path := range slices.Concat(files, connectorDirs(c.Config.File), []string{c.Config.DataDir}) {
		all = append(all, perm.Handover{Path: path, Group: true})
	}
	// Other users may reach the visible files through the group, for as long as it exists.
	isGroupDeleted := c.Owner.IsUnlisted && userdb.GroupName(c.Owner.GID) == ""
	for _, parent := range c.Config.Managed.Parents() {
		all = append(all, perm.Handover{Path: parent, Group: isGroupDeleted, DirsOnly: true})
	}
	for _, s := range c.handedDirs() {
		for _, name := range stateDirs { // the program chose these names, so a link is not the operator's
			all = append(all, perm.Handover{Path: filepath.Join(s.dir, name), Group: isGroupDeleted || !isSetgid(s.dir), NoFollow: true})
		}
		if !c.ownerKeepsDirs() {
			all = append(all, perm.Handover{Path: s.dir, Group: isGroupDeleted, DirsOnly: s.files || c.keepsFileTimes(s)})
		} else if !s.isInbox {
			hasQueues[filepath.Join(s.dir, ".relay")] = true
		}
	}
	for _, h := range all {
		h.From = c.Owner
		h.To = c.NewOwner
		if err := in.handOver(h, hasQueues[h.Path]); err != nil {
			return fmt.Errorf("give %s to the user %s: %w", h.Path, h.To.Name, err)
		}
	}
	return nil
}

func (in *installer) handOver(h perm.Handover, hasQueues bool) (err error) {
	if hasQueues {
		h.Keep, err = in.shareLinked(h)
		if err != nil {
			return err
		}
	}
	undo, err := h.Apply()
	if undo != nil {
		in.undo = append(in.undo, undo)
	}
	return err
}

// shareLinked finds a person's queued files that also have a name elsewhere, and lets the new user read them.
// A change of owner would take the original from that person.
func (in *installer) shareLinked(h perm.Handover) (linked map[perm.FileID]bool, _ error) {
	linked = map[perm.FileID]bool{}
	names := map[perm.FileID][]string{}
	err := walkVisible(h.Path, true, func(name string, isDir bool) error {
		if info, err := os.Lstat(filepath.Join(h.Path, name)); err == nil && !isDir && filepath.Dir(name) != "." {
			uid, _ := perm.IDs(info)
			if id, links := perm.Identify(info); links > 1 && uid == h.From.UID {
				names[id] = append(names[id], filepath.Join(filepath.Base(h.Path), name))
				linked[id] = len(names[id]) < links
			}
		}
		return nil
	})
	for id, isLinked := range linked {
		if isLinked && err == nil {
			err = perm.WithDir(filepath.Dir(h.Path), func(dir *os.File) error {
				return in.permit(dir, names[id][0], []*userdb.User{h.From, h.To}, perm.Read, mayReadFile)
			})
		}
	}
	return linked, err
}
