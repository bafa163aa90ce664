package disk

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Errors of a directory that [Own.Wrap] has opened.
var (
	// ErrOwnFile is returned for one of the node's own files.
	ErrOwnFile = errors.New("the file is part of the node's own configuration, secrets or state")
	// ErrOwnDir is returned for one of the node's own directories, and for any path below it.
	ErrOwnDir = errors.New("the directory holds the node's own configuration, secrets or state")
)

// IsOwn reports whether err wraps ErrOwnFile or ErrOwnDir.
func IsOwn(err error) bool { return errors.Is(err, ErrOwnFile) || errors.Is(err, ErrOwnDir) }

// Own recognizes a node's own files and directories by their inodes, so the path to them makes no difference. It
// accesses their disks only to examine an entry that has the same name or disk. Safe for concurrent use.
type Own struct {
	dirs  []*ownDir
	files atomic.Pointer[[]ownFile]
}

// OwnDir is a directory of the node. It may have other subdirectories than Subdirs, such as an inbox. Those can be opened
// by their own paths.
type OwnDir struct {
	Path    string
	Subdirs []string // the names of the subdirectories that belong to the node
}

// NewOwn records the directories and files that are at the given absolute paths now. A directory stays recognized when it
// is moved. The paths may be missing or empty.
func NewOwn(dirs []OwnDir, files []string) *Own {
	o := &Own{}
	for _, dir := range dirs {
		if st, err := statTarget(dir.Path); err == nil && dir.Path != "" {
			o.dirs = append(o.dirs, &ownDir{OwnDir: dir, inode: inodeOf(st)})
		}
	}
	o.SetFiles(files)
	return o
}

// SetFiles replaces the list of files. It also records the symbolic links that lead to them, because a program that
// replaces such a link has replaced the file.
func (o *Own) SetFiles(paths []string) {
	var files []ownFile
	for _, path := range paths {
		resolved, _ := safepath.RealPath(path) // a missing file has the name in its path
		files = append(files, newOwnFile(path, filepath.Base(cmp.Or(resolved, path)), statTarget))
		for _, link := range safepath.Links(path) {
			files = append(files, newOwnFile(link, filepath.Base(link), statEntry))
		}
	}
	o.files.Store(&files)
}

// Has reports whether the entry at a path belongs to the node. It does not examine the parents.
func (o *Own) Has(path string) bool {
	st, err := statEntry(path)
	return err == nil && o.checkEntry(filepath.Base(path), st) != nil
}

// checkEntry returns ErrOwnFile or ErrOwnDir if an entry belongs to the node.
func (o *Own) checkEntry(name string, st Stat) error {
	if st.Mode.IsDir() {
		if slices.ContainsFunc(o.dirs, func(d *ownDir) bool { return d.inode.is(st) }) {
			return ErrOwnDir
		}
		return nil
	}
	isNamed := slices.ContainsFunc(*o.files.Load(), func(f ownFile) bool { return f.is(name, st) })
	if isNamed || slices.ContainsFunc(o.dirs, func(d *ownDir) bool { return d.hasLinkTo(st) }) {
		return ErrOwnFile
	}
	return nil
}

// checkTop is checkEntry for a directory that was opened by its path. That path may have passed a directory of the node.
func (o *Own) checkTop(d Dir) error {
	if err := o.checkSelf(d); err != nil {
		return err
	}
	path := CurrentPath(d)
	if path == "" {
		path, _ = safepath.RealPath(d.Path()) // a removed directory has no parents
	}
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if o.isOwnSubdir(path) {
			return ErrOwnDir
		}
	}
	return nil
}

func (o *Own) checkSelf(d Dir) error {
	st, err := d.Self()
	if err != nil {
		return err
	}
	return o.checkEntry(".", st)
}

func (o *Own) isOwnSubdir(path string) bool {
	return slices.ContainsFunc(o.dirs, func(d *ownDir) bool {
		if !slices.Contains(d.Subdirs, filepath.Base(path)) {
			return false
		}
		parent, err := statTarget(filepath.Dir(path))
		return err == nil && d.inode.is(parent)
	})
}

// hasFileNamed is a cheap pre-filter for a name that is about to be replaced.
func (o *Own) hasFileNamed(name string) bool {
	return slices.ContainsFunc(*o.files.Load(), func(f ownFile) bool { return strings.EqualFold(f.name, name) })
}

// inode identifies a file while the file exists. A file system without inode numbers reports 0, which matches nothing.
type inode struct{ dev, number uint64 }

func inodeOf(st Stat) inode { return inode{st.Dev, st.Ino} }

func (i inode) is(st Stat) bool { return i.number != 0 && i == inodeOf(st) }

// ownFile is a file that the node finds by its path. An editor or a change of the network key gives it a new inode, and
// the file system then gives the previous inode to any other file.
type ownFile struct {
	path, name string
	stat       func(path string) (Stat, error)
	recorded   Stat // zero if the file was missing
}

func newOwnFile(path, name string, stat func(string) (Stat, error)) ownFile {
	recorded, _ := stat(path) // a file that appears later is recognized by its name
	return ownFile{path: path, name: name, stat: stat, recorded: recorded}
}

func (f ownFile) is(name string, st Stat) bool {
	hasInode := inodeOf(f.recorded).is(st)
	if hasInode && st.MTime.Equal(f.recorded.MTime) { // it may have left its path
		return true
	}
	mayBeLinked := isHardLink(st) && st.Dev == f.recorded.Dev
	if !hasInode && !mayBeLinked && !strings.EqualFold(name, f.name) {
		return false
	}
	now, err := f.stat(f.path)
	return err == nil && inodeOf(now).is(st)
}

func isHardLink(st Stat) bool { return st.Mode.IsRegular() && st.Links > 1 }

// ownDir is an OwnDir with the inodes of its files.
type ownDir struct {
	OwnDir
	inode   inode
	listing atomic.Pointer[ownListing] // nil until it is needed
}

type ownListing struct {
	dir   Stat             // before the listing
	paths map[inode]string // of the regular files
}

// hasLinkTo reports whether st describes a hard link to a file directly in the directory.
func (d *ownDir) hasLinkTo(st Stat) bool {
	if !isHardLink(st) || st.Dev != d.inode.dev {
		return false
	}
	path, isListed := d.list()[inodeOf(st)]
	if !isListed {
		return false
	}
	now, err := statEntry(path)
	return err == nil && inodeOf(now).is(st)
}

// list reads the directory only if it has changed.
func (d *ownDir) list() map[inode]string {
	dir, err := statTarget(d.Path)
	if err != nil {
		return nil
	}
	if last := d.listing.Load(); last != nil && last.dir.Same(dir) {
		return last.paths
	}
	paths := map[inode]string{}
	entries, _ := os.ReadDir(d.Path) // the entries before an error are used
	for _, e := range entries {
		path := filepath.Join(d.Path, e.Name())
		if st, err := statEntry(path); err == nil && st.Mode.IsRegular() {
			paths[inodeOf(st)] = path
		}
	}
	d.listing.Store(&ownListing{dir: dir, paths: paths})
	return paths
}

// statTarget describes the file that a path leads to, through any symbolic link.
func statTarget(path string) (Stat, error) {
	resolved, err := safepath.RealPath(path)
	if err != nil {
		return Stat{}, err
	}
	return statEntry(resolved)
}
