package disk

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// OwnPaths lists a node's own files and directories. The paths are absolute, and may be missing.
type OwnPaths struct {
	// Home is the data directory. The node keeps it open, so it is recognized wherever it is moved.
	Home OwnDir
	// Config is a directory that has only the node's configuration and secrets. It may be zero.
	Config OwnDir
	Files  []string
}

// OwnDir is a directory of the node. It may have other subdirectories than Subdirs, such as an inbox. Those can be opened
// by their own paths.
type OwnDir struct {
	Path    string
	Subdirs []string // the names of the subdirectories that belong to the node
}

// Own recognizes a node's own files and directories by their inodes, so the path to them makes no difference. It
// accesses their disks only to examine an entry that has a similar name or the same disk. Safe for concurrent use.
type Own struct {
	home    inode
	entries atomic.Pointer[ownEntries]
}

type ownEntries struct {
	files []ownFile
	dirs  []*ownDir
}

// NewOwn records the entries that are at the paths now.
func NewOwn(paths OwnPaths) *Own {
	o := &Own{home: newOwnDir(paths.Home).inode}
	o.Record(paths)
	return o
}

// Record replaces the record of NewOwn, except for the home. It includes the symbolic links that lead to the files,
// because a program that replaces such a link has replaced the file.
func (o *Own) Record(paths OwnPaths) {
	var e ownEntries
	for _, path := range paths.Files {
		e.files = append(e.files, newOwnFile(path, realPathOf(path), statTarget))
		for _, link := range safepath.Links(path) {
			e.files = append(e.files, newOwnFile(link, link, statEntry))
		}
	}
	for _, dir := range []OwnDir{paths.Home, paths.Config} {
		if dir.Path == "" {
			continue
		}
		e.dirs = append(e.dirs, newOwnDir(dir))
		for _, name := range dir.Subdirs {
			e.dirs = append(e.dirs, newOwnDir(OwnDir{Path: filepath.Join(dir.Path, name)}))
		}
	}
	o.entries.Store(&e)
}

// Has reports whether the entry at a path belongs to the node. It does not examine the parents.
func (o *Own) Has(path string) bool {
	st, err := statEntry(path)
	return err == nil && o.checkEntry(filepath.Base(path), st) != nil
}

