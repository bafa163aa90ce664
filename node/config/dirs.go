package config

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/machine/service"
	"github.com/bucket-relay/bucket-relay/spool/disk"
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

// HasOpened reports whether the node has ever opened a directory.
func (c Config) HasOpened(dir string) bool { return c.OpenedDirs()[dir] }

// WritableDirs returns the directories in or below which the node writes, sorted.
func (c Config) WritableDirs() []string {
	dirs := append(c.Managed.Parents(), c.DataDir, c.Managed.Archive)
	for _, u := range c.ListedUploaders() {
		dirs = append(dirs, u.ListedSpool(), u.ListedArchive())
	}
	for _, col := range c.ListedCollectors() {
		dirs = append(dirs, col.Spool)
	}
	slices.Sort(dirs)
	return slices.DeleteFunc(slices.Compact(dirs), func(dir string) bool { return dir == "" })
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

// StateDirs returns the names of the node's own subdirectories of data_dir. Package datadir describes them.
func StateDirs() []string { return []string{"raft", "history", "previous", CopiesDir} }

// OwnPaths lists the files and directories that the node must neither send nor publish into. The service's configuration
// directory counts as a whole, because it also has the credentials of each, fetch and work.
func (c Config) OwnPaths() disk.OwnPaths {
	paths := disk.OwnPaths{Home: disk.OwnDir{Path: c.DataDir, Subdirs: StateDirs()}}
	serviceDir := filepath.Dir(service.Paths().ConfigFile)
	for _, file := range c.Files() {
		file = absolute("", file)
		paths.Files = append(paths.Files, file)
		if SamePath(filepath.Dir(file), serviceDir) {
			paths.Config = disk.OwnDir{Path: serviceDir, Subdirs: append(service.Connectors(), service.Worker)}
		}
	}
	return paths
}

// checkOwnFiles rejects the directories that would endanger the node's files. A copied directory only leaves them out.
func (c Config) checkOwnFiles(ps *Problems, dirs []Directory) {
	c.checkExcludeFilePlaces(ps, dirs)
	for _, file := range c.Files() {
		holders := holdersOf(absolute("", file))
		for _, u := range dirs {
			problem, remedy := c.endangers(u, file, holders)
			if problem == "" {
				continue
			}
			ps.add(u.At, remedy, "%s is in %s", file, problem)
			if !u.asWritten().contains(lexical(filepath.Dir(absolute("", file)))) { // a link or a mount is the cause
				ps.markFaults(len(*ps)-1, u.Path)
			}
		}
	}
}

// endangers describes a directory that would endanger one of the node's files. It returns "" for any other directory.
func (c Config) endangers(u Directory, file string, holders []Directory) (problem, remedy string) {
	if u.Role == roleOutbox && (file == c.File || file == c.Network.Static) {
		if u.contains(locate(Resolve(filepath.Dir(absolute("", file))))) {
			return "the outbox and would be sent like any other file", "move the file out of the outbox"
		}
	}
	isTreeInbox := slices.ContainsFunc(c.Collectors, func(col Collector) bool { return col.Tree && col.Spool == u.Path })
	switch {
	case isTreeInbox && slices.ContainsFunc(holders, u.contains):
		return "an inbox with tree, so a sender could replace it", "move the file out of that directory"
	case u.keep != 0 && u.contains(holders[0]): // keep deletes no link
		return "the archive, and keep would delete it", "use a dedicated directory for the archive"
	}
	return "", ""
}

// holdersOf returns the directory of a file, followed by the directory of each symbolic link on the way to the file.
func holdersOf(file string) (holders []Directory) {
	for _, entry := range append([]string{Resolve(file)}, safepath.Links(file)...) {
		holders = append(holders, locate(filepath.Dir(entry)))
	}
	return holders
}

// homeNames stand for the home directory at the start of a path.
var homeNames = []string{"~", "$HOME", "${HOME}"}

// shellSyntax matches the parts of a path that a shell would expand.
var shellSyntax = regexp.MustCompile(`^~|\$[A-Za-z_{]`)

const remedyPath = "use the full path; only a leading ~ or $HOME is expanded"

// absolute makes a configured path absolute. A relative path is resolved against base, the
// directory of the configuration file, so that its meaning does not depend on the working
// directory.
func absolute(base, path string) string {
	if path == "" {
		return ""
	}
	if !filepath.IsAbs(path) {
		path = filepath.Join(base, path)
	}
	abs, err := filepath.Abs(path)
	if err != nil { // the working directory is gone; checkDirectories reports that
		return filepath.Clean(path)
	}
	return abs
}

// path is like absolute, but expands a leading ~ or $HOME to the home directory. Any other shell
// syntax is an error, because the literal path is unlikely to be intended. A path that exists as
// written is used literally, because version 0.2.0 expanded nothing and may have created such a
// directory.
func (c *Config) path(base, path string) (string, error) {
	literal := absolute(base, path)
	if !shellSyntax.MatchString(path) {
		return literal, nil
	}
	_, isNew := c.source.draft.newFile(literal)
	if _, err := os.Lstat(literal); err == nil || isNew {
		return literal, nil
	}
	for _, name := range homeNames {
		rest, ok := strings.CutPrefix(path, name)
		isWholeElement := rest == "" || os.IsPathSeparator(rest[0])
		switch {
		case !ok || !isWholeElement:
		case c.source.home == "":
			return "", fmt.Errorf("cannot expand %s because $HOME is not set", quote(path))
		default:
			return absolute("", c.source.home+rest), nil
		}
	}
	return "", fmt.Errorf("%s contains shell syntax that the node does not expand", quote(path))
}

// path reads the path of a file or directory, relative to the configuration file's directory.
func (f fileReader) path(to *string) decodeFunc {
	return func(n ast.Node, path string) {
		if text, ok := f.str(n, path); ok {
			f.setPath(to, n, path, text)
		}
	}
}

func (f fileReader) setPath(to *string, n ast.Node, path, text string) {
	full, err := f.c.path(f.base, text)
	if err != nil {
		f.problems.add(f.at(n), remedyPath, "%s: %v", settingName(path), err)
		return
	}
	*to = full
}

// pathWarnings warns about directories that are literally named ~ or $HOME, which version 0.2.0
// could create because it did not expand paths.
func (c Config) pathWarnings(ps *Problems) {
	for _, u := range c.Directories() {
		for part := range strings.SplitSeq(filepath.ToSlash(u.Path), "/") {
			if slices.Contains(homeNames, part) {
				ps.add(u.At, "stop the node, move the directory, and set its new path",
					"%s is %s, inside a directory that is literally named %s", u.Role, u.Path, part)
			}
		}
	}
}

func homeDir(env func(string) string) string {
	if home := env("HOME"); home != "" {
		return home
	}
	home, _ := os.UserHomeDir()
	return home
}

// ExpandPath expands a path from a flag in the same way as a path in the configuration. Shells do
// not expand the ~ in --data-dir=~/data. A path without shell syntax is returned unchanged.
func ExpandPath(path string, env func(string) string) (string, error) {
	if !shellSyntax.MatchString(path) {
		return path, nil
	}
	c := Config{source: source{home: homeDir(env)}}
	return c.path("", path)
}

// NearestExisting returns a path if it exists, and otherwise its nearest ancestor that does.
func NearestExisting(path string) string {
	for !Exists(path) && path != filepath.Dir(path) {
		path = filepath.Dir(path)
	}
	return path
}

// Exists reports whether a path exists, or may exist behind a directory that the caller cannot search.
func Exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}
