package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// relayDir is the spool's private directory inside an outbox or inbox. No configured directory may
// be inside it.
const relayDir = ".relay"

// Roles of a directory, worded as they appear in messages.
const (
	roleOutbox  = "the outbox"
	roleInbox   = "the inbox"
	roleArchive = "the archive"
	RoleDataDir = "data_dir"
)

// Directory is a configured directory and its role.
type Directory struct {
	Role      string // roleOutbox, roleInbox, roleArchive, RoleCopy or RoleDataDir
	Path      string // as configured, absolute
	Resolved  string // with symbolic links resolved, as far as the path exists
	At        Position
	keep      time.Duration     // retention time of an archive
	recursive bool              // the role includes subdirectories
	hung      bool              // its disk does not respond, so it must not be accessed
	clusters  []fsm.ClusterName // the cluster of an inbox, or the clusters that a copied directory reaches
	// ancestors describes the directory and each of its ancestors. It is read once, because every
	// pair of directories is compared.
	ancestors []pathInfo
}

// pathInfo is a resolved path and its file information. info is nil if the path does not exist.
type pathInfo struct {
	path string
	info fs.FileInfo
}

// sameAs reports whether two paths are the same directory.
func (p pathInfo) sameAs(q pathInfo) bool {
	if SamePath(p.path, q.path) {
		return true
	}
	return p.info != nil && q.info != nil && os.SameFile(p.info, q.info)
}

// locate returns the directory at a resolved path, with only Resolved and ancestors set.
func locate(resolved string) Directory {
	u := lexical(resolved)
	for i, dir := range u.ancestors {
		u.ancestors[i].info, _ = os.Stat(dir.path) // a missing directory is compared by its path
	}
	return u
}

// lexical is like locate, but does not access the disk.
func lexical(path string) Directory {
	u := Directory{Resolved: path}
	for dir := path; ; dir = filepath.Dir(dir) {
		u.ancestors = append(u.ancestors, pathInfo{path: dir})
		if dir == filepath.Dir(dir) {
			return u
		}
	}
}

// checkDirectories validates the configured directories. They must exist, and two roles must not
// share a directory, even under different paths.
func (c Config) checkDirectories(ps *Problems) {
	dirs := c.Directories()
	known := c.OpenedDirs()
	for i, u := range dirs {
		from := len(*ps)
		isSpool := c.checkState(ps, u, known[u.Path] || c.source.draft.creates(u.Path))
		c.checkPlace(ps, u)
		if u.Role != RoleDataDir && !isInRelayDir(u.Path) {
			ps.markFaults(from, u.Path)
		}
		if isSpool {
			continue
		}
		for _, v := range dirs[:i] {
			if message, remedy := collision(u, v); message != "" {
				ps.add(u.At, remedy, "%s%s", message, onLine(v.At))
				ps.markFaults(len(*ps)-1, stoppedByCollision(u, v, known)...)
				if c.source.probes == nil || (*ps)[len(*ps)-1].stops == [2]string{} {
					break // after a tolerated fault, a further collision may stop other directories
				}
			}
		}
	}
	c.checkOwnFiles(ps, dirs)
}

// checkState validates one directory. It reports whether an archive with keep is an outbox or inbox.
func (c Config) checkState(ps *Problems, u Directory, known bool) (isSpool bool) {
	if u.hung {
		ps.add(u.At, "check the kernel log for a failing device or a lost mount", "the disk of %s %s does not respond", u.Role, u.Path)
		return false
	}
	if u.Role == roleInbox {
		if isRejected := c.checkInboxFileSystem(ps, u); isRejected {
			return false
		}
	}
	if u.Role != RoleDataDir {
		checkExists(ps, u, known)
	} else if info, err := os.Stat(u.Path); err == nil && !info.IsDir() {
		ps.add(u.At, "use the path of a directory", "data_dir %s is not a directory", u.Path)
	}
	if isInRelayDir(u.Resolved) {
		ps.add(u.At, "use another directory", "%s %s is inside a %s directory, which is reserved for an outbox's or inbox's own state", u.Role, u.Path, relayDir)
	}
	if _, err := os.Lstat(filepath.Join(u.Resolved, relayDir)); err == nil && u.keep != 0 {
		ps.add(u.At, "use a dedicated directory for the archive", "the archive %s contains %s, so it is an outbox or inbox, possibly of another node, and keep would delete its files", u.Path, relayDir)
		return true
	}
	return false
}

func isInRelayDir(path string) bool {
	return slices.ContainsFunc(strings.Split(filepath.ToSlash(path), "/"), func(name string) bool { return SamePath(name, relayDir) })
}

// Directories lists every directory that the configuration names.
func (c Config) Directories() []Directory {
	var dirs []Directory
	add := func(role, path string, recursive bool, at Position, clusters ...fsm.ClusterName) {
		if path != "" {
			u := lexical(path)
			u.hung = c.source.probes.isHung(path)
			if !u.hung && !isBehindRejectedLink(path) { // such a link must not make another directory collide
				u = locate(Resolve(path))
			}
			u.Role = role
			u.Path = path
			u.At = at
			u.recursive = recursive
			u.clusters = clusters
			dirs = append(dirs, u)
		}
	}
	add(RoleDataDir, c.DataDir, false, c.At("data_dir"))
	for i, u := range c.Uploaders {
		path := fmt.Sprintf("uploaders[%d]", i)
		add(roleOutbox, u.ListedSpool(), u.Subdirectories, c.At(path+".spool", path))
		add(RoleCopy, u.Copy, u.Subdirectories, c.At(path+".copy", path), u.Nexthop.Clusters()...)
	}
	for i, col := range c.Collectors {
		path := fmt.Sprintf("collectors[%d]", i)
		add(roleInbox, col.Spool, col.HasDirectories(), c.At(path+".spool", path), col.Cluster)
	}
	for i, u := range c.Uploaders {
		path := fmt.Sprintf("uploaders[%d]", i)
		add(roleArchive, u.ListedArchive(), u.Subdirectories && u.Keep > 0, c.At(path+".after.archive", path+".after", path))
		if u.ListedArchive() != "" {
			dirs[len(dirs)-1].keep = u.Keep
		}
	}
	if !slices.ContainsFunc(c.Uploaders, func(u Uploader) bool { return u.Managed }) { // otherwise it is listed above
		add(roleArchive, c.Managed.Archive, false, c.At("managed.archive"))
	}
	followCopies(dirs)
	return dirs
}

