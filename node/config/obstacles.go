package config

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// ObstaclesFor returns what would keep a node with this configuration from working on this machine
// now: missing directories, files that the account may not use, and unavailable addresses. A nil
// account is the caller's own. If an address is unavailable, ObstaclesFor calls the function
// "running" to ask whether the node is already running. If so, the node presumably holds its own
// ports, and no address is reported. ObstaclesFor changes nothing, but binds each port for a
// moment.
func (c Config) ObstaclesFor(ctx context.Context, account *Account, running func() bool) Problems {
	ps, view := &Problems{}, c.openView()
	defer view.close()
	if account == nil {
		c.checkAccess(ps, view, spool.UserName(), "this user", "if the node runs as another user, check with --user")
	} else if err := account.run(func() {
		c.checkAccess(ps, view, account.Name, "user "+account.Name, "under systemd, you can instead add the user to a group with SupplementaryGroups")
		c.checkFiles(ps, "user "+account.Name)
	}); err != nil {
		ps.add(position{file: c.File}, "run the check as that user", "the permissions of user %s were not tested: %v", account.Name, err)
	}
	if busy := c.checkBindable(ctx); len(busy) > 0 && !running() {
		*ps = append(*ps, busy...)
	}
	return ps.sorted(c.File)
}

// checkAccess tests the calling thread's access to every configured directory. subject names
// the user in a sentence, and hint completes the remedy.
func (c Config) checkAccess(ps *Problems, view serviceView, user, subject, hint string) {
	c.checkManagedAccess(ps, view, user, subject)
	known := c.knownDirectories()
	for _, u := range c.directories() {
		if _, err := os.Stat(u.path); errors.Is(err, os.ErrNotExist) && u.role != roleDataDir {
			if known[u.path] || !c.isManaged(u.path) { // the node creates a new managed directory
				ps.add(u.at, "mount, restore or create it; the node waits for it", "%s %s does not exist", u.role, u.path)
			}
			continue
		}
		if !view.checkOpened(ps, u) {
			continue
		}
		for _, path := range managedPaths(u) {
			if err := view.checkWritable(path); err != nil {
				ps.addText(u.at, message.Format("%s; %s", accessRemedy(user, u), hint), "%s: %s cannot read and write %s: %v", u.role, subject, path, cause(err))
				(*ps)[len(*ps)-1].Inaccessible = u.path
				break // the other paths most likely have the same cause
			}
		}
	}
}

// accessRemedy returns the command that lets a user work in a directory. The data directory has secrets, so
// it is not shared.
func accessRemedy(user string, u directory) message.Text {
	if u.role == roleDataDir || runtime.GOOS != "linux" {
		return message.Of("give the user access")
	}
	return message.Format("give the user access with %s", message.Grant(user, u.path))
}

// checkFiles tests whether the calling thread may read the files that Load has read.
func (c Config) checkFiles(ps *Problems, subject string) {
	for _, path := range c.configFiles() {
		if errors.Is(checkReadable(path), os.ErrPermission) {
			ps.add(position{file: c.File}, "let the user or its group read the file", "%s cannot read %s", subject, path)
		}
	}
}

// configFiles returns the files that the node reads at the start.
func (c Config) configFiles() []string {
	files := []string{c.File, c.Network.Static, c.Security.KeyFile, c.Security.TokenFile, c.Security.HTTPS.CertFile, c.Security.HTTPS.KeyFile}
	for _, w := range c.Notify {
		files = append(files, w.URLFile)
	}
	return slices.DeleteFunc(files, func(path string) bool { return path == "" })
}

// managedPaths returns a directory and the existing paths that the node created in it: two levels of
// data_dir, or the direct entries of a spool's .relay. It does not list queued files. For a missing
// data_dir it returns the nearest existing ancestor, in which the node would create it.
func managedPaths(u directory) []string {
	if u.role != roleDataDir {
		return append([]string{u.path}, withEntries(filepath.Join(u.path, relayDir))...)
	}
	top := u.path
	for !exists(top) && top != filepath.Dir(top) {
		top = filepath.Dir(top)
	}
	if top != u.path {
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

func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}
