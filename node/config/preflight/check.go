package preflight

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Check describes how a node would run on this machine.
type Check struct {
	Config config.Config
	User   *userdb.User  // from [Account]; nil is the caller
	Unit   *service.Unit // nil outside the service's sandbox
	// MayBeUnmounted makes ProbeSpools accept a directory that denies access, which a bare mount point often does.
	MayBeUnmounted bool
}

// Account returns the user that runs the node, or nil if that is the caller.
//
// name is a user name or id. If it is empty and the caller is root, the user is the owner of
// data_dir. The groups come from the user database and from the service. Only root on Linux can name another user.
func Account(ctx context.Context, c config.Config, name string) (*userdb.User, error) {
	canSwitch := perm.IsSupported && os.Geteuid() == 0
	gid := -1
	if name == "" {
		var uid int
		info, _ := os.Stat(c.DataDir) // without it, the owner is unknown
		if uid, gid = perm.IDs(info); uid <= 0 || !canSwitch {
			return nil, nil
		}
		name = strconv.Itoa(uid)
	}
	u, err := userdb.Lookup(name)
	switch {
	case err != nil || u.UID == os.Geteuid():
		return nil, err
	case !canSwitch:
		return nil, errors.New("only root on Linux can test the permissions of another user; run the command as that user")
	case u.IsUnlisted && gid >= 0: // as in a container
		u.GID = gid
	}
	service.Local().AddGroups(ctx, u)
	return u, nil
}

// Problems returns what would keep the node from working now: missing directories, files that the user may not use,
// directories that fail the node's probes, and unavailable addresses. A running node presumably holds its own ports, so
// no address is reported for it. Problems leaves nothing behind, but creates hidden files and binds each port for a
// moment.
func (c Check) Problems(ctx context.Context) config.Problems {
	ps, usable := c.accessProblems()
	ps = append(ps, c.ProbeSpools(func(p config.SpoolProbe) bool {
		return !slices.ContainsFunc(p.Paths, func(path string) bool { return !usable[path] })
	})...)
	if lost := FindLostUser(c.Config, c.Unit); lost != nil {
		ps.Add(c.Config.At(), lost.Remedy(), "%s", lost.Reason())
	}
	if c.Unit.ReadsAll() {
		if err := service.CheckHardLinks(); err != nil && !errors.Is(err, os.ErrPermission) {
			ps.Add(c.Config.At(), message.Of("the service does not start until then"), "%v", err)
		}
	}
	ps = append(ps, c.privilegedPorts()...)
	if busy := checkBindable(ctx, c.Config); len(busy) > 0 && !IsLocked(filepath.Join(c.Config.DataDir, datadir.LockFile)) {
		ps = append(ps, busy...)
	}
	return ps.Sorted(c.Config.File)
}

// InaccessibleDirs returns the configured directories whose permissions keep the user out.
func (c Check) InaccessibleDirs() (dirs []string) {
	problems, _ := c.accessProblems()
	for _, p := range problems {
		if p.Inaccessible != "" {
			dirs = append(dirs, p.Inaccessible)
		}
	}
	return dirs
}

// accessProblems also returns the directories in which the user can write.
func (c Check) accessProblems() (_ config.Problems, usable map[string]bool) {
	a := access{
		Config:   c.Config,
		unit:     cmp.Or(c.Unit, &service.Unit{}),
		own:      disk.NewOwn(c.Config.OwnPaths()),
		mounts:   map[string]*os.File{},
		rejected: map[string]error{},
	}
	a.usable = map[string]bool{}
	for _, path := range slices.Concat(a.WritableDirs(), a.CopiedDirs()) { // with the caller's permissions, as systemd does with root's
		if dir := cmp.Or(a.unit.MountOf(path), a.unit.ForReading().MountOf(path)); dir != "" && a.mounts[dir] == nil {
			f, err := safepath.OpenDir(dir)
			if safepath.IsRejectedLink(err) {
				a.rejected[path] = err
			}
			if err == nil { // otherwise the test of the path itself fails
				defer func() { _ = f.Close() }() // only read
				a.mounts[dir] = f
			}
		}
	}
	if c.User == nil {
		a.user = userdb.OwnName()
		a.subject = "this user"
		a.chownRemedy = OtherUserRemedy(c.Config, os.Geteuid())
		a.checkDirs("if the node runs as another user, check with --user")
		return a.problems, a.usable
	}
	a.user = c.User.Name
	a.subject = "user " + c.User.Name
	a.chownRemedy = OtherUserRemedy(c.Config, c.User.UID)
	if err := c.asUser(func() {
		a.checkDirs("under systemd, you can instead add the user to a group with SupplementaryGroups")
		a.checkFiles()
	}); err != nil {
		a.problems.Add(a.At(), message.Of("run the check as that user"), "the permissions of %s were not tested: %v", a.subject, err)
	}
	return a.problems, a.usable
}

