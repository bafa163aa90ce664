//go:build unix

package disktest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// stageDir is where an inbox keeps files until they are published.
const stageDir = "stage"

// faultDir is a directory of a Disk.
type faultDir struct {
	disk.Dir
	d *Disk
}

func (f *faultDir) Unwrap() disk.Dir { return f.Dir }

func (f *faultDir) at(name string) string { return filepath.Join(f.Path(), name) }

// inode returns the inode number of an entry, or 0 if there is none. It is cheaper than inodeAt,
// which resolves a whole path.
func (f *faultDir) inode(name string) uint64 {
	st, err := f.Dir.Stat(name)
	if err != nil {
		return 0
	}
	return st.Ino
}

func (f *faultDir) Open(name string) (disk.File, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return nil, err
	}
	in, err := f.Dir.Open(name)
	return f.file(name, in, err)
}

func (f *faultDir) Append(name string) (disk.File, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return nil, err
	}
	in, err := f.Dir.Append(name)
	return f.file(name, in, err)
}

func (f *faultDir) Create(name string, mode fs.FileMode) (disk.File, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	op, err := f.d.stepLocked("create", f.Path(), name)
	if err != nil {
		return nil, err
	}
	in, err := f.Dir.Create(name, mode)
	out, err := f.file(name, in, err)
	if err != nil {
		return nil, err
	}
	ino := f.inode(name)
	f.d.inodes[ino] = &faultNode{}
	f.d.linkedLocked(op, f.Path(), name, ino)
	return out, nil
}

func (f *faultDir) file(name string, in disk.File, err error) (disk.File, error) {
	if err != nil {
		return nil, err
	}
	return &faultFile{File: in, d: f.d, dir: f.Path(), name: name}, nil
}

func (f *faultDir) Stat(name string) (disk.Stat, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return disk.Stat{}, err
	}
	st, err := f.Dir.Stat(name)
	return f.d.adjustLinksLocked(st), err
}

func (f *faultDir) Rename(name string, to disk.Dir, newName string) error {
	return f.rename(name, to, newName, true)
}

func (f *faultDir) RenameNew(name string, to disk.Dir, newName string) error {
	return f.rename(name, to, newName, false)
}

func (f *faultDir) rename(name string, to disk.Dir, newName string, mayReplace bool) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	op, err := f.d.stepLocked("rename", f.Path(), name)
	if err != nil {
		return err
	}
	from := f.at(name)
	target := filepath.Join(to.Path(), newName)
	ino := f.inode(name)
	if node := f.d.inodes[ino]; node != nil && node.lost && filepath.Base(f.Path()) == stageDir {
		f.d.t.Errorf("%s was published although a failed sync lost its content", name)
	}
	do := f.Dir.RenameNew
	var shadow string
	var old uint64
	if mayReplace {
		do = f.Dir.Rename
		old = inodeAt(target)
	}
	if old != 0 && old != ino {
		f.d.limboed++
		shadow = filepath.Join(f.d.limbo, fmt.Sprint(f.d.limboed))
		if os.Link(target, shadow) != nil {
			shadow = ""
		} else {
			f.d.hidden[old]++
		}
	}
	if err := do(name, to, newName); err != nil {
		if shadow != "" {
			f.d.dropLocked(shadow, old)
		}
		return err
	}
	f.d.rememberLocked(op, to.Path(), func() {
		if moveBack(target, from, ino) && shadow != "" && os.Rename(shadow, target) == nil {
			f.d.hidden[old]--
		}
	}, func() {
		if shadow != "" {
			f.d.dropLocked(shadow, old)
		}
	})
	return nil
}

func (f *faultDir) Link(name string, to disk.Dir, newName string) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	op, err := f.d.stepLocked("link", f.Path(), name)
	if err != nil {
		return err
	}
	if err := f.Dir.Link(name, to, newName); err != nil {
		return err
	}
	f.d.linkedLocked(op, to.Path(), newName, f.inode(name))
	return nil
}

func (f *faultDir) Symlink(target, name string) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	op, err := f.d.stepLocked("symlink", f.Path(), name)
	if err != nil {
		return err
	}
	if err := f.Dir.Symlink(target, name); err != nil {
		return err
	}
	ino := f.inode(name)
	delete(f.d.inodes, ino) // the inode number may be reused from a file
	f.d.linkedLocked(op, f.Path(), name, ino)
	return nil
}

func (f *faultDir) Readlink(name string) (string, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if _, err := f.d.stepLocked("readlink", f.Path(), name); err != nil {
		return "", err
	}
	return f.Dir.Readlink(name)
}

func (f *faultDir) Remove(name string) error {
	return f.remove("remove", name, f.Dir.Remove)
}

func (f *faultDir) RemoveSub(name string) error {
	return f.remove("rmdir", name, f.Dir.RemoveSub)
}

func (f *faultDir) remove(kind, name string, do func(string) error) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	op, err := f.d.stepLocked(kind, f.Path(), name)
	if err != nil {
		return err
	}
	path := f.at(name)
	// Let the real call handle errors and directories. A file is only moved to limbo.
	st, err := f.Dir.Stat(name)
	if err != nil || st.Mode.IsDir() {
		return do(name)
	}
	hidden := f.d.hideLocked(path)
	if hidden == "" {
		return do(name)
	}
	ino := st.Ino
	f.d.hidden[ino]++
	f.d.rememberLocked(op, f.Path(), func() {
		if moveBack(hidden, path, ino) {
			f.d.hidden[ino]--
		}
	}, func() { f.d.dropLocked(hidden, ino) })
	return nil
}

func (f *faultDir) Sub(name string, create bool) (disk.Dir, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return nil, err
	}
	path := f.at(name)
	made := create && f.inode(name) == 0
	var op Op
	if made {
		var err error
		if op, err = f.d.stepLocked("mkdir", f.Path(), name); err != nil {
			return nil, err
		}
	}
	in, err := f.Dir.Sub(name, made)
	if err != nil {
		return nil, err
	}
	if made {
		f.d.rememberLocked(op, f.Path(), func() { f.d.hideLocked(path) }, nil)
	}
	return &faultDir{d: f.d, Dir: in}, nil
}

func (f *faultDir) List() (disk.Lister, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return nil, err
	}
	return f.Dir.List()
}

func (f *faultDir) Sync() error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if _, err := f.d.stepLocked("dirsync", f.Path(), ""); err != nil {
		return err
	}
	// Power cuts are simulated, so no real sync is needed.
	f.d.durableLocked(f.Path())
	return nil
}

// SyncAll makes everything durable. If it fails, all unsynced data is lost.
func (f *faultDir) SyncAll() error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	_, err := f.d.stepLocked("syncall", f.Path(), "")
	if errors.Is(err, ErrPowerCut) || errors.Is(err, errors.ErrUnsupported) {
		return err // nothing was done
	}
	for _, node := range f.d.inodes {
		switch {
		case node.synced == node.size || node.lost:
		case err != nil:
			node.lost = true
			node.errorPending = true
		default:
			node.synced = node.size
		}
	}
	if err != nil {
		return err
	}
	finish(f.d.undo)
	f.d.undo = nil
	return nil
}

func (f *faultDir) Space() (disk.Space, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if err := f.d.checkPowerLocked(); err != nil {
		return disk.Space{}, err
	}
	sp, err := f.Dir.Space()
	if err == nil && f.d.space != nil {
		sp = f.d.space(sp)
	}
	return sp, err
}
