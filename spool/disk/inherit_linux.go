package disk

import (
	"crypto/rand"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

const defaultACLName = string(perm.Default)

// InheritanceOf returns the setgid group and the default ACL of a directory.
func InheritanceOf(d Dir) (in Inheritance, err error) {
	o, err := unwrapOSDir(d)
	if err != nil {
		return in, err
	}
	st, err := o.Self()
	if err != nil {
		return in, err
	}
	if st.Mode&fs.ModeSetgid != 0 {
		in.setgid = true
		in.group = st.GID
	}
	in.defaultACL, err = o.defaultACL()
	return in, err
}

// defaultACL returns the encoded default ACL, or "" if there is none.
func (d *osDir) defaultACL() (string, error) {
	a, err := perm.ReadACL(d.f, perm.Default)
	if len(a) == 0 {
		return "", err
	}
	return string(a.Encode()), nil
}

// Exchange atomically swaps two entries of a directory. The change is durable after the directory's next Sync. On a file
// system that cannot swap, the error satisfies [LacksRenameNew].
func Exchange(d Dir, a, b string) error {
	o, err := unwrapOSDir(d)
	if err != nil {
		return err
	}
	return o.linkError("exchange", a, o, b, o.renameAt(a, o, b, unix.RENAME_EXCHANGE))
}

// mkdirUnmasked creates a directory whose mode is limited only by the parent's default ACL, not by the umask. It
// replaces an empty directory, and reports whether it succeeded. It needs a file system with ACLs.
//
// The umask belongs to the whole process, so it cannot be changed for one call. But the kernel ignores it below
// a default ACL. If the parent has none, the directory is created in a temporary directory that has one.
func mkdirUnmasked(parent Dir, name string, mode fs.FileMode) bool {
	p, err := unwrapOSDir(parent)
	if err != nil {
		return false
	}
	acl, err := p.defaultACL()
	if err != nil {
		return false
	}
	if acl != "" {
		return p.mkdirAnew(name, mode) == nil
	}
	scratchName := NewPrefix + rand.Text()          // another process may work in the same parent
	defer func() { _ = p.RemoveSub(scratchName) }() // a leftover is hidden and holds no file
	return p.withSub(scratchName, func(scratch *osDir) error {
		open := perm.ACL{perm.OwningUser: perm.All, perm.OwningGroup: perm.All, perm.Others: perm.All}
		if err := unix.Fsetxattr(scratch.fd(), defaultACLName, open.Encode(), 0); err != nil {
			return err
		}
		if err := scratch.mkdirAnew(name, mode); err != nil {
			return err
		}
		defer func() { _ = scratch.RemoveSub(name) }() // remains only after a failure
		if err := scratch.withSub(name, func(d *osDir) error { return unix.Fremovexattr(d.fd(), defaultACLName) }); err != nil {
			return err
		}
		return scratch.Rename(name, p, name)
	}) == nil
}

// mkdirAnew creates a directory in place of an empty one that a killed process may have left.
func (d *osDir) mkdirAnew(name string, mode fs.FileMode) error {
	bits := uint32(mode.Perm())
	if mode&fs.ModeSticky != 0 {
		bits |= unix.S_ISVTX
	}
	_ = d.RemoveSub(name) // mkdir fails if the name remains
	return retry(func() error { return unix.Mkdirat(d.fd(), name, bits) })
}

// withSub calls use with a subdirectory, which it creates if necessary.
func (d *osDir) withSub(name string, use func(*osDir) error) error {
	sub, err := d.Sub(name, true)
	if err != nil {
		return err
	}
	return errors.Join(use(sub.(*osDir)), sub.Close())
}
