package perm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// Kind selects one of the two ACLs of a file. It is the name of the extended attribute. See acl(5).
type Kind string

// The kinds of ACL.
const (
	Access  Kind = "system.posix_acl_access"
	Default Kind = "system.posix_acl_default" // inherited by new entries of a directory
)

// Rights is a set of the bits r, w and x.
type Rights uint16

// The rights.
const (
	Search Rights = 1
	Write  Rights = 2
	Read   Rights = 4
	All    Rights = 7
)

// Subject is the user or group that an ACL entry applies to. Only TagUser and TagGroup have an id.
type Subject struct {
	Tag uint16
	ID  uint32
}

// The tags of a named user and a named group.
const (
	TagUser  = 0x02
	TagGroup = 0x08
)

// The subjects without an id.
var (
	OwningUser  = Subject{Tag: 0x01}
	OwningGroup = Subject{Tag: 0x04}
	Mask        = Subject{Tag: 0x10} // limits all entries except OwningUser and Others
	Others      = Subject{Tag: 0x20}
)

// IsNamed reports whether the subject has an id.
func (s Subject) IsNamed() bool { return s.Tag == TagUser || s.Tag == TagGroup }

// ACL is a POSIX access control list.
type ACL map[Subject]Rights

// The format of the attributes, from linux/posix_acl_xattr.h: a version, and then the entries in the
// order of tag and id. An entry has a 16-bit tag, 16 bits of rights and a 32-bit id, all little-endian.
const (
	aclVersion     = 2
	aclHeaderBytes = 4
	aclEntryBytes  = 8
)

// OpSetACL is the Op of the fs.PathError for an ACL that cannot be written.
const OpSetACL = "set the ACL of"

// ReadACL returns an ACL of a file. It is empty if the file has none or its file system has no ACLs.
func ReadACL(f *os.File, kind Kind) (ACL, error) {
	raw, err := getAttribute(f, kind)
	switch {
	case err != nil:
		return nil, &fs.PathError{Op: "read the ACL of", Path: f.Name(), Err: err}
	case len(raw) == 0:
		return nil, nil
	case len(raw)%aclEntryBytes != aclHeaderBytes || binary.LittleEndian.Uint32(raw) != aclVersion:
		return nil, fmt.Errorf("the ACL of %s has an unknown format", f.Name())
	}
	a := ACL{}
	for entry := range slices.Chunk(raw[aclHeaderBytes:], aclEntryBytes) {
		s := Subject{Tag: binary.LittleEndian.Uint16(entry)}
		if s.IsNamed() {
			s.ID = binary.LittleEndian.Uint32(entry[4:])
		}
		a[s] = Rights(binary.LittleEndian.Uint16(entry[2:]))
	}
	return a, nil
}

// ReadAccess returns the access ACL of a file, or else the ACL that is equivalent to its mode.
func ReadAccess(f *os.File, mode fs.FileMode) (ACL, error) {
	a, err := ReadACL(f, Access)
	if len(a) == 0 {
		a = aclOf(mode)
	}
	return a, err
}

func aclOf(mode fs.FileMode) ACL {
	return ACL{OwningUser: Rights(mode>>6) & All, OwningGroup: Rights(mode>>3) & All, Others: Rights(mode) & All}
}

// Subjects returns the subjects in the order of the attribute.
func (a ACL) Subjects() []Subject {
	return slices.SortedFunc(maps.Keys(a), func(x, y Subject) int { return cmp.Or(cmp.Compare(x.Tag, y.Tag), cmp.Compare(x.ID, y.ID)) })
}

// Encode returns the value of the attribute. The kernel ignores the id of a subject that is not named.
func (a ACL) Encode() []byte {
	raw := binary.LittleEndian.AppendUint32(nil, aclVersion)
	for _, s := range a.Subjects() {
		raw = binary.LittleEndian.AppendUint16(raw, s.Tag)
		raw = binary.LittleEndian.AppendUint16(raw, uint16(a[s]))
		raw = binary.LittleEndian.AppendUint32(raw, s.ID)
	}
	return raw
}

// write replaces an ACL of a file. An empty ACL removes it, which succeeds on any file system.
func (a ACL) write(f *os.File, kind Kind) error {
	err := setAttribute(f, kind, a.Encode())
	isAlreadyAbsent := len(a) == 0 && hasNoACL(err)
	if err == nil || isAlreadyAbsent {
		return nil
	}
	return &fs.PathError{Op: OpSetACL, Path: f.Name(), Err: err}
}

// effective returns the rights of an entry after the mask.
func (a ACL) effective(s Subject) Rights {
	if limit, ok := a[Mask]; ok && s != OwningUser && s != Others {
		return a[s] & limit
	}
	return a[s]
}

// RightsOf returns the rights of a user who does not own the file. gid is the file's group.
func (a ACL) RightsOf(u *userdb.User, gid uint32) Rights {
	if _, ok := a[Subject{TagUser, uint32(u.UID)}]; ok {
		return a.effective(Subject{TagUser, uint32(u.UID)})
	}
	granted := Rights(0)
	inGroup := false
	for _, group := range append([]int{u.GID}, u.Groups...) {
		if uint32(group) == gid {
			granted |= a.effective(OwningGroup)
			inGroup = true
		}
		if _, ok := a[Subject{TagGroup, uint32(group)}]; ok {
			granted |= a.effective(Subject{TagGroup, uint32(group)})
			inGroup = true
		}
	}
	if inGroup {
		return granted
	}
	return a[Others]
}

// with returns a copy in which a user has further rights. The mask may have to grow for that.
// The other entries are therefore first reduced to their effective rights.
func (a ACL) with(uid int, p Rights) ACL {
	changed := ACL{}
	for s := range a {
		changed[s] = a.effective(s)
	}
	changed[Subject{TagUser, uint32(uid)}] |= p
	changed[Mask] |= p | changed[OwningGroup]
	return changed
}

// without returns a copy that has no entry for a user. The mask goes with the last named entry, so that the mode shows
// the group's rights again.
func (a ACL) without(uid int) ACL {
	changed := maps.Clone(a)
	delete(changed, Subject{TagUser, uint32(uid)})
	if !slices.ContainsFunc(changed.Subjects(), Subject.IsNamed) {
		changed[OwningGroup] = changed.effective(OwningGroup)
		delete(changed, Mask)
	}
	return changed
}
