package intake

import (
	"errors"
	"io"
	"io/fs"
	"path"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Entry is an entry of a directory, as [Selection.Judge] needs it. Probe returns the zero value for a missing path.
type Entry struct {
	Name       string
	Stat       disk.Stat
	IsEmptyDir bool
	IsOwn      bool // it belongs to the node; Stat is zero
	// IsRenamedIn says that a file got its name by a rename, which shows that the file is complete.
	IsRenamedIn bool
}

// Probe examines a path from a user. It never leaves the tree, and never enters the node's own state. If a parent is a
// symbolic link, belongs to the node or cannot be entered, it returns that parent.
func Probe(tree *disk.Tree, name string) (Entry, error) {
	top, _, _ := strings.Cut(name, "/")
	isCanonical := name != "." && name == path.Clean(filepath.ToSlash(name))
	if !isCanonical || !filepath.IsLocal(name) || isOwnState(top) {
		return Entry{}, nil
	}
	st, err := tree.Stat(name)
	isBlocked := errors.Is(err, spool.ErrUnsafe) || errors.Is(err, fs.ErrPermission)
	mayBeInvalid := spool.CheckPath(name) != nil || strings.ContainsAny(name, `*?"<>|:`) // on some file systems
	switch {
	case err == nil:
		return Entry{Name: name, Stat: st, IsEmptyDir: st.Mode.IsDir() && isEmptyDir(tree, name)}, nil
	case disk.IsOwn(err):
		return Entry{Name: outermostOwn(tree, name), IsOwn: true}, nil
	case isBlocked && name != top:
		parent, err := Probe(tree, path.Dir(name))
		if parent.Stat.Mode.IsRegular() {
			return Entry{}, err
		}
		return parent, err
	case errors.Is(err, fs.ErrNotExist), mayBeInvalid:
		return Entry{}, nil
	}
	return Entry{}, err
}

// outermostOwn returns the first directory on the path of an entry that belongs to the node, or else the entry.
func outermostOwn(tree *disk.Tree, name string) string {
	for parent := path.Dir(name); parent != "."; parent = path.Dir(parent) {
		if _, err := tree.Stat(parent); disk.IsOwn(err) {
			name = parent
		}
	}
	return name
}

// isEmptyDir reports false for an unreadable directory, which the pass reports.
func isEmptyDir(tree *disk.Tree, name string) bool {
	dir, err := tree.OpenDir(name)
	if err != nil {
		return false
	}
	defer func() { _ = dir.Close() }() // it was only read
	return disk.Each(dir, func(disk.Entry) error { return io.EOF }) == nil
}

// Below turns the reason of a directory into the reason of the entries in it.
func (r Reason) Below(dir string) Reason {
	r.Text = "is in " + dir + ", which " + r.Text
	return r
}