func isBehindRejectedLink(path string) bool {
	_, err := safepath.Stat(path)
	return safepath.IsRejectedLink(err)
}

// OpenedDirs returns the directories that the node has opened before, according to
// datadir.DirectoriesFile. If that file cannot be read, no directory is known.
func (c Config) OpenedDirs() map[string]bool {
	var file struct {
		Directories map[string]json.RawMessage `json:"directories"`
	}
	raw, err := os.ReadFile(filepath.Join(c.DataDir, "directories.json"))
	if err != nil || json.Unmarshal(raw, &file) != nil {
		return nil
	}
	known := map[string]bool{}
	for path := range file.Directories {
		known[path] = true
	}
	for _, u := range c.Uploaders {
		if known[u.Spool] {
			known[u.Dir()] = true
		}
	}
	return known
}

// checkExists rejects a path that is not a directory. known says that the node has opened the
// directory before. Such a directory may be missing without an error: its file system may not be
// mounted yet, and the node waits for it.
func checkExists(ps *Problems, u Directory, known bool) {
	info, err := os.Stat(u.Path)
	switch {
	case err != nil && known:
	case err != nil && mount.IsHidden(u.Path):
		ps.AddSandboxed(u, "hidden by")
	case errors.Is(err, fs.ErrNotExist) && u.Role == RoleCopy:
		ps.add(u.At, "mount it, or correct the path", "%s %s does not exist", u.Role, u.Path)
	case errors.Is(err, fs.ErrNotExist):
		ps.add(u.At, "create it with: "+message.BySystem(sudoFor(u.Path)+"mkdir -p ", "mkdir ")+ShellWord(u.Path),
			"%s %s does not exist", u.Role, u.Path)
	case err != nil:
		ps.add(u.At, "make it readable for the user that runs the node", "%s %s: %v", u.Role, u.Path, Cause(err))
	case !info.IsDir():
		ps.add(u.At, "use the path of a directory", "%s %s is not a directory", u.Role, u.Path)
	}
}

// collision returns why two configured directories conflict, or "" if they do not.
func collision(u, v Directory) (message, remedy string) {
	if u.Role == RoleCopy {
		return copyCollision(u, v)
	}
	if v.Role == RoleCopy {
		return copyCollision(v, u)
	}
	if u.Role == roleArchive && v.Role == roleArchive {
		if u.keep != v.keep && (v.contains(u) || u.contains(v)) {
			return fmt.Sprintf("the archive %s is shared with another outbox that has a different keep value", u.Path), "set the same keep for both outboxes, or use separate directories"
		}
		return "", "" // two outboxes may share an archive
	}
	if u.keep != 0 && v.Role == RoleDataDir && within(u, v) {
		return fmt.Sprintf("the archive %s is data_dir or is inside it, and keep would delete the node's own files", u.Path), "use a dedicated directory for the archive"
	}
	if u.Role == roleArchive && v.Role != RoleDataDir && within(u, v) {
		// In the same directory, archived files would be relayed again or mistaken for new files.
		// In a subdirectory, a consumer that scans recursively would find them.
		return fmt.Sprintf("the archive %s is %s or is inside it", u.Path, v.Role), "use a directory outside all outboxes and inboxes"
	}
	if !sameDir(u, v) {
		for _, p := range [][2]Directory{{u, v}, {v, u}} {
			if in, out := p[0], p[1]; out.contains(in) {
				return fmt.Sprintf("%s %s is inside %s %s, which includes its subdirectories", in.Role, in.Path, out.Role, out.Path), "use a directory outside it"
			}
		}
		return "", ""
	}
	if u.Role == roleInbox && v.Role == roleOutbox {
		return fmt.Sprintf("the inbox %s is also an outbox, so files would be relayed in an endless loop", u.Path), "use separate directories"
	}
	return fmt.Sprintf("%s %s is already used as %s", u.Role, u.Path, v.Role), "use separate directories"
}

// contains reports whether the files in v also belong to u.
func (u Directory) contains(v Directory) bool { return sameDir(v, u) || (u.recursive && within(v, u)) }

// within reports whether u is v or is below v. It compares file identities as well as paths, so it
// handles bind mounts and case-insensitive file systems.
func within(u, v Directory) bool { return slices.ContainsFunc(u.ancestors, v.ancestors[0].sameAs) }

// sameDir reports whether u and v are the same directory.
func sameDir(u, v Directory) bool { return u.ancestors[0].sameAs(v.ancestors[0]) }

// Resolve resolves the symbolic links in the part of a path that exists.
func Resolve(path string) string {
	if resolved, err := safepath.RealPath(path); err == nil {
		return resolved
	}
	parent := filepath.Dir(path)
	if parent == path {
		return path
	}
	return filepath.Join(Resolve(parent), filepath.Base(path))
}