// access tests the calling thread's access to the file system as the node sees it.
type access struct {
	config.Config
	unit          *service.Unit
	own           *disk.Own
	rejected      map[string]error    // the directories that root does not mount because of a symbolic link
	mounts        map[string]*os.File // the directories that systemd mounts into the sandbox, by path
	user, subject string              // subject names the user in a sentence
	chownRemedy   string              // from [OtherUserRemedy]
	problems      config.Problems
	usable        map[string]bool // the writable directories without a problem
}

// checkDirs tests every configured directory. hint completes the remedy.
func (a *access) checkDirs(hint string) {
	a.checkManagedParents()
	known := a.OpenedDirs()
	for _, u := range a.Directories() {
		if _, err := os.Stat(u.Path); errors.Is(err, os.ErrNotExist) && u.Role != config.RoleDataDir {
			if known[u.Path] || !a.isManaged(u.Path) { // the node creates a new managed directory
				a.problems.Add(u.At, message.Of("mount, restore or create it; the node waits for it"), "%s %s does not exist", u.Role, u.Path)
			}
			continue
		}
		if err := a.checkRoute(u); err != nil {
			reason, _ := message.Explain(config.Cause(err)) // without the path, and possibly without the remedy
			_, remedy := message.Explain(err)
			a.problems.Add(u.At, remedy, "%s %s: %s", u.Role, u.Path, reason)
			continue
		}
		if u.Role == config.RoleCopy {
			a.checkCopied(u)
			continue
		}
		if !a.checkSandbox(u) {
			continue
		}
		before := len(a.problems)
		for _, path := range ownPaths(u) {
			if err := a.checkWritable(path); mount.IsUnreachable(err) {
				a.problems.Add(u.At, message.Of("repair its disk or share, and mount it again"), "%s %s is unreachable: %v", u.Role, u.Path, config.Cause(err))
				break
			} else if err != nil {
				a.problems.Add(u.At, a.remedy(u, path, hint), "%s: %s cannot read and write %s: %v", u.Role, a.subject, path, config.Cause(err))
				a.problems[len(a.problems)-1].Inaccessible = u.Path
				break // the other paths most likely have the same cause
			}
		}
		a.usable[u.Path] = len(a.problems) == before
	}
}

// checkRoute returns an error if the path of a directory has a link that the node does not follow, or leads to the node's
// own files.
func (a *access) checkRoute(u config.Directory) error {
	if err := a.rejected[u.Path]; err != nil {
		return err
	}
	open := disk.Open
	if u.Role != config.RoleDataDir {
		open = a.own.Wrap(open)
	}
	dir, err := open(u.Path)
	if err == nil {
		return dir.Close()
	}
	if safepath.IsRejectedLink(err) || disk.IsOwn(err) {
		return err
	}
	return nil // the tests of the permissions report it
}

// remedy returns the remedy for a denied path, which is the directory u or one of the node's own files in it.
func (a *access) remedy(u config.Directory, path, hint string) message.Text {
	if a.chownRemedy != "" && path != u.Path {
		return message.Of(a.chownRemedy)
	}
	remedy := message.Of("give the user access")
	if u.Role != config.RoleDataDir && perm.IsSupported { // the data directory has secrets, so it is not shared
		remedy = message.Format("give the user access with %s", message.Grant(a.user, u.Path))
	}
	remedy = message.First(message.Of(mount.AccessRemedy(u.Path, a.user)), remedy)
	return message.Format("%s; %s%s", remedy, hint, mount.VolumeHint(u.Path, a.user))
}

