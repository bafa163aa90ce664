package safepath

import (
	"cmp"
	"errors"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// link is a symbolic link that a walk has reached.
type link struct {
	dir          directory
	name, target string
	owner        uint32
	holder       file // the same directory as dir
	inProc       bool // the kernel has made it
}

// readLink describes the link that is open as fd. The owner and the target come from that descriptor, so they belong to
// the same link.
func readLink(dir directory, name string, fd int) (link, error) {
	self, err := describe(fd)
	if err != nil {
		return link{}, err
	}
	holder, err := describe(dir.fd)
	if err != nil {
		return link{}, err
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err != nil {
		return link{}, err
	}
	return link{dir: dir, name: name, target: string(target[:n]), owner: self.Uid, holder: holder, inProc: isProc(fd)}, nil
}

// isTrusted reports whether the link may lead anywhere, because all its makers have the access of this process.
func (l link) isTrusted() bool {
	return l.inProc || l.makerWithoutAccess(nil) == nil
}

// check applies the rule. It returns a *LinkError if the link would give one of its makers access to target.
func (l link) check(target file) error {
	maker := l.makerWithoutAccess(&target)
	if maker == nil {
		return nil
	}
	return l.rejection(maker, cmp.Or(target.realPath(), l.target))
}

// rejectMissing returns the error for a link that is not trusted, and whose target would have to be created.
func (l link) rejectMissing() error { return l.rejection(l.makerWithoutAccess(nil), l.target) }

func (l link) rejection(m *maker, target string) *LinkError {
	return &LinkError{Link: l.dir.join(l.name), Maker: m.String(), Target: target, RealPath: target}
}

// makerWithoutAccess returns a maker of the link who lacks access to target, or nil if there is none. target may be nil.
func (l link) makerWithoutAccess(target *file) *maker {
	holder := l.holder
	switch {
	case !target.admitsUser(l.owner):
		return &maker{oneUser, l.owner}
	case target.isBelow(holder): // a writer of the holder can rename the entries in it anyway
		return nil
	case !target.admitsUser(holder.Uid):
		return &maker{oneUser, holder.Uid}
	case holder.Mode&(unix.S_IWGRP|unix.S_IWOTH) == 0, target.admitsAll():
		return nil
	case holder.Mode&unix.S_IWOTH != 0: // the sticky bit does not keep a user from moving a link in
		return &maker{kind: anyUser}
	case holder.mayHaveACL():
		return &maker{kind: userInACL}
	case target.admitsGroup(holder.Gid), userdb.IsPrivateGroup(int(holder.Gid), int(holder.Uid)):
		return nil
	}
	return &maker{groupMember, holder.Gid}
}

// maker is a user who could have put a link in its place.
type maker struct {
	kind makerKind
	id   uint32 // of the user or the group
}

type makerKind int

const (
	oneUser makerKind = iota
	groupMember
	userInACL
	anyUser
)

// String may ask the name service.
func (m *maker) String() string {
	if m == nil { // a directory's permissions have changed during the call
		return "another user"
	}
	switch id := int(m.id); m.kind {
	case oneUser:
		return "user " + userdb.ByID(id).Name
	case groupMember:
		return "a member of the group " + cmp.Or(userdb.GroupName(id), strconv.Itoa(id))
	case userInACL:
		return "a user in the ACL of its directory"
	}
	return "any user"
}

// file is an open file or directory. A nil *file stands for any file that this process can reach.
type file struct {
	unix.Stat_t
	fd int
}

func describe(fd int) (file, error) {
	f := file{fd: fd}
	err := unix.Fstatat(fd, "", &f.Stat_t, unix.AT_EMPTY_PATH) // unlike Fstat, this accepts AT_FDCWD
	return f, err
}

// admitsUser reports whether a user owns the file, or has all the access of this process.
func (f *file) admitsUser(uid uint32) bool {
	isThisProcess := int(uid) == os.Geteuid() && !ReadsAll()
	isOwner := f != nil && f.Uid == uid
	return uid == 0 || isThisProcess || isOwner
}

// admitsGroup reports whether all members of a group may change the file.
func (f *file) admitsGroup(gid uint32) bool {
	return f.isWritableBy(unix.S_IWGRP) && f.Gid == gid && !f.mayHaveACL()
}

// admitsAll reports whether all users may change the file.
func (f *file) admitsAll() bool { return f.isWritableBy(unix.S_IWOTH) }

// isWritableBy tests a bit of the mode. In a sticky directory, that bit gives no access to the files of other users.
func (f *file) isWritableBy(bit uint32) bool {
	return f != nil && f.Mode&bit != 0 && f.Mode&unix.S_ISVTX == 0
}

// isBelow reports whether the file is somewhere in a directory, and on the same file system.
func (f *file) isBelow(dir file) bool {
	if f == nil || f.Dev != dir.Dev {
		return false
	}
	top := dir.realPath()
	return top != "" && strings.HasPrefix(f.realPath(), top+"/")
}

// mayHaveACL reports whether the group's bits in the mode may be the mask of an ACL.
func (f *file) mayHaveACL() bool {
	_, err := unix.Getxattr(procPath(f.fd), "system.posix_acl_access", nil)
	return !errors.Is(err, unix.ENODATA) && !errors.Is(err, errors.ErrUnsupported)
}

// realPath returns "" if /proc is not mounted.
func (f *file) realPath() string {
	path, _ := os.Readlink(procPath(f.fd))
	return path
}

// procPath returns a path that leads to an open file.
func procPath(fd int) string {
	if fd == unix.AT_FDCWD {
		return "/proc/self/cwd"
	}
	return "/proc/self/fd/" + strconv.Itoa(fd)
}

func isProc(fd int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(fd, &st) == nil && st.Type == unix.PROC_SUPER_MAGIC
}
