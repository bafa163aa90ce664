package setup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// connectorDirs returns the directories that hold the options and credentials of the templates' instances.
func connectorDirs(configFile string) (dirs []string) {
	for _, name := range service.Connectors() {
		dirs = append(dirs, filepath.Join(filepath.Dir(configFile), name))
	}
	return dirs
}

func hasConnectors(configFile string) bool {
	return slices.ContainsFunc(connectorDirs(configFile), func(dir string) bool {
		instances, _ := os.ReadDir(dir) // only the package creates it
		return len(instances) > 0
	})
}

// settings returns what the service needs after the change.
func (c *Change) settings() service.Settings {
	s := service.Settings{DataDir: c.dataDir, Closed: c.closedOutboxes(), Former: c.formerDirs(), MountPoints: service.MountPoints(c.Unit)}
	s.ReadsAll = c.readsAll
	wasChosen := c.Unit != nil && c.Unit.UserFile == c.dropIn
	isChosen := c.isUserChosen || wasChosen
	if user := c.User(); user != nil && !c.isUserOverridden() && (user.Name != service.User || isChosen) {
		s.User = user
	}
	if address := LocalAddress(c.Next.HTTP); address != defaultLocalAddress {
		s.Address = address
	}
	for _, dir := range c.Next.WritableDirs() {
		if dir != c.Next.DataDir {
			s.Dirs = append(s.Dirs, c.pathsToOpen(s, dir)...)
		}
	}
	for _, dir := range c.Next.CopiedDirs() {
		s.Copied = append(s.Copied, c.pathsToOpen(s, dir)...)
	}
	for _, dir := range c.formerStaging {
		s.Dirs = append(s.Dirs, c.pathsToOpen(s, dir)...)
	}
	for _, moved := range c.Moved { // the inbox reads its ledger at the previous path
		if !isBelow(moved.Path, s.Dirs...) {
			s.Dirs = append(s.Dirs, moved.Path)
		}
	}
	return s
}

// pathsToOpen returns the paths that the sandbox must open for a configured directory, which may be a symbolic link.
func (c *Change) pathsToOpen(s service.Settings, dir string) []string {
	target, err := LocalDir(dir)
	switch {
	case err != nil || target == dir || c.Next.HasFault(dir):
		return []string{dir}
	case s.AvoidedMount(target) != "" && !service.IsPrivate(dir): // systemd would follow the link into that mount
		return []string{target}
	}
	return []string{dir, target}
}

// changedDropIns returns the drop-ins of the node and the templates whose settings change.
// A file without text must be removed.
func (c *Change) changedDropIns() (changed []file, _ error) {
	if c.dropIn == "" {
		return nil, nil
	}
	if c.Lost != nil && c.NewOwner == nil {
		return nil, fmt.Errorf("%s; %s", c.Lost.Reason(), c.Lost.Remedy())
	}
	node := c.settings()
	if err := node.Validate(); err != nil {
		return nil, err
	}
	if node.User != nil && node.User.IsUnlisted {
		return nil, fmt.Errorf("systemd cannot run the service as the user id %d, which has no account; "+
			"check the name service, choose another --user, or run: sudo useradd --no-create-home --uid %[1]d relay-%[1]d", node.User.UID)
	}
	for _, path := range service.DropIns(c.dropIn) {
		old, err := readRegular(path)
		if err != nil {
			return nil, err
		}
		text := node.DropIn()
		if path != c.dropIn {
			text = c.connectorSettings(node, old).DropIn()
		}
		if text != "" {
			text = "# Written by bucket-relay init, join, add or close. Make your own changes with systemctl edit.\n" + text
		}
		if !slices.Equal(settingsOf(old), settingsOf(text)) {
			changed = append(changed, file{path: path, text: text})
		}
	}
	return changed, nil
}

// connectorSettings gives a template the node's user and directories, except the data directory. Instances that already
// run as the packaged user keep it, because it owns their credentials.
func (c *Change) connectorSettings(node service.Settings, old string) service.Settings {
	keepsUser := hasConnectors(c.Config.File) && c.NewOwner == nil && !strings.Contains(old, "\nUser=")
	isPackagedUser := node.User != nil && node.User.Name == service.User
	if keepsUser || isPackagedUser {
		node.User = nil
	}
	return service.Settings{User: node.User, Dirs: node.Dirs, MountPoints: node.MountPoints}
}

// settingsOf returns the lines of a drop-in without comments, sorted.
func settingsOf(text string) []string {
	return slices.DeleteFunc(slices.Sorted(strings.Lines(text)), func(line string) bool { return line[0] == '#' })
}

// writeDropIns replaces the drop-ins, and removes the obsolete drop-ins.
func (c *Change) writeDropIns(in *installer) error {
	files, err := c.changedDropIns()
	if err != nil {
		return err
	}
	for _, f := range files {
		old, err := readRegular(f.path)
		if err != nil {
			return err
		}
		if err := in.makeDir(filepath.Dir(f.path), 0o755, nil); err != nil {
			return err
		}
		if err := putDropIn(f.path, f.text); err != nil {
			return err
		}
		in.undo = append(in.undo, func() error { return putDropIn(f.path, old) })
		if f.text != "" {
			in.result.Written = append(in.result.Written, f.path)
		}
	}
	return nil
}

