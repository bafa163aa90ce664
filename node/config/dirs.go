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

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/inbox"
)

// relayDir is the spool's private directory inside an outbox or inbox. No configured directory may
// be inside it.
const relayDir = ".relay"

// use is a configured directory and its role.
type use struct {
	what string // "the outbox", "the inbox", "the archive", "data_dir"
	path string // as configured, absolute
	real string // with symbolic links resolved, as far as the path exists
	at   position
	keep time.Duration // retention time of an archive
	deep bool          // the role includes subdirectories
	// chain describes the directory and each of its ancestors. It is read once, because every
	// pair of directories is compared.
	chain []place
}

// place is a resolved path and its file information. info is nil if the path does not exist.
type place struct {
	path string
	info fs.FileInfo
}

// is reports whether two places are one directory.
func (p place) is(q place) bool {
	return p.path == q.path || p.info != nil && q.info != nil && os.SameFile(p.info, q.info)
}

// locate returns the use of a resolved path, with only real and chain set.
func locate(real string) use {
	u := use{real: real}
	for dir := real; ; dir = filepath.Dir(dir) {
		info, _ := os.Stat(dir) // a missing directory is compared by its path
		u.chain = append(u.chain, place{dir, info})
		if dir == filepath.Dir(dir) {
			return u
		}
	}
}

// checkDirectories validates the configured directories. They must exist, and two roles must not
// share a directory, even under different paths.
func (c Config) checkDirectories(ps *Problems) {
	uses, known := c.directories(), c.knownDirectories()
	for i, u := range uses {
		if u.what != "data_dir" {
			checkExists(ps, u, known[u.path])
		} else if info, err := os.Stat(u.path); err == nil && !info.IsDir() {
			ps.add(u.at, "use the path of a directory", "data_dir %s is not a directory", u.path)
		}
		if u.what == "the inbox" {
			checkInboxFileSystem(ps, u)
		}
		if slices.Contains(strings.Split(filepath.ToSlash(u.real), "/"), relayDir) {
			ps.add(u.at, "use another directory", "%s %s is inside a %s directory, which is reserved for an outbox's or inbox's own state", u.what, u.path, relayDir)
		}
		if _, err := os.Lstat(filepath.Join(u.real, relayDir)); err == nil && u.keep != 0 {
			ps.add(u.at, "use a dedicated directory for the archive", "the archive %s contains %s, so it is an outbox or inbox, possibly of another node, and keep would delete its files", u.path, relayDir)
			continue
		}
		for _, v := range uses[:i] {
			if message, remedy := collision(u, v); message != "" {
				ps.add(u.at, remedy, "%s%s", message, onLine(v.at))
				break
			}
		}
	}
	c.checkOwnFiles(ps, uses)
}

// directories lists every directory that the configuration names.
func (c Config) directories() []use {
	var uses []use
	add := func(what, path string, deep bool, at position) {
		if path != "" {
			u := locate(resolve(path))
			u.what, u.path, u.at, u.deep = what, path, at, deep
			uses = append(uses, u)
		}
	}
	add("data_dir", c.DataDir, false, c.at("data_dir"))
	for i, u := range c.Uploaders {
		path := fmt.Sprintf("uploaders[%d]", i)
		add("the outbox", u.Spool, u.Subdirectories, c.at(path+".spool", path))
	}
	for i, col := range c.Collectors {
		path := fmt.Sprintf("collectors[%d]", i)
		add("the inbox", col.Spool, col.Subdirectories, c.at(path+".spool", path))
	}
	for i, u := range c.Uploaders {
		path := fmt.Sprintf("uploaders[%d]", i)
		if add("the archive", u.Archive, u.Subdirectories && u.Keep > 0, c.at(path+".after.archive", path+".after", path)); u.Archive != "" {
			uses[len(uses)-1].keep = u.Keep
		}
	}
	return uses
}

// knownDirectories returns the directories that the node has opened before, according to
// datadir.DirectoriesFile. If that file cannot be read, no directory is known.
func (c Config) knownDirectories() map[string]bool {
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
	return known
}

// checkInboxFileSystem rejects an inbox on a network or FUSE file system.
func checkInboxFileSystem(ps *Problems, u use) {
	if err, ok := errors.AsType[*spool.RemedyError](inbox.CheckFileSystem(u.path)); ok {
		ps.add(u.at, err.Remedy, "%v", err.Err)
	}
}

// checkExists rejects a path that is not a directory. A known directory may be unavailable: its
// file system may not be mounted yet, and the node waits for it.
func checkExists(ps *Problems, u use, known bool) {
	info, err := os.Stat(u.path)
	switch {
	case err != nil && known:
	case errors.Is(err, fs.ErrNotExist):
		ps.add(u.at, "create it with: mkdir -p "+u.path, "%s %s does not exist", u.what, u.path)
	case err != nil:
		ps.add(u.at, "make it readable for the user that runs the node", "%s %s: %v", u.what, u.path, cause(err))
	case !info.IsDir():
		ps.add(u.at, "use the path of a directory", "%s %s is not a directory", u.what, u.path)
	}
}

