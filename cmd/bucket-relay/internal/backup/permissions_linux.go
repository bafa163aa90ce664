package backup

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// The attributes with ACLs and their format, from linux/posix_acl_xattr.h.
const (
	accessACL      = "system.posix_acl_access"
	defaultACL     = "system.posix_acl_default"
	aclVersion     = 2
	aclHeaderBytes = 4
	aclEntryBytes  = 8
	maxACLBytes    = 64 << 10
	tagUser        = 0x02
	tagGroup       = 0x08
)

func accountOf(id uint32, isGroup bool) Account {
	a := Account{ID: int(id), IsGroup: isGroup}
	if isGroup {
		if g, err := user.LookupGroupId(strconv.Itoa(a.ID)); err == nil {
			a.Name = g.Name
		}
	} else if u, err := user.LookupId(strconv.Itoa(a.ID)); err == nil {
		a.Name = u.Username
	}
	return a
}

func readPermissions(f *os.File, info fs.FileInfo) (p Permissions, err error) {
	st := info.Sys().(*syscall.Stat_t)
	p = Permissions{Mode: info.Mode() & savedModeBits, User: accountOf(st.Uid, false), Group: accountOf(st.Gid, true)}
	if p.ACL, err = readACL(f, accessACL); err == nil && info.IsDir() {
		p.DefaultACL, err = readACL(f, defaultACL)
	}
	return p, err
}

func hasNoACL(err error) bool {
	return errors.Is(err, unix.ENODATA) || errors.Is(err, errors.ErrUnsupported)
}

func readACL(f *os.File, attribute string) (entries []ACLEntry, _ error) {
	raw := make([]byte, maxACLBytes)
	n, err := unix.Fgetxattr(int(f.Fd()), attribute, raw)
	switch {
	case hasNoACL(err):
		return nil, nil
	case err != nil:
		return nil, &fs.PathError{Op: "read the ACL of", Path: f.Name(), Err: err}
	case n%aclEntryBytes != aclHeaderBytes || binary.LittleEndian.Uint32(raw) != aclVersion:
		return nil, fmt.Errorf("the ACL of %s has an unknown format", f.Name())
	}
	for b := range slices.Chunk(raw[aclHeaderBytes:n], aclEntryBytes) {
		e := ACLEntry{Tag: binary.LittleEndian.Uint16(b), Bits: binary.LittleEndian.Uint16(b[2:])}
		if e.Tag == tagUser || e.Tag == tagGroup {
			e.Account = accountOf(binary.LittleEndian.Uint32(b[4:]), e.Tag == tagGroup)
		}
		entries = append(entries, e)
	}
	return entries, nil
}

// apply gives an open file or directory the permissions. It also removes inherited ACLs.
func (p Permissions) apply(f *os.File) error {
	uid, gid, err := p.LocalOwner()
	if err == nil {
		err = f.Chown(uid, gid)
	}
	if err == nil {
		err = errors.Join(writeACL(f, accessACL, p.ACL), writeACL(f, defaultACL, p.DefaultACL))
	}
	if err != nil {
		return err
	}
	return f.Chmod(p.Mode & savedModeBits)
}

// writeACL replaces an ACL. An empty ACL removes it.
func writeACL(f *os.File, attribute string, entries []ACLEntry) (err error) {
	entries = slices.Clone(entries)
	for i, e := range entries {
		if entries[i].Account.ID, err = e.Account.localID(); err != nil {
			return err
		}
	}
	slices.SortFunc(entries, func(a, b ACLEntry) int {
		return cmp.Or(cmp.Compare(a.Tag, b.Tag), cmp.Compare(a.Account.ID, b.Account.ID))
	})
	raw := binary.LittleEndian.AppendUint32(nil, aclVersion)
	for _, e := range entries {
		raw = binary.LittleEndian.AppendUint16(binary.LittleEndian.AppendUint16(raw, e.Tag), e.Bits)
		raw = binary.LittleEndian.AppendUint32(raw, uint32(e.Account.ID))
	}
	if err = unix.Fsetxattr(int(f.Fd()), attribute, raw, 0); err == nil || len(entries) == 0 && hasNoACL(err) {
		return nil
	}
	return &fs.PathError{Op: "set the ACL of", Path: f.Name(), Err: err}
}

// isMount reports whether a directory exists on another file system than its parent.
func isMount(path string) bool {
	dir, dirErr := safepath.Stat(path)
	parent, parentErr := safepath.Stat(filepath.Dir(path))
	return dirErr == nil && parentErr == nil && dir.Sys().(*syscall.Stat_t).Dev != parent.Sys().(*syscall.Stat_t).Dev
}