func putDropIn(path, text string) error {
	if text == "" {
		return safepath.Remove(path)
	}
	return safepath.ReplaceFile(path, []byte(text), 0o644, -1, -1) // systemd warns about a unit that is not public
}

// SandboxPaths returns the directories that the plan's drop-in opens.
func (p Plan) SandboxPaths() []string {
	dirs := append([]string{p.Archive}, p.ManagedParents()...)
	for _, s := range slices.Concat(p.listedOutboxes(), p.listedInboxes()) {
		dirs = append(dirs, s.Path)
	}
	return service.Settings{DataDir: p.DataDir, Dirs: dirs, MountPoints: service.MountPoints(nil)}.Opened()
}

// The drop-in records the closed directories, because the node's user can edit the node's own records.

// closedOutboxes returns the former outboxes that the service still watches after the change. It does not access an
// attached disk or share, which may hang or be unmounted.
func (c *Change) closedOutboxes() []string {
	if c.Unit == nil || !c.isTrusted() {
		return nil
	}
	known := slices.Clone(c.Unit.Closed)
	attached := service.MountPoints(c.Unit)
	for _, u := range c.Config.ListedUploaders() {
		known = append(known, u.Spool)
	}
	slices.Sort(known)
	return slices.DeleteFunc(slices.Compact(known), func(dir string) bool {
		if isBelow(dir, c.Next.WritableDirs()...) || slices.Contains(c.Next.CopiedDirs(), dir) || slices.Contains(c.formerStaging, dir) {
			return true
		}
		return !isBelow(dir, attached...) && !isRealSpool(dir)
	})
}

// CanWatch reports whether the node can still count the files of an outbox after it is closed.
func (c *Change) CanWatch(outbox string) bool {
	return c.Unit == nil || !service.IsPrivate(outbox) || !isBelow(outbox, service.MountPoints(c.Unit)...)
}

// isRealSpool reports whether a path has no symbolic links, and leads to a present or former outbox or inbox.
func isRealSpool(dir string) bool {
	resolved, err := LocalDir(dir)
	return err == nil && resolved == dir && exists(filepath.Join(dir, ".relay"))
}

// formerDirs returns the other directories that the node no longer uses after the change. A missing directory stays
// in the list, because its disk may return.
func (c *Change) formerDirs() []string {
	if c.Unit == nil {
		return nil
	}
	known := slices.Concat(c.Unit.Former, c.Unit.Closed)
	if c.isTrusted() {
		known = append(known, c.Config.WritableDirs()...)
	}
	slices.Sort(known)
	current := slices.Concat(c.Next.WritableDirs(), c.closedOutboxes())
	return slices.DeleteFunc(slices.Compact(known), func(dir string) bool { return slices.Contains(current, dir) })
}

// findClosed sorts the closed directories into c.closed, which a new user takes over, and c.unavailable.
func (c *Change) findClosed() {
	outboxes := c.closedOutboxes()
	attached := service.MountPoints(c.Unit)
	dirs := slices.Concat(outboxes, c.formerDirs(), c.unusedManagedDirs())
	unreachable := mount.Probe(dirs)
	c.closed = nil
	c.unavailable = nil
	for _, dir := range dirs {
		if unreachable[dir] != nil || (isBelow(dir, attached...) && !exists(dir)) {
			c.unavailable = append(c.unavailable, dir)
		} else if resolved, err := LocalDir(dir); err == nil && isDir(resolved) {
			isWatched := slices.Contains(outboxes, dir) && exists(filepath.Join(dir, ".relay"))
			c.closed = append(c.closed, sharing{dir: resolved, isInbox: hasLedger(resolved), isUnused: !isWatched})
		}
	}
}

// unusedManagedDirs returns the managed directories for which the site has lost its rights.
func (c *Change) unusedManagedDirs() (dirs []string) {
	if archive := c.Next.Managed.Archive; archive != "" {
		dirs = append(dirs, archive)
	}
	for _, parent := range c.Next.Managed.Parents() {
		entries, _ := os.ReadDir(parent) // the handover of the parent reports the error
		for _, e := range entries {
			if dir := filepath.Join(parent, e.Name()); e.IsDir() && isRealSpool(dir) {
				dirs = append(dirs, dir)
			}
		}
	}
	used := sharingsOf(c.Next, nil)
	return slices.DeleteFunc(dirs, func(dir string) bool {
		return slices.ContainsFunc(used, func(s sharing) bool { return s.dir == dir })
	})
}

// SkippedDirs describes the closed directories that a change of user cannot reach.
func (c *Change) SkippedDirs() (all []string) {
	for _, dir := range c.unavailable {
		all = append(all, fmt.Sprintf("The closed directory %s is not available, so %s keeps any files and access there. If it still exists, mount it first.",
			dir, c.Owner.Name))
	}
	return all
}

func hasLedger(dir string) bool { return exists(filepath.Join(dir, ".relay", "ledger.db")) }
