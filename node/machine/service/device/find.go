package device

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// The errors of [Find].
var (
	// ErrOrdinary is returned when a path needs no device settings. It leads out of /dev, or to a standard entry.
	ErrOrdinary = errors.New("is an ordinary path")
	// ErrMissing is returned when a path below /dev does not exist, or has no device.
	ErrMissing = errors.New("names no device")
	// ErrAll is returned for /dev itself, and for a pattern such as /dev/*.
	ErrAll = errors.New("would open all devices")
)

// standardEntries are the entries of /dev that every service has, or that a shell emulates.
var standardEntries = []string{
	"null", "zero", "full", "random", "urandom", "tty", "ptmx", "pts", "stdin", "stdout", "stderr", "fd", "core", "log",
	"shm", "mqueue", "hugepages", "tcp", "udp",
}

const wildcards = "*?["

// Selection has the devices that one path names. All paths are below /dev.
type Selection struct {
	// Required is the device or directory without which the service cannot work. It is empty for a pattern.
	Required string
	// Nodes are the devices. A link keeps its own name, because its target can change at the next boot.
	Nodes []string
	// Aliases are the further links and the targets of Nodes, which a program may use in their place.
	Aliases []string
}

// Find returns the devices that an absolute, clean path names: a character or block device, a directory below /dev,
// a symbolic link to either, or a pattern such as /dev/nvidia*. Links follow the rule of package safepath.
//
// The errors wrap [ErrOrdinary], [ErrMissing] or [ErrAll], or report a failed lookup.
func Find(path string) (Selection, error) { return tree{dir: "/dev", kind: fs.ModeDevice}.find(path) }

// tree is a directory of devices.
type tree struct {
	dir  string
	kind fs.FileMode // the type of file that is a device
}

func (t tree) find(path string) (Selection, error) {
	if path == t.dir || strings.IndexAny(t.entryOf(path), wildcards) == 0 {
		return Selection{}, fmt.Errorf("%s %w", path, ErrAll)
	}
	name := path
	if t.entryOf(path) == "" {
		name = t.follow(path)
	}
	if !t.hides(name) {
		return Selection{}, fmt.Errorf("%s %w", path, ErrOrdinary)
	}
	s := Selection{Required: name}
	matches := []string{name}
	if _, err := os.Lstat(name); err != nil {
		s.Required = ""
		matches, _ = filepath.Glob(name) // an invalid pattern names no device
	}
	for _, match := range matches {
		if err := t.add(&s, match); err != nil {
			return Selection{}, err
		}
	}
	if len(s.Nodes) == 0 {
		return Selection{}, fmt.Errorf("%s %w", path, ErrMissing)
	}
	return s, nil
}

// follow returns the first name in the tree that stands for the same file as a path outside the tree, or else "".
func (t tree) follow(path string) string {
	target, err := safepath.EvalSymlinks(path)
	if err != nil { // the caller gets the same error for an ordinary path
		return ""
	}
	for _, link := range safepath.Links(path) {
		if t.entryOf(link) == "" {
			continue
		}
		if !t.hides(link) { // /dev/stdin leads to the caller's terminal
			return ""
		}
		if isAliasOf(link, target) {
			return link
		}
	}
	return target
}

// add selects a device, or all devices below a directory.
func (t tree) add(s *Selection, name string) error {
	if info, err := os.Stat(name); err != nil || !info.IsDir() {
		return t.addNode(s, name)
	}
	return fs.WalkDir(os.DirFS(name), ".", func(relative string, _ fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrPermission) { // the service cannot use the devices in that directory
			return nil
		}
		if err != nil {
			return fmt.Errorf("list %s: %w", name, err)
		}
		return t.addNode(s, filepath.Join(name, relative))
	})
}

// addNode selects a name if it leads to a device that the sandbox hides.
func (t tree) addNode(s *Selection, name string) error {
	info, err := os.Stat(name)
	isDevice := err == nil && info.Mode()&t.kind != 0
	if !isDevice || !t.hides(name) {
		return nil
	}
	target, err := safepath.EvalSymlinks(name)
	if err != nil {
		return err
	}
	s.Nodes = append(s.Nodes, name)
	for _, alias := range append(safepath.Links(name), target) {
		if alias != name && t.hides(alias) && isAliasOf(alias, target) {
			s.Aliases = append(s.Aliases, alias)
		}
	}
	return nil
}

// hides reports whether a path is in the tree, and missing from the private copy that a service gets.
func (t tree) hides(path string) bool {
	entry := t.entryOf(path)
	return entry != "" && !slices.Contains(standardEntries, entry)
}

// entryOf returns the first component of a path below the tree's directory, or "" if the path is elsewhere.
func (t tree) entryOf(path string) string {
	relative, isBelow := strings.CutPrefix(path, t.dir+"/")
	if !isBelow {
		return ""
	}
	entry, _, _ := strings.Cut(relative, "/")
	return entry
}

func isAliasOf(path, target string) bool {
	resolved, err := safepath.RealPath(path)
	return err == nil && resolved == target
}
