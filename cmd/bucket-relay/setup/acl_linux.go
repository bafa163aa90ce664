package setup

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// The extended attributes in which Linux stores POSIX ACLs. See acl(5).
const (
	accessACL  = "system.posix_acl_access"
	defaultACL = "system.posix_acl_default" // inherited by new entries of a directory
)

// permission is a set of the bits r, w and x.
type permission uint16

const (
	maySearch permission = 1
	mayWrite  permission = 2
	mayRead   permission = 4
	mayAll    permission = 7
)

// The format of the attributes, from linux/posix_acl_xattr.h: a version, and then the entries in the
// order of tag and id. An entry has a 16-bit tag, 16 bits of permissions and a 32-bit id, all little-endian.
const (
	aclVersion    = 2
	aclEntryBytes = 8
	tagUser       = 0x02
	tagGroup      = 0x08
	noID          = ^uint32(0)
)

// subject is the user or group that an ACL entry applies to.
type subject struct {
	tag uint16
	id  uint32
}

var (
	owningUser  = subject{0x01, noID}
	owningGroup = subject{0x04, noID}
	mask        = subject{0x10, noID} // limits all entries except owningUser and others
	others      = subject{0x20, noID}
)

// acl is a POSIX access control list.
type acl map[subject]permission

// modeACL returns the ACL that is equivalent to a mode.
func modeACL(mode fs.FileMode) acl {
	return acl{owningUser: permission(mode>>6) & mayAll, owningGroup: permission(mode>>3) & mayAll, others: permission(mode) & mayAll}
}

// readACL returns an ACL of a file. It is empty if the file has none or its file system has no ACLs.
func readACL(f *os.File, attribute string) (acl, error) {
	var raw []byte
	n, err := unix.Fgetxattr(int(f.Fd()), attribute, nil)
	if err == nil {
		raw = make([]byte, n)
		n, err = unix.Fgetxattr(int(f.Fd()), attribute, raw)
	}
	switch {
	case errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported):
		return nil, nil
	case err != nil:
		return nil, &fs.PathError{Op: "read the ACL of", Path: f.Name(), Err: err}
	case n > len(raw) || n%aclEntryBytes != 4 || binary.LittleEndian.Uint32(raw) != aclVersion:
		return nil, fmt.Errorf("the ACL of %s has an unknown format", f.Name())
	}
	a := acl{}
	for entry := range slices.Chunk(raw[4:n], aclEntryBytes) {
		a[subject{binary.LittleEndian.Uint16(entry), binary.LittleEndian.Uint32(entry[4:])}] = permission(binary.LittleEndian.Uint16(entry[2:]))
	}
	return a, nil
}

// write replaces an ACL of a file. An empty ACL removes it.
func (a acl) write(f *os.File, attribute string) error {
	raw := binary.LittleEndian.AppendUint32(nil, aclVersion)
	for _, s := range slices.SortedFunc(maps.Keys(a), func(x, y subject) int { return cmp.Or(cmp.Compare(x.tag, y.tag), cmp.Compare(x.id, y.id)) }) {
		raw = binary.LittleEndian.AppendUint16(raw, s.tag)
		raw = binary.LittleEndian.AppendUint16(raw, uint16(a[s]))
		raw = binary.LittleEndian.AppendUint32(raw, s.id)
	}
	if err := unix.Fsetxattr(int(f.Fd()), attribute, raw, 0); err != nil {
		return &fs.PathError{Op: "set the ACL of", Path: f.Name(), Err: err}
	}
	return nil
}

// effective returns the permissions of an entry after the mask.
func (a acl) effective(s subject) permission {
	if limit, ok := a[mask]; ok && s != owningUser && s != others {
		return a[s] & limit
	}
	return a[s]
}

// permissionsOf returns the permissions of a user who does not own the file. gid is the file's group.
func (a acl) permissionsOf(u *Owner, gid uint32) permission {
	if _, ok := a[subject{tagUser, uint32(u.UID)}]; ok {
		return a.effective(subject{tagUser, uint32(u.UID)})
	}
	granted, inGroup := permission(0), false
	for _, group := range append([]int{u.GID}, u.Groups...) {
		if uint32(group) == gid {
			granted, inGroup = granted|a.effective(owningGroup), true
		}
		if _, ok := a[subject{tagGroup, uint32(group)}]; ok {
			granted, inGroup = granted|a.effective(subject{tagGroup, uint32(group)}), true
		}
	}
	if inGroup {
		return granted
	}
	return a[others]
}

// with returns a copy in which a user has further permissions. The mask may have to grow for that.
// The other entries are therefore first reduced to their effective permissions.
func (a acl) with(uid int, p permission) acl {
	changed := acl{}
	for s := range a {
		changed[s] = a.effective(s)
	}
	changed[subject{tagUser, uint32(uid)}] |= p
	changed[mask] |= p | changed[owningGroup]
	return changed
}