// isManaged reports whether a path names a managed outbox or inbox.
func (a *access) isManaged(path string) bool {
	return slices.ContainsFunc(a.Uploaders, func(u config.Uploader) bool { return u.Managed && u.Spool == path }) ||
		slices.ContainsFunc(a.Collectors, func(col config.Collector) bool { return col.Managed && col.Spool == path })
}

// checkManagedParents tests whether the directory of a new cluster could be created.
func (a *access) checkManagedParents() {
	at := a.At("managed.base_dir")
	for _, dir := range a.Managed.Parents() {
		tested := dir
		if !config.Exists(dir) {
			tested = a.Managed.BaseDir
		}
		if !a.checkSandbox(config.Directory{Role: "the directory", Path: dir, Resolved: config.Resolve(dir), At: at}) {
			continue
		}
		if err := a.checkWritable(tested); err != nil {
			add := message.Run("add").With("--config", message.Path(a.File)).AsRoot()
			a.problems.Add(at, message.Format("give it to the user %s, as with %s", a.user, add.Mention()),
				"%s cannot create the directories of new clusters in %s: %v", a.subject, dir, config.Cause(err))
			a.problems[len(a.problems)-1].Inaccessible = dir
		}
	}
}

// checkFiles tests the files that the loader has read.
func (a *access) checkFiles() {
	files := a.Files()
	for _, u := range a.Uploaders {
		if u.ExcludeFrom == nil {
			continue
		}
		path := u.ExcludeFrom.Path
		if unit := a.unit.ForReading(); unit.Hides(path) {
			a.problems.Add(a.At(), message.Format("move the file to %s", filepath.Dir(a.File)), "exclude_from: %s is hidden by the service's sandbox", path)
		} else if !a.unit.ReadsAll() || safepath.ReadsAll() { // only root can test with the service's capability
			files = append(files, a.throughMount(unit, path))
		}
	}
	for _, path := range files {
		if errors.Is(perm.CheckReadable(path), os.ErrPermission) {
			a.problems.Add(a.At(), message.Of("let the user or its group read the file"), "%s cannot read %s", a.subject, path)
		}
	}
}

// checkWritable is perm.CheckWritable without the ancestors that the service never passes.
func (a *access) checkWritable(path string) error {
	return perm.CheckWritable(a.throughMount(a.unit, path))
}

// throughMount returns a path that skips the ancestors which the sandbox covers.
func (a *access) throughMount(unit *service.Unit, path string) string {
	if dir := unit.MountOf(path); a.mounts[dir] != nil {
		return fmt.Sprintf("/proc/self/fd/%d/.%s", a.mounts[dir].Fd(), strings.TrimPrefix(path, dir))
	}
	return path
}

// checkSandbox reports whether the sandbox lets the service write to a directory, and records a problem otherwise.
func (a *access) checkSandbox(u config.Directory) bool {
	switch {
	case a.unit.Hides(u.Path) || a.unit.Hides(u.Resolved):
		a.problems.AddSandboxed(u, "hidden by")
	case a.unit.IsReadOnly(u.Resolved):
		a.problems.AddSandboxed(u, "read-only in")
	default:
		return true
	}
	return false
}

// ownPaths returns a directory and the existing paths that the node created in it: two levels of
// data_dir, or the direct entries of a spool's .relay. It does not list queued files. For a missing
// data_dir it returns the nearest existing ancestor, in which the node would create it.
func ownPaths(u config.Directory) []string {
	if u.Role != config.RoleDataDir {
		return append([]string{u.Path}, withEntries(filepath.Join(u.Path, ".relay"))...)
	}
	top := config.NearestExisting(u.Path)
	if top != u.Path {
		return []string{top}
	}
	paths := []string{top}
	for _, path := range withEntries(top)[1:] {
		paths = append(paths, withEntries(path)...)
	}
	return paths
}

// withEntries returns path and, for a directory, its direct entries. It ignores read errors,
// because the access check of the directory reports them.
func withEntries(path string) []string {
	paths := []string{path}
	entries, _ := os.ReadDir(path)
	for _, e := range entries {
		paths = append(paths, filepath.Join(path, e.Name()))
	}
	return paths
}
