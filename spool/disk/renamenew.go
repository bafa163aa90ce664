package disk

import (
	"errors"
	"io/fs"
	"syscall"
)

// NFS and most FUSE file systems have no rename that fails when the new name is taken. A hard link
// fails in the same way, so there a file is linked under its new name and then unlinked. A local
// file system needs none of this on Linux; see rename_linux.go.

// LacksRenameNew reports whether an error of RenameNew means that the file system does not support it.
func LacksRenameNew(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, errors.ErrUnsupported)
}

// PutNew moves a file to a path that must be free, also on a file system without RenameNew. There,
// a crash can leave the file under both names, and the caller must recognize that on its next attempt.
func (t *Tree) PutNew(from Dir, name, path string) error {
	return t.Put(WithLinkFallback(from), name, path, false)
}

// WithLinkFallback returns a directory whose RenameNew falls back to a link and an unlink; see [Tree.PutNew].
func WithLinkFallback(d Dir) Dir { return linkingDir{d} }

type linkingDir struct{ Dir }

// Unwrap returns the underlying directory.
func (d linkingDir) Unwrap() Dir { return d.Dir }

func (d linkingDir) RenameNew(name string, to Dir, newName string) error {
	if err := d.Dir.RenameNew(name, to, newName); !LacksRenameNew(err) {
		return err
	}
	err := d.Link(name, to, newName)
	// An NFS client that repeats the request after a lost response finds its own link.
	if err != nil && (!errors.Is(err, fs.ErrExist) || !IsSameInode(d, name, to, newName)) {
		return err
	}
	if err := to.Sync(); err != nil { // on FUSE, a power cut could otherwise keep only the unlink
		return err
	}
	return d.Remove(name)
}

// IsSameInode reports whether two entries exist and are names of one file.
func IsSameInode(a Dir, nameA string, b Dir, nameB string) bool {
	stA, errA := a.Stat(nameA)
	stB, errB := b.Stat(nameB)
	if errA != nil || errB != nil {
		return false
	}
	return stA.Ino != 0 && stA.Ino == stB.Ino && stA.Dev == stB.Dev
}
