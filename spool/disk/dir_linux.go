package disk

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// osDir is a directory held open by its descriptor. Its path is never resolved again, so moving or
// replacing the directory does not redirect operations.
type osDir struct {
	f    *os.File
	path string
	on   atomic.Pointer[FileSystem] // nil until it is needed

	// checksNames is set once RenameNew has had to check a name itself; see rename_linux.go.
	checksNames atomic.Bool
}

// Open opens a directory by path. It follows the symbolic links that package safepath permits.
func Open(path string) (Dir, error) {
	// Unlike OpenFile, OpenIn does not try to register the descriptor with the runtime's poller, which
	// costs four more system calls.
	f, err := safepath.OpenIn(nil, path, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return &osDir{f: f, path: path}, nil
}

// FromFile returns the Dir of an open directory, which no path needs to lead to. The Dir owns the file.
func FromFile(f *os.File) Dir { return &osDir{f: f, path: f.Name()} }

func (d *osDir) fd() int      { return int(d.f.Fd()) }
func (d *osDir) Path() string { return d.path }
func (d *osDir) Close() error { return d.f.Close() }

func (d *osDir) fail(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(d.path, name), Err: d.explainConflict(d.fd(), err, unix.EBUSY)}
}

func (d *osDir) openat(op, name string, flags int, mode uint32) (*os.File, error) {
	if !isEntry(name) {
		return nil, d.fail(op, name, fs.ErrInvalid)
	}
	var fd int
	err := retry(func() (e error) {
		fd, e = unix.Openat(d.fd(), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode)
		return e
	})
	if err != nil {
		return nil, d.fail(op, name, err)
	}
	return os.NewFile(uintptr(fd), filepath.Join(d.path, name)), nil
}

// isEntry reports whether a name stays in its directory. O_NOFOLLOW covers only the last component of a path, and a name
// may come from a record in .relay that a user has forged.
func isEntry(name string) bool { return name != ".." && !strings.Contains(name, "/") }

