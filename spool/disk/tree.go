package disk

import (
	"errors"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Tree is a directory together with those below it: where it takes a name, that may be a path,
// with slashes. Each directory on the way is opened from the one before and never through a
// symbolic link, so no path leads out, whatever becomes of the directories meanwhile. What has the
// name of one and is none is spool.ErrUnsafe.
//
// As the target of another directory's Rename, RenameNew or Link it takes names alone: see Put.
type Tree struct {
	Dir // at the top
	// Group is the group of directories that Put makes; negative is that of the directory they are in.
	Group int

	making sync.Mutex // held while a directory is made

	mu      sync.Mutex
	changes int            // guarded by mu, as is what follows
	changed map[string]int // directories below that have entries which are not durable, with their last change
}

// NewTree returns the tree below an open directory, which it closes with Close.
func NewTree(top Dir) *Tree { return &Tree{Dir: top, Group: -1, changed: map[string]int{}} }

// Unwrap gives the directory at the top.
func (t *Tree) Unwrap() Dir { return t.Dir }

// putTries is how often Put makes directories again that somebody removes since they are empty.
const putTries = 8

// Put moves an entry of another directory to a path, and makes what is missing of the directories
// on the way. With replace it replaces what is there, else that is fs.ErrExist.
func (t *Tree) Put(from Dir, name, path string, replace bool) error {
	move := from.RenameNew
	if replace {
		move = from.Rename
	}
	for try := 1; ; try++ {
		err := t.in(path, true, func(d Dir, as string) error { return move(name, d, as) })
		if !errors.Is(err, fs.ErrNotExist) || try == putTries {
			return err
		}
		if _, gone := from.Stat(name); gone != nil {
			return err
		}
	}
}

// Doubt has the next Sync make durable what an earlier process may have changed on the way to a path.
func (t *Tree) Doubt(path string) {
	for i, c := range path {
		if c == '/' {
			t.change(path[:i])
		}
	}
}

// Sync makes the entries of the top durable, and all that were changed below before the call: a directory before
// what is in it, since that would be lost with it.
func (t *Tree) Sync() error {
	t.mu.Lock()
	changed := maps.Clone(t.changed)
	t.mu.Unlock()
	if err := t.Dir.Sync(); err != nil || len(changed) == 0 {
		return err
	}
	for _, dir := range slices.Sorted(maps.Keys(changed)) {
		err := t.in(dir+"/.", false, func(d Dir, _ string) error { return d.Sync() })
		if err != nil && !isTheirs(err) {
			return err
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.changed, func(dir string, last int) bool { return changed[dir] == last })
	return nil
}

// isTheirs reports whether a directory can't be opened since somebody has removed it, or has taken it for himself.
func isTheirs(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) || errors.Is(err, fs.ErrPermission)
}

// in calls do with the directory that a path leads to and the name that it has there.
func (t *Tree) in(path string, create bool, do func(d Dir, name string) error) error {
	slash := strings.LastIndexByte(path, '/')
	if slash < 0 {
		return do(t.Dir, path)
	}
	dir, name := path[:slash], path[slash+1:]
	if !fs.ValidPath(dir) || dir == "." || name == "" || name == ".." {
		return &fs.PathError{Op: "open", Path: path, Err: fs.ErrInvalid}
	}
	d, err := t.open(dir, create)
	if err != nil {
		return err
	}
	if err = do(d, name); err == nil && create {
		t.change(dir)
	}
	_ = d.Close() // what it has to keep is for Sync
	return err
}

func (t *Tree) change(dir string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.changes++
	t.changed[dir] = t.changes
}

// OpenDir opens a directory below by its path.
func (t *Tree) OpenDir(path string) (d Dir, err error) {
	err = t.in(path, false, func(in Dir, name string) (err error) { d, err = in.Sub(name, false); return err })
	return d, err
}

// open opens a directory below.
func (t *Tree) open(path string, create bool) (Dir, error) {
	at := t.Dir
	for done, rest := 0, path; rest != ""; {
		name, behind, _ := strings.Cut(rest, "/")
		next, err := at.Sub(name, false)
		if create && errors.Is(err, fs.ErrNotExist) {
			if next, err = t.make(at, name); err == nil && done > 0 {
				t.change(path[:done-1])
			}
		}
		if at != t.Dir {
			_ = at.Close() // nothing was written to it
		}
		if err != nil {
			return nil, err
		}
		at, rest, done = next, behind, done+len(name)+1
	}
	return at, nil
}

// make makes a directory that others may use as they may the one that it is in: who takes files from there
// must be able to remove them from here. It has its name only when that is so.
func (t *Tree) make(parent Dir, name string) (Dir, error) {
	const fresh = NewPrefix + "dir"
	t.making.Lock()
	defer t.making.Unlock()
	d, err := parent.Sub(fresh, true)
	if err != nil {
		return nil, err
	}
	st, err := parent.Self()
	if err == nil {
		t.share(d, st)
		if err = parent.RenameNew(fresh, parent, name); errors.Is(err, syscall.EINVAL) {
			err = parent.Rename(fresh, parent, name) // NFS and FUSE; this replaces at most an empty directory
		}
	}
	if err := errors.Join(err, d.Close()); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	if err != nil {
		_ = parent.RemoveSub(fresh) // somebody else has made it
	}
	return parent.Sub(name, false)
}

// share gives a new directory mode and group of the one that it is in, as far as the system lets it: a service of
// systemd may not be allowed to set the setgid bit, only members of a group may give it, and some file systems have no modes.
func (t *Tree) share(d Dir, parent Stat) {
	group, plain := t.Group, parent.Mode&^fs.ModeSetgid
	if group < 0 {
		group = int(parent.GID)
	}
	if d.SetOwner(parent.Mode, group) != nil && d.SetOwner(plain, group) != nil {
		_ = d.SetOwner(plain, -1)
	}
}

// Open is that of Dir, for a path.
func (t *Tree) Open(path string) (f File, err error) {
	err = t.in(path, false, func(d Dir, name string) (err error) { f, err = d.Open(name); return err })
	return f, err
}

// Create is that of Dir, for a path. It makes what is missing of the directories on the way.
func (t *Tree) Create(path string, mode fs.FileMode) (f File, err error) {
	err = t.in(path, true, func(d Dir, name string) (err error) { f, err = d.Create(name, mode); return err })
	return f, err
}

// Stat is that of Dir, for a path.
func (t *Tree) Stat(path string) (st Stat, err error) {
	err = t.in(path, false, func(d Dir, name string) (err error) { st, err = d.Stat(name); return err })
	return st, err
}

// Rename is that of Dir, for a path in this tree.
func (t *Tree) Rename(path string, to Dir, newName string) error {
	return t.in(path, false, func(d Dir, name string) error {
		return into(to, newName, func(to Dir, stored string) error { return d.Rename(name, to, stored) })
	})
}

// RenameNew is that of Dir, for a path in this tree.
func (t *Tree) RenameNew(path string, to Dir, newName string) error {
	return t.in(path, false, func(d Dir, name string) error {
		return into(to, newName, func(to Dir, stored string) error { return d.RenameNew(name, to, stored) })
	})
}

// Remove is that of Dir, for a path.
func (t *Tree) Remove(path string) error {
	return t.in(path, false, func(d Dir, name string) error { return d.Remove(name) })
}