// checkEntry returns ErrOwnFile or ErrOwnDir if an entry belongs to the node.
func (o *Own) checkEntry(name string, st Stat) error {
	e := o.entries.Load()
	if st.Mode.IsDir() {
		if o.home.is(st) || slices.ContainsFunc(e.dirs, func(d *ownDir) bool { return d.is(st) }) {
			return ErrOwnDir
		}
		return nil
	}
	isNamed := slices.ContainsFunc(e.files, func(f ownFile) bool { return f.is(name, st) || f.hasBackup(name, st) })
	if isNamed || slices.ContainsFunc(e.dirs, func(d *ownDir) bool { return d.hasLinkTo(st) }) {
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
		path = realPathOf(d.Path())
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
	return slices.ContainsFunc(o.entries.Load().dirs, func(d *ownDir) bool {
		if !slices.Contains(d.Subdirs, filepath.Base(path)) {
			return false
		}
		parent, err := statEntry(filepath.Dir(path))
		return err == nil && d.is(parent)
	})
}

// isPlaceOfFile reports whether a name in a directory is where the node finds one of its files. The file may be missing.
func (o *Own) isPlaceOfFile(d Dir, name string) bool {
	return slices.ContainsFunc(o.entries.Load().files, func(f ownFile) bool {
		if !strings.EqualFold(name, f.name) {
			return false
		}
		self, err := d.Self()
		return err == nil && isAt(f.dir, statEntry, self)
	})
}

// inode identifies a file while the file exists. A file system without inode numbers reports 0, which matches nothing.
type inode struct{ dev, number uint64 }

func inodeOf(st Stat) inode { return inode{st.Dev, st.Ino} }

func (i inode) is(st Stat) bool { return i.number != 0 && i == inodeOf(st) }

// isAt reports whether st describes the file that is at a path now.
func isAt(path string, stat func(string) (Stat, error), st Stat) bool {
	now, err := stat(path)
	return err == nil && inodeOf(now).is(st)
}

// ownFile is a file that the node finds by its path. An editor or a change of the network key gives it a new inode, and
// the file system then gives the previous inode to any other file.
type ownFile struct {
	path      string
	dir, name string // of the path without links
	stat      func(path string) (Stat, error)
	recorded  Stat // zero if the file was missing
}

func newOwnFile(path, resolved string, stat func(string) (Stat, error)) ownFile {
	recorded, _ := stat(path) // a file that appears later is recognized by its name
	return ownFile{path: path, dir: filepath.Dir(resolved), name: filepath.Base(resolved), stat: stat, recorded: recorded}
}

func (f ownFile) is(name string, st Stat) bool {
	hasInode := inodeOf(f.recorded).is(st)
	if hasInode && st.MTime.Equal(f.recorded.MTime) { // it may have left its path
		return true
	}
	mayBeLinked := isHardLink(st) && st.Dev == f.recorded.Dev
	mayBeSame := hasInode || mayBeLinked || strings.EqualFold(name, f.name)
	return mayBeSame && isAt(f.path, f.stat, st)
}

// backupSuffix matches the endings with which set-up and editors keep another version beside a file.
var backupSuffix = regexp.MustCompile(`^(\.bak\d*|\.tmp|~)$`)

// hasBackup reports whether an entry is such a version of the file.
func (f ownFile) hasBackup(name string, st Stat) bool {
	suffix, hasName := strings.CutPrefix(name, f.name)
	return hasName && backupSuffix.MatchString(suffix) && isAt(filepath.Join(f.dir, name), statEntry, st)
}

func isHardLink(st Stat) bool { return st.Mode.IsRegular() && st.Links > 1 }

// ownDir is an OwnDir with the inodes of its files. Its path has no links.
type ownDir struct {
	OwnDir
	inode   inode                      // zero if the directory was missing
	listing atomic.Pointer[ownListing] // nil until it is needed
}

type ownListing struct {
	dir   Stat             // before the listing
	paths map[inode]string // of the regular files
}

func newOwnDir(dir OwnDir) *ownDir {
	if dir.Path == "" {
		return &ownDir{}
	}
	dir.Path = realPathOf(dir.Path)
	st, _ := statEntry(dir.Path) // it is zero for a missing directory
	return &ownDir{OwnDir: dir, inode: inodeOf(st)}
}

// is looks at the path again, because another directory gets the inode of a removed one.
func (d *ownDir) is(st Stat) bool { return d.inode.is(st) && isAt(d.Path, statEntry, st) }

// hasLinkTo reports whether st describes a hard link to a file directly in the directory.
func (d *ownDir) hasLinkTo(st Stat) bool {
	if !isHardLink(st) || st.Dev != d.inode.dev {
		return false
	}
	path, isListed := d.list()[inodeOf(st)]
	return isListed && isAt(path, statEntry, st)
}

// list reads the directory only if it has changed.
func (d *ownDir) list() map[inode]string {
	dir, err := statEntry(d.Path)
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
func statTarget(path string) (Stat, error) { return statEntry(realPathOf(path)) }

// realPathOf returns a missing path unchanged.
func realPathOf(path string) string {
	resolved, _ := safepath.RealPath(path) // it is empty after an error
	return cmp.Or(resolved, path)
}

// Errors of a directory that [Own.Wrap] has opened.
var (
	// ErrOwnFile is returned for one of the node's own files.
	ErrOwnFile = errors.New("the file is part of the node's own configuration, secrets or state")
	// ErrOwnDir is returned for one of the node's own directories, and for any path below it.
	ErrOwnDir = errors.New("the directory holds the node's own configuration, secrets or state")
)

// IsOwn reports whether err wraps ErrOwnFile or ErrOwnDir.
func IsOwn(err error) bool { return errors.Is(err, ErrOwnFile) || errors.Is(err, ErrOwnDir) }

// Wrap returns a function that opens directories with open, except the node's own. In a directory that it has opened,
// Stat, Open, Append and Sub fail for an entry of the node, and no rename or link takes the place of one of its files. The
// error then satisfies [IsOwn]. o may be nil.
//
// Stat succeeds below a directory with a reserved name. A queue can thus list and drop a file that it must not send.
func (o *Own) Wrap(open func(path string) (Dir, error)) func(path string) (Dir, error) {
	if o == nil {
		return open
	}
	return func(path string) (Dir, error) {
		d, err := open(path)
		if err != nil {
			return nil, err
		}
		if err := o.checkTop(d); err != nil {
			_ = d.Close() // it was not used
			return nil, explainOwnDir(path, err)
		}
		return &guardedDir{Dir: d, own: o}, nil
	}
}

func explainOwnDir(path string, err error) error {
	if !errors.Is(err, ErrOwnDir) {
		return err
	}
	return &spool.RemedyError{
		Err:    &fs.PathError{Op: "open", Path: path, Err: err},
		Remedy: message.Of("restore the directory if a link, a mount or a rename has replaced it; otherwise use another directory"),
	}
}

// guardedDir is a Dir without the entries of an Own. See Dir for its methods.
type guardedDir struct {
	Dir
	own        *Own
	isReserved bool // it is or is below a directory such as .relay
}

func (d *guardedDir) Unwrap() Dir { return d.Dir }

func (d *guardedDir) fail(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(d.Path(), name), Err: err}
}

func (d *guardedDir) Stat(name string) (Stat, error) {
	st, err := d.Dir.Stat(name)
	if err != nil || d.isReserved {
		return st, err
	}
	if err := d.own.checkEntry(name, st); err != nil {
		return Stat{}, d.fail("stat", name, err)
	}
	return st, nil
}

// Open examines the open file, so a rename after Stat changes nothing.
func (d *guardedDir) Open(name string) (File, error) { return d.openChecked(d.Dir.Open, name) }

func (d *guardedDir) Append(name string) (File, error) { return d.openChecked(d.Dir.Append, name) }

func (d *guardedDir) openChecked(open func(string) (File, error), name string) (File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	if err := d.own.checkEntry(name, f.Opened()); err != nil {
		_ = f.Close() // it was not used
		return nil, d.fail("open", name, err)
	}
	return f, nil
}

func (d *guardedDir) Sub(name string, create bool) (Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	if err := d.own.checkSelf(sub); err != nil {
		_ = sub.Close() // it was not used
		return nil, d.fail("open", name, err)
	}
	return &guardedDir{Dir: sub, own: d.own, isReserved: d.isReserved || spool.IsReserved(name)}, nil
}

func (d *guardedDir) Rename(name string, to Dir, newName string) error {
	if d.own.isPlaceOfFile(to, newName) {
		return &fs.PathError{Op: "rename", Path: filepath.Join(to.Path(), newName), Err: ErrOwnFile}
	}
	return d.Dir.Rename(name, to, newName)
}

func (d *guardedDir) RenameNew(name string, to Dir, newName string) error {
	if err := d.checkNewName("renamenew", to, newName); err != nil {
		return err
	}
	return d.Dir.RenameNew(name, to, newName)
}

func (d *guardedDir) Link(name string, to Dir, newName string) error {
	if err := d.checkNewName("link", to, newName); err != nil {
		return err
	}
	return d.Dir.Link(name, to, newName)
}

// checkNewName keeps the name of one of the node's files taken while an editor has moved the file aside.
func (d *guardedDir) checkNewName(op string, to Dir, name string) error {
	if !d.own.isPlaceOfFile(to, name) {
		return nil
	}
	cause := fs.ErrExist // the caller may choose another name
	if _, err := to.Stat(name); errors.Is(err, fs.ErrNotExist) {
		cause = ErrOwnFile
	}
	return &fs.PathError{Op: op, Path: filepath.Join(to.Path(), name), Err: cause}
}