// collision returns why two uses conflict over a directory, or "" if they do not.
func collision(u, v use) (message, remedy string) {
	if u.what == "the archive" && v.what == "the archive" {
		if u.keep != v.keep && (v.has(u) || u.has(v)) {
			return fmt.Sprintf("the archive %s is shared with another outbox that has a different keep value", u.path), "set the same keep for both outboxes, or use separate directories"
		}
		return "", "" // two outboxes may share an archive
	}
	if u.keep != 0 && v.what == "data_dir" && within(u, v) {
		return fmt.Sprintf("the archive %s is data_dir or is inside it, and keep would delete the node's own files", u.path), "use a dedicated directory for the archive"
	}
	if u.what == "the archive" && v.what != "data_dir" && within(u, v) {
		// In the same directory, archived files would be relayed again or mistaken for new files.
		// In a subdirectory, a consumer that scans recursively would find them.
		return fmt.Sprintf("the archive %s is %s or is inside it", u.path, v.what), "use a directory outside all outboxes and inboxes"
	}
	if !sameDir(u, v) {
		for _, p := range [][2]use{{u, v}, {v, u}} {
			if in, out := p[0], p[1]; out.has(in) {
				return fmt.Sprintf("%s %s is inside %s %s, which includes its subdirectories", in.what, in.path, out.what, out.path), "use a directory outside it"
			}
		}
		return "", ""
	}
	if u.what == "the inbox" && v.what == "the outbox" {
		return fmt.Sprintf("the inbox %s is also an outbox, so files would be relayed in an endless loop", u.path), "use separate directories"
	}
	return fmt.Sprintf("%s %s is already used as %s", u.what, u.path, v.what), "use separate directories"
}

// has reports whether the files in v also belong to u.
func (u use) has(v use) bool { return sameDir(v, u) || u.deep && within(v, u) }

// within reports whether u is v or is below v. It compares file identities as well as paths, so it
// handles bind mounts and case-insensitive file systems.
func within(u, v use) bool { return slices.ContainsFunc(u.chain, v.chain[0].is) }

// sameDir reports whether u and v are one directory.
func sameDir(u, v use) bool { return u.chain[0].is(v.chain[0]) }

// checkOwnFiles rejects an outbox that contains the node's configuration files, because it would
// send them away. It also rejects an archive whose retention would delete the node's files.
func (c Config) checkOwnFiles(ps *Problems, uses []use) {
	for _, file := range c.ownFiles() {
		dir := locate(filepath.Dir(resolve(absolute("", file))))
		for _, u := range uses {
			if u.keep != 0 && u.has(dir) {
				ps.add(u.at, "use a dedicated directory for the archive", "%s is in the archive, and keep would delete it", file)
			}
		}
	}
	for _, file := range []string{c.File, c.Network.Static} {
		if file == "" {
			continue
		}
		dir := locate(resolve(filepath.Dir(absolute("", file))))
		for _, u := range uses {
			if u.what == "the outbox" && u.has(dir) {
				ps.add(u.at, "move the file out of the outbox", "%s is in the outbox and would be sent like any other file", file)
			}
		}
	}
}

// resolve resolves the symbolic links in the part of a path that exists.
func resolve(path string) string {
	if real, err := filepath.EvalSymlinks(path); err == nil {
		return real
	}
	parent := filepath.Dir(path)
	if parent == path {
		return path
	}
	return filepath.Join(resolve(parent), filepath.Base(path))
}

// homeNames stand for the home directory at the start of a path.
var homeNames = []string{"~", "$HOME", "${HOME}"}

// shellOnly matches the parts of a path that a shell would expand.
var shellOnly = regexp.MustCompile(`^~|\$[A-Za-z_{]`)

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
// written is used literally, because earlier versions expanded nothing.
func (c *Config) path(base, path string) (string, error) {
	literal := absolute(base, path)
	if !shellOnly.MatchString(path) {
		return literal, nil
	}
	if _, err := os.Lstat(literal); err == nil {
		return literal, nil
	}
	for _, name := range homeNames {
		rest, ok := strings.CutPrefix(path, name)
		switch {
		case !ok || rest != "" && !os.IsPathSeparator(rest[0]):
		case c.source.home == "":
			return "", fmt.Errorf("cannot expand %s because $HOME is not set", quote(path))
		default:
			return absolute("", c.source.home+rest), nil
		}
	}
	return "", fmt.Errorf("%s contains shell syntax that the node does not expand", quote(path))
}

// path reads the path of a file or directory, relative to the configuration file's directory.
func (f fileReader) path(to *string) take {
	return func(n ast.Node, path string) {
		if text, ok := f.str(n, path); ok {
			f.setPath(to, n, path, text)
		}
	}
}

func (f fileReader) setPath(to *string, n ast.Node, path, text string) {
	full, err := f.c.path(f.base, text)
	if err != nil {
		f.problems.add(f.at(n), remedyPath, "%s: %v", last(path), err)
		return
	}
	*to = full
}

// pathWarnings warns about directories that are literally named ~ or $HOME, which earlier versions
// could create.
func (c Config) pathWarnings(ps *Problems) {
	for _, u := range c.directories() {
		for part := range strings.SplitSeq(filepath.ToSlash(u.path), "/") {
			if slices.Contains(homeNames, part) {
				ps.add(u.at, "stop the node, move the directory, and set its new path",
					"%s is %s, inside a directory that is literally named %s", u.what, u.path, part)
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
	if !shellOnly.MatchString(path) {
		return path, nil
	}
	c := Config{source: source{home: homeDir(env)}}
	return c.path("", path)
}
