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
	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// Operator returns the user who runs this command through sudo or doas, or nil if root has logged in directly.
func Operator() *Owner {
	name := cmp.Or(os.Getenv("SUDO_USER"), os.Getenv("DOAS_USER"))
	if name == "" {
		return nil
	}
	if user, err := LookupUser(name); err == nil && user.UID != 0 {
		return user
	}
	return nil
}

// nearestOwner returns the owner of a directory or, if it is missing, of its nearest ancestor.
func nearestOwner(dir string) *Owner { return OwnerOf(nearestExisting(dir)) }

// nearestExisting returns dir if it exists, or else its closest parent that exists.
func nearestExisting(dir string) string {
	for !exists(dir) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// makeNamedDir creates a directory that the operator has named. Inside a user's directory it belongs to that user,
// as do its missing parents. Elsewhere it belongs to the node's user.
func (in *installer) makeNamedDir(path string, mode fs.FileMode) error {
	owner := nearestOwner(path)
	if exists(path) || owner.UID == 0 || in.owner == nil {
		return in.makeSpool(path, mode)
	}
	if err := in.makeNamedDir(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	_, err := in.makeDir(path, mode, owner)
	in.result.Created = append(in.result.Created, path)
	return err
}

// soleOwner returns the user as whom a node with an outbox should run, or nil for the service's own user.
// dirs has all outboxes and inboxes.
//
// Only their owner can read a private file or empty a copied tree, whatever the ACL of the outbox says. The
// node's user can read the node's secret, so the secret must give that user nothing new. That is true of a site's
// token if the user owns every directory. It is true of the network key only if the user also runs this
// command with sudo. A setgid directory shows that an administrator has arranged access through a group.
func soleOwner(dirs []string, isMember bool) *Owner {
	owner := nearestOwner(dirs[0])
	if operator := Operator(); owner.UID == 0 || isMember && (operator == nil || operator.UID != owner.UID) {
		return nil
	}
	for _, dir := range dirs {
		if info, err := safepath.Stat(dir); nearestOwner(dir).UID != owner.UID || err == nil && info.Mode()&fs.ModeSetgid != 0 {
			return nil
		}
	}
	return owner
}

// OutboxOwner returns the user as whom a new service should run so that it can send all of that user's files.
// It returns nil if the service should keep its own user.
func (p Plan) OutboxOwner() *Owner {
	if len(p.SendDirs) == 0 || hasSidecars(p.ConfigFile) {
		return nil
	}
	var dirs []string
	for _, s := range slices.Concat(p.Outboxes(), p.Inboxes()) {
		dirs = append(dirs, s.Path)
	}
	return soleOwner(dirs, p.IsMember())
}

// chooseUser applies the rule of [Plan.OutboxOwner] to a service that gets an outbox or its subdirectories. It keeps a
// user that the operator has chosen, or on which other files, groups or programs may depend.
func (c *Change) chooseUser() {
	if c.Unit == nil || c.Owner == nil || c.Owner.Name != ServiceUser || strings.HasSuffix(c.Unit.UserFile, ".conf") || !c.isTrusted() ||
		!slices.ContainsFunc(c.Outboxes, func(o Opened) bool { return o.IsNew || o.Subdirectories && !o.HadSubdirectories }) {
		return
	}
	const ownFiles = 2 // the configuration and the secret
	dirs := spoolPaths(c.Next)
	if len(c.Next.Files()) > ownFiles || hasSidecars(c.Config.File) ||
		slices.ContainsFunc(c.Next.Collectors, func(col config.Collector) bool { return col.FileGroup != "" }) ||
		slices.ContainsFunc(dirs, func(dir string) bool { return exists(dir+"/.relay/each") || exists(dir+"/.fetch") }) {
		return
	}
	if owner := soleOwner(dirs, !c.IsSite()).ForService(); owner != nil && owner.UID != c.Owner.UID && c.missingDir() == "" {
		c.NewOwner = owner
	}
}

// missingDir returns a configured directory that is missing, has a fault or is an empty mount point, or "".
func (c *Change) missingDir() string {
	for _, dir := range c.Config.WritableDirs() {
		isBare := c.Config.HasOpened(dir) && slices.Contains(spoolPaths(c.Config), dir) && !exists(filepath.Join(dir, ".relay"))
		if isBare || c.Config.HasFault(dir) || !exists(dir) && dir != c.Config.DataDir {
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
func (c *Change) RunAs(user *Owner) error {
	c.NewOwner, c.isUserChosen = nil, true
	switch {
	case user == c.Owner || user != nil && c.Owner != nil && user.UID == c.Owner.UID:
		return nil
	case c.Unit == nil || user == nil || c.Owner == nil:
		return errors.New("the user can be changed only for the systemd service, and not from or to root")
	case c.isUserOverridden():
		return fmt.Errorf("%s sets the service's user; remove that setting first", c.Unit.UserFile)
	case !c.isTrusted():
		return fmt.Errorf("another user can edit the configuration; review it, and run: sudo chown root %s && sudo chmod 640 %[1]s", config.ShellWord(c.file))
	case c.missingDir() != "":
		return fmt.Errorf("%s is not available, so its files cannot be given to %s; mount or close it first", c.missingDir(), user.Name)
	}
	c.NewOwner = user
	return nil
}

// handover describes the entries at and below a path that pass from one user to another.
type handover struct {
	path      string
	from, to  *Owner
	group     bool // the user's group is replaced too, also in root's files
	dirsOnly  bool // a change of owner would reset the time by which files are ordered or expire
	noFollow  bool // the program chose the path's last name, so a link there is not the operator's
	hasQueues bool // its subdirectories have users' files, which may have hard links elsewhere
}

// handOver gives the node's files to its new user. A person keeps the directories and visible files that they own.
func (c *Change) handOver(in *installer) error {
	if c.NewOwner == nil {
		return nil
	}
	var all []handover
	for _, path := range slices.Concat(c.Config.Files(), sidecarDirs(c.Config.File), []string{c.Config.DataDir}) {
		all = append(all, handover{path: path, group: true})
	}
	if base := c.Config.Managed.BaseDir; base != "" {
		for _, parent := range (Plan{Management: Managed, Dir: base}).ManagedParents() {
			all = append(all, handover{path: parent, dirsOnly: true})
		}
	}
	for _, s := range c.handedDirs() {
		for _, name := range []string{".relay", ".fetch", ".each"} {
			all = append(all, handover{path: filepath.Join(s.dir, name), noFollow: true, hasQueues: name == ".relay" && !s.isInbox})
		}
		if c.Owner.Name == ServiceUser {
			all = append(all, handover{path: s.dir, dirsOnly: !s.isInbox})
		}
	}
	for _, h := range all {
		h.from, h.to = c.Owner, c.NewOwner
		if err := in.handOver(h); err != nil {
			return fmt.Errorf("give %s to the user %s: %w", h.path, h.to.Name, err)
		}
	}
	return nil
}
