package safepath

import (
	"cmp"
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
