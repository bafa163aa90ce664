package safepath

import (
	"cmp"
	"encoding/binary"
	"errors"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// link is a symbolic link that a walk has reached.
type link struct {
	dir          dirHandle
	name, target string
	owner        uint32
	holder       file // the same directory as dir
	inProc       bool // the kernel has made it
}

// readLink describes the link that is open as fd. The owner and the target come from that descriptor, so they belong to
// the same link.
func readLink(dir dirHandle, name string, fd int) (link, error) {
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
	if l.inProc {
		return true
	}
	_, isFound := l.makersFor(nil).withoutAccess(nil)
	return !isFound
}

// check applies the rule. It returns nil unless the link would give one of its makers access to target.
func (l link) check(target file) *violation {
	all := l.makersFor(&target)
	maker, isFound := all.withoutAccess(&target)
	if !isFound {
		return nil
	}
	return &violation{
		link:         l.dir.join(l.name),
		target:       cmp.Or(target.realPath(), l.target),
		maker:        maker,
		makers:       all,
		hasPublicDir: target.isPublicDirectory(),
	}
}

// rejectMissing returns the error for a link that is not trusted, and whose target would have to be created.
func (l link) rejectMissing() error {
	maker, _ := l.makersFor(nil).withoutAccess(nil)
	return violation{link: l.dir.join(l.name), target: l.target, maker: maker}.rejection()
}

// makersFor returns the makers who need access to the link's target, which may be nil.
func (l link) makersFor(target *file) makers {
	if target.isBelow(l.holder) { // the writers of the holder cannot lead it out of their directory
		return makers{owner: l.owner}
	}
	return makers{l.owner, l.holder.writers()} // the sticky bit does not keep a writer from moving a link in
}

// violation is a link whose target fails the rule. Unlike a link, it refers to no descriptor.
type violation struct {
	link, target string
	maker        subject // lacks access to the target
	makers       makers
	hasPublicDir bool // see LinkError
}

// rejection returns a *LinkError. It may ask the name service.
func (v violation) rejection() error {
	return &LinkError{Link: v.link, Maker: v.maker.String(), Target: v.target, RealPath: v.target, HasPublicDir: v.hasPublicDir}
}

// makers has the owner of a link, and the writers of its holder.
type makers struct {
	owner   uint32
	writers []subject
}

// withoutAccess finds a maker who lacks access to target. target may be nil.
func (m makers) withoutAccess(target *file) (maker subject, isFound bool) {
	if !target.isControlledBy(m.owner) {
		return subject{oneUser, m.owner}, true
	}
	for _, writer := range m.writers {
		if !target.admits(writer) {
			return writer, true
		}
	}
	return subject{kind: unknownUser}, false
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

// isControlledBy reports whether a user owns the file, or has all the access of this process.
func (f *file) isControlledBy(uid uint32) bool {
	isOwner := f != nil && f.Uid == uid
	if uid == 0 || isOwner {
		return true
	}
	return int(uid) == os.Geteuid() && !ReadsAll()
}

// admits reports whether a subject controls the file or can write to it.
func (f *file) admits(s subject) bool {
	if s.kind == oneUser && f.isControlledBy(s.id) {
		return true
	}
	if f.isWritableBy(s) {
		return true
	}
	if s.kind != groupMember {
		return false
	}
	uid, isPrivate := userdb.PrivateGroupUser(int(s.id))
	return isPrivate && f.admits(subject{oneUser, uint32(uid)})
}

// isWritableBy reports false for a sticky directory, whose writers get no access to the files of other users. For the
// same reason, it ignores that every user may write to a directory: any of them may keep a private directory there.
func (f *file) isWritableBy(s subject) bool {
	if f == nil || f.Mode&unix.S_ISVTX != 0 {
		return false
	}
	writers := f.writers()
	isNamed := s.kind == oneUser || s.kind == groupMember
	if isNamed && slices.Contains(writers, s) {
		return true
	}
	return !f.isPublicDirectory() && slices.Contains(writers, subject{kind: anyUser})
}

// isPublicDirectory reports whether the file is a directory to which every user may write.
func (f *file) isPublicDirectory() bool {
	return f.Mode&unix.S_IFMT == unix.S_IFDIR && f.Mode&unix.S_IWOTH != 0
}

// isBelow reports whether the file is somewhere in a directory, and on the same file system.
func (f *file) isBelow(dir file) bool {
	if f == nil || f.Dev != dir.Dev {
		return false
	}
	top := dir.realPath()
	return top != "" && strings.HasPrefix(f.realPath(), top+"/")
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

// subject is a user or a set of users.
type subject struct {
	kind subjectKind
	id   uint32 // of the user or the group
}

type subjectKind int

const (
	oneUser subjectKind = iota
	groupMember
	anyUser
	unknownUser // of an ACL that cannot be read
)

// String may ask the name service.
func (s subject) String() string {
	switch id := int(s.id); s.kind {
	case oneUser:
		return "user " + userdb.ByID(id).Name
	case groupMember:
		return "a member of the group " + cmp.Or(userdb.GroupName(id), strconv.Itoa(id))
	case anyUser:
		return "any user"
	}
	return "another user"
}

// writers returns who can write to the file. The owner always can, after a change of the mode.
func (f *file) writers() []subject {
	writers := []subject{{oneUser, f.Uid}}
	if f.Mode&unix.S_IWOTH != 0 {
		writers = append(writers, subject{kind: anyUser})
	}
	if f.Mode&unix.S_IWGRP == 0 { // with an ACL, this bit is the mask of all further entries
		return writers
	}
	acl, err := f.readACL()
	switch {
	case errors.Is(err, unix.ENODATA), errors.Is(err, errors.ErrUnsupported):
		return append(writers, subject{groupMember, f.Gid})
	case err != nil:
		return append(writers, subject{kind: unknownUser})
	}
	return append(writers, writersInACL(acl, f.Gid)...)
}

// readACL needs /proc, because fgetxattr(2) rejects a descriptor that was opened with O_PATH.
func (f *file) readACL() ([]byte, error) {
	const name = "system.posix_acl_access"
	size, err := unix.Getxattr(procPath(f.fd), name, nil)
	if err != nil {
		return nil, err
	}
	acl := make([]byte, size)
	size, err = unix.Getxattr(procPath(f.fd), name, acl)
	if err != nil {
		return nil, err
	}
	return acl[:min(size, len(acl))], nil
}

// writersInACL returns the named users and the groups with the right to write. Package perm, which imports this package,
// describes the format.
func writersInACL(acl []byte, owningGroup uint32) (writers []subject) {
	const headerBytes, entryBytes = 4, 8
	const (
		tagUser        = 0x02
		tagOwningGroup = 0x04
		tagGroup       = 0x08
		write          = 2
	)
	if len(acl)%entryBytes != headerBytes {
		return []subject{{kind: unknownUser}}
	}
	for entry := range slices.Chunk(acl[headerBytes:], entryBytes) {
		if binary.LittleEndian.Uint16(entry[2:])&write == 0 {
			continue
		}
		switch id := binary.LittleEndian.Uint32(entry[4:]); binary.LittleEndian.Uint16(entry) {
		case tagUser:
			writers = append(writers, subject{oneUser, id})
		case tagOwningGroup:
			writers = append(writers, subject{groupMember, owningGroup})
		case tagGroup:
			writers = append(writers, subject{groupMember, id})
		}
	}
	return writers
}
