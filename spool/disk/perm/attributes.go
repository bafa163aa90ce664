package perm

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// FileID identifies a file on this machine.
type FileID struct{ Device, Number uint64 }

// OwnerOf returns the owner of a file. It returns root if the owner is unknown, or the system cannot share files.
func OwnerOf(path string) *userdb.User {
	info, _ := safepath.Stat(path) // nil after an error
	return Owner(info)
}

// Owner is like OwnerOf for the information of a file, which may be nil.
func Owner(info fs.FileInfo) *userdb.User {
	if info == nil || !IsSupported {
		return &userdb.User{Name: "root"}
	}
	uid, _ := IDs(info)
	return userdb.ByID(uid)
}

// HasDefaultACL reports whether a directory passes an ACL on to its new entries.
func HasDefaultACL(path string) bool {
	var a ACL
	err := WithDir(path, func(dir *os.File) (err error) {
		a, err = ReadACL(dir, Default)
		return err
	})
	return err == nil && len(a) > 0
}

// Attributes are the owner and the permissions of a file or directory.
type Attributes struct {
	Mode            fs.FileMode
	UID, GID        int // -1 is unknown
	Access, Default ACL
}

// AttributesOf reads the attributes of an open file.
func AttributesOf(f *os.File, info fs.FileInfo) (a Attributes, err error) {
	a.Mode = info.Mode()
	a.UID, a.GID = IDs(info)
	a.Access, err = ReadACL(f, Access)
	if err != nil {
		return a, err
	}
	if info.IsDir() {
		a.Default, err = ReadACL(f, Default)
	}
	return a, err
}

// Apply gives an open file the attributes. It also removes inherited ACLs.
func (a Attributes) Apply(f *os.File) error {
	if a.UID != -1 || a.GID != -1 { // first, so that the previous group never has the rights
		if err := f.Chown(a.UID, a.GID); err != nil {
			return err
		}
	}
	if err := errors.Join(a.Access.write(f, Access), a.Default.write(f, Default)); err != nil {
		return err
	}
	return f.Chmod(a.Mode)
}

// Rewrite replaces the content of an existing file atomically and durably. The file keeps its owner, group, mode and
// ACL. If path is a symbolic link, its target is replaced.
func Rewrite(path string, content []byte) error {
	path, err := safepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	var kept Attributes
	err = WithFile(path, func(old *os.File, info fs.FileInfo) (err error) {
		if !info.Mode().IsRegular() {
			return fmt.Errorf("%s is not a regular file", path)
		}
		kept, err = AttributesOf(old, info)
		return err
	})
	if err != nil {
		return err
	}
	kept.Mode = kept.Mode.Perm()
	return safepath.ReplaceFileWith(path, content, kept.Apply)
}

// MakePrivate closes a file to other users, where files have an owner. It reports whether that has changed the mode.
//
// It leaves a file that is open only to a group that is not its owner's. A service reads root's key file or token file
// that way, and must not be locked out by a command that appends to the file or renews it.
func MakePrivate(f *os.File) (changed bool, _ error) {
	info, err := f.Stat()
	uid, gid := IDs(info)
	if err != nil || uid == -1 || info.Mode()&0o077 == 0 {
		return false, err
	}
	if info.Mode()&0o007 == 0 && gid != userdb.ByID(uid).GID {
		return false, nil
	}
	return true, f.Chmod(info.Mode() &^ 0o077)
}

// WithReader returns the attributes of a file that a user may read through an ACL entry.
func (a Attributes) WithReader(uid int) Attributes {
	if len(a.Access) == 0 {
		a.Access = aclOf(a.Mode)
	}
	a.Access = a.Access.with(uid, Read)
	a.Mode = a.Mode&^0o070 | fs.FileMode(a.Access[Mask])<<3
	return a
}

// WithoutEntry returns the attributes without a user's entry in the access ACL.
func (a Attributes) WithoutEntry(uid int) Attributes {
	if len(a.Access) > 0 {
		a.Access = a.Access.without(uid)
		a.Mode = a.Mode&^0o070 | fs.FileMode(a.Access[Mask]|a.Access.effective(OwningGroup))<<3
	}
	return a
}