// retry repeats a system call that a signal interrupted.
func retry(call func() error) error {
	for {
		if err := call(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}

func (d *osDir) Stat(name string) (Stat, error) {
	var st Stat
	if err := retry(func() error { return statAt(d.fd(), name, &st) }); err != nil {
		return Stat{}, d.fail("stat", name, err)
	}
	return st, nil
}

func (d *osDir) Self() (Stat, error) { return statFD(d.f) }

func (d *osDir) SetOwner(mode fs.FileMode, gid int) error {
	if gid >= 0 {
		if err := d.f.Chown(-1, gid); err != nil {
			return err
		}
	}
	return d.f.Chmod(mode)
}

func (d *osDir) Link(name string, to Dir, newName string) error {
	t, err := unwrapOSDir(to)
	if err != nil {
		return err
	}
	err = retry(func() error { return unix.Linkat(d.fd(), name, t.fd(), newName, 0) })
	return d.linkError("link", name, t, newName, err)
}

func (d *osDir) Symlink(target, name string) error {
	if err := retry(func() error { return unix.Symlinkat(target, d.fd(), name) }); err != nil {
		return &os.LinkError{Op: "symlink", Old: target, New: filepath.Join(d.path, name), Err: err}
	}
	return nil
}

func (d *osDir) SetLinkTime(name string, mtime time.Time) error {
	at, err := unix.TimeToTimespec(mtime)
	if err != nil {
		return d.fail("utimens", name, err)
	}
	err = retry(func() error {
		return unix.UtimesNanoAt(d.fd(), name, []unix.Timespec{at, at}, unix.AT_SYMLINK_NOFOLLOW)
	})
	if err != nil {
		return d.fail("utimens", name, err)
	}
	return nil
}

func (d *osDir) Readlink(name string) (string, error) {
	buf := make([]byte, unix.PathMax) // the maximum length of a link target
	n := 0
	err := retry(func() (e error) {
		n, e = unix.Readlinkat(d.fd(), name, buf)
		return e
	})
	if err != nil {
		return "", d.fail("readlink", name, err)
	}
	return string(buf[:n]), nil
}

func (d *osDir) linkError(op, name string, to *osDir, newName string, err error) error {
	if err == nil {
		return nil
	}
	err = d.explainConflict(d.fd(), err, unix.EBUSY)
	return &os.LinkError{Op: op, Old: filepath.Join(d.path, name), New: filepath.Join(to.path, newName), Err: err}
}

func (d *osDir) Remove(name string) error {
	if err := retry(func() error { return unix.Unlinkat(d.fd(), name, 0) }); err != nil {
		return d.fail("remove", name, err)
	}
	return nil
}

func (d *osDir) RemoveSub(name string) error {
	if err := retry(func() error { return unix.Unlinkat(d.fd(), name, unix.AT_REMOVEDIR) }); err != nil {
		return d.fail("rmdir", name, err)
	}
	return nil
}

func (d *osDir) Sub(name string, create bool) (Dir, error) {
	if create {
		err := retry(func() error { return unix.Mkdirat(d.fd(), name, 0o750) })
		if err != nil && !errors.Is(err, unix.EEXIST) {
			return nil, d.fail("mkdir", name, err)
		}
	}
	f, err := d.openat("open", name, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if errors.Is(err, unix.ELOOP) || errors.Is(err, unix.ENOTDIR) {
		return nil, fmt.Errorf("%w: %s is a symbolic link or not a directory", spool.ErrUnsafe, filepath.Join(d.path, name))
	}
	if err != nil {
		return nil, err
	}
	return &osDir{f: f, path: filepath.Join(d.path, name)}, nil
}

func (d *osDir) List() (Lister, error) {
	f, err := d.openat("list", ".", unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	return osLister{f}, nil
}

func (d *osDir) Sync() error {
	if err := retry(func() error { return unix.Fsync(d.fd()) }); err != nil {
		return d.fail("sync", "", err)
	}
	return nil
}

func (d *osDir) Space() (Space, error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Fstatfs(d.fd(), &st) }); err != nil {
		return Space{}, d.fail("statfs", "", err)
	}
	return spaceOf(&st), nil
}

// SpaceAt returns the space of the file system at path. It needs only one system call, because
// nodes call it often.
func SpaceAt(path string) (Space, error) {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Statfs(path, &st) }); err != nil {
		return Space{}, &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	return spaceOf(&st), nil
}

func spaceOf(st *unix.Statfs_t) Space {
	blockBytes := int64(st.Bsize) // the field's size depends on the architecture
	return Space{
		FreeBytes:   int64(st.Bavail) * blockBytes,
		TotalBytes:  int64(st.Blocks) * blockBytes,
		FreeInodes:  int64(st.Ffree),
		TotalInodes: int64(st.Files),
	}
}

// SyncAll calls syncfs(2) on systems where that call reports every write error, and returns
// errors.ErrUnsupported elsewhere. Linux reports writeback errors since 5.8 (errseq_t of the
// superblock) and failed journal commits since 5.17. The file system must record both kinds of
// error, so only ext4, XFS and Btrfs qualify.
//
// If an error has made the file system read-only, syncfs may do nothing and report success. An
// inbox still notices the error, because it commits to its ledger before every receipt and that
// commit fails. This works only if the ledger is on the same file system as the files.
func (d *osDir) SyncAll() error {
	var st unix.Statfs_t
	if err := retry(func() error { return unix.Fstatfs(d.fd(), &st) }); err != nil {
		return d.fail("statfs", "", err)
	}
	switch uint32(st.Type) { // the field's size and signedness depend on the architecture
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
	default:
		return d.fail("syncfs", "", errors.ErrUnsupported)
	}
	if !kernelAtLeast(5, 17) {
		return d.fail("syncfs", "", errors.ErrUnsupported)
	}
	if err := retry(func() error { return unix.Syncfs(d.fd()) }); err != nil {
		return d.fail("syncfs", "", err)
	}
	return nil
}

// OpenRaw opens a file in d as an *os.File, which bbolt requires. It does not follow symbolic
// links.
func OpenRaw(d Dir, name string, flags int, mode fs.FileMode) (*os.File, error) {
	o, err := unwrapOSDir(d)
	if err != nil {
		return nil, err
	}
	return o.openat("open", name, flags, uint32(mode.Perm()))
}

// CurrentPath returns the current path of an open directory, or "" if it is unknown or the directory was
// removed.
func CurrentPath(d Dir) string {
	o, err := unwrapOSDir(d)
	if err != nil {
		return ""
	}
	if st, err := o.Self(); err != nil || st.Links == 0 {
		return ""
	}
	path, err := os.Readlink(fmt.Sprintf("/proc/self/fd/%d", o.fd()))
	if err != nil {
		return ""
	}
	return path
}

// MayWrite returns an error if the process cannot create entries in d because of permissions or a
// read-only file system. It writes nothing, so nil does not guarantee that a write succeeds.
func MayWrite(d Dir) error {
	o, err := unwrapOSDir(d)
	if err != nil {
		return nil
	}
	if err := unix.Faccessat(o.fd(), ".", unix.W_OK|unix.X_OK, 0); err == unix.EACCES || err == unix.EROFS {
		return &fs.PathError{Op: "write to", Path: d.Path(), Err: err}
	}
	return nil
}
