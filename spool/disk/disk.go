package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrNoLease is returned when it cannot be determined whether a file has a writer.
var ErrNoLease = errors.New("file leases are not available")

// Dir is an open directory. Every operation names a single entry in it, so a directory that is
// replaced by a symbolic link cannot redirect the operation. Tests wrap a Dir to fail the n-th
// operation or to discard unsynced changes.
//
// A Dir that wraps another must have a method Unwrap() Dir, because operations between two
// directories need the underlying ones.
//
// Errors are *fs.PathError or *os.LinkError and wrap the system's error. On Windows and SMB they wrap
// spool.ErrInUse instead if another program's use of the file is the cause. All methods except List are safe for
// concurrent use.
type Dir interface {
	// Path returns the path at which the directory was opened, for messages.
	Path() string
	// Open opens a regular file for reading. It does not follow a symbolic link or block on a FIFO.
	// For any other file type it returns spool.ErrNotRegular.
	Open(name string) (File, error)
	// Create creates a file for writing. It fails if the name exists.
	Create(name string, mode fs.FileMode) (File, error)
	// Append opens an existing regular file for reading and writing; writes go to its end.
	Append(name string) (File, error)
	// Stat describes the name itself, not what a link points to.
	Stat(name string) (Stat, error)
	// Rename moves name to another open directory, replacing what is there.
	Rename(name string, to Dir, newName string) error
	// RenameNew is like Rename, but fails with fs.ErrExist if newName exists. On a local file system
	// that cannot do that in one step, it may replace a file that another program creates at the same moment.
	RenameNew(name string, to Dir, newName string) error
	// Link creates a hard link. It fails if newName exists. If name is a symbolic link, the link
	// itself gets the second name, not its target.
	Link(name string, to Dir, newName string) error
	// Symlink creates a symbolic link to target, which is not checked. It fails with fs.ErrExist if
	// the name exists.
	Symlink(target, name string) error
	// Readlink returns the target of a symbolic link.
	Readlink(name string) (string, error)
	// SetLinkTime sets the modification time of a symbolic link without following it. It returns
	// errors.ErrUnsupported on systems other than Linux.
	SetLinkTime(name string, mtime time.Time) error
	Remove(name string) error
	// Sub opens a subdirectory and does not follow a symbolic link. If create is set, it first
	// creates a missing directory with mode 0o750.
	Sub(name string, create bool) (Dir, error)
	// RemoveSub removes an empty subdirectory.
	RemoveSub(name string) error
	// List starts reading the directory from the beginning.
	List() (Lister, error)
	// Sync makes the directory's entries durable.
	Sync() error
	// SyncAll makes all entries and data on the file system durable, including those of other
	// programs. An error means that some data has been lost since the previous call. The kernel
	// reports each error to only one call, so calls must not overlap. After an error, only a file's
	// own Sync shows whether that file was affected, so call Sync on every file written earlier.
	// SyncAll returns errors.ErrUnsupported if the system cannot report errors this way.
	SyncAll() error
	// Space returns the free and total space of the file system.
	Space() (Space, error)
	// FileSystem classifies the file system.
	FileSystem() (FileSystem, error)
	// Self describes the directory itself.
	Self() (Stat, error)
	// SetOwner sets the directory's mode and, unless gid is negative, its group.
	SetOwner(mode fs.FileMode, gid int) error
	Close() error
}

// Lister reads a directory in chunks. It is not safe for concurrent use.
type Lister interface {
	// Next returns up to n names with their types, and io.EOF at the end.
	Next(n int) ([]Entry, error)
	Close() error
}

// Entry is one entry of a directory.
type Entry struct {
	Name string
	Type fs.FileMode // type bits only; zero for a regular file
}

// File is an open file.
type File interface {
	io.Reader
	io.ReaderAt
	io.Writer
	io.Closer
	Stat() (Stat, error)
	// Opened returns the file's state at Open or Append. It is zero for a new file.
	Opened() Stat
	// Sync makes the file's content and size durable. After an error the content is lost and the
	// file must not be synced again (see the package comment).
	Sync() error
	Truncate(size int64) error
	// SetTimes sets the modification time to mtime and the access time to now.
	SetTimes(mtime time.Time) error
	// SetOwner sets the file's mode and, unless gid is negative, its group.
	SetOwner(mode fs.FileMode, gid int) error
	// SetTag stores a short text in an extended attribute, which survives a rename, and Tag returns
	// it. Without support for extended attributes, SetTag does nothing and Tag returns "".
	SetTag(text string) error
	Tag() string
	// Reserve preallocates space for a total of n bytes. It returns nil if that is unsupported.
	Reserve(n int64) error
	// Direct lets later writes bypass the page cache if they are large enough and their address and
	// offset are page-aligned. That is faster for a file too large to cache. Durability still
	// requires Sync. Direct returns false if direct I/O is unsupported.
	Direct() bool
	// Writer reports whether any process has the file open for writing. It returns ErrNoLease if
	// that cannot be determined. On Windows and SMB, a writer that shares nothing already makes Dir.Open fail.
	Writer() (bool, error)
	// LeaseForWriting requests a write lease, which lasts until Close. On SMB, a grant shows that no client has
	// another handle of the file, not even this process. A server without leases refuses every request.
	// LeaseForWriting returns ErrNoLease if the process cannot ask.
	LeaseForWriting() (granted bool, err error)
}

// Stat is the file metadata that the spool uses.
type Stat struct {
	Size  int64
	MTime time.Time
	CTime time.Time // zero where unknown
	Mode  fs.FileMode
	Ino   uint64
	Dev   uint64
	Links uint64
	UID   uint32 // zero on Windows, as is GID
	GID   uint32
	Used  int64 // allocated bytes, including preallocated ones; zero if unknown
}

// Same reports whether a and b describe the same content, as far as metadata can show: the same
// inode with the same size, mtime and ctime.
func (a Stat) Same(b Stat) bool {
	isSameInode := a.Ino == b.Ino && a.Dev == b.Dev
	return isSameInode && a.Size == b.Size && a.MTime.Equal(b.MTime) && a.CTime.Equal(b.CTime)
}

// Changed returns the approximate time of the file's last change: its ctime, which a producer
// cannot set, or else its mtime. Use it to compute a file's age, not to detect changes.
func (a Stat) Changed() time.Time {
	if a.CTime.IsZero() {
		return a.MTime
	}
	return a.CTime
}

// Space is the free and total space of a file system. The inode counts are zero if inodes are
// unlimited.
type Space struct {
	FreeBytes, TotalBytes   int64
	FreeInodes, TotalInodes int64
}

// unwrapOSDir unwraps d to the real directory, for operations between two directories.
func unwrapOSDir(d Dir) (*osDir, error) {
	if w, ok := d.(interface{ Unwrap() Dir }); ok {
		return unwrapOSDir(w.Unwrap())
	}
	o, ok := d.(*osDir)
	if !ok {
		return nil, fmt.Errorf("%w: %T does not wrap a directory on disk", spool.ErrUnsafe, d)
	}
	return o, nil
}

// osLister reads a directory through a descriptor of its own.
type osLister struct{ f *os.File }

func (l osLister) Next(n int) ([]Entry, error) {
	des, err := l.f.ReadDir(n)
	if err != nil {
		return nil, err
	}
	out := make([]Entry, len(des))
	for i, de := range des {
		out[i] = Entry{Name: de.Name(), Type: de.Type()}
	}
	return out, nil
}

func (l osLister) Close() error { return l.f.Close() }

// Limits for the default reserve of a file system.
const (
	reservePercent  = 1
	maxReserveBytes = 256 << 20
	minFreeInodes   = 16
)

// Reserve returns the default number of bytes to keep free: 1 % of the file system, at most 256
// MiB.
func (s Space) Reserve() int64 { return min(s.TotalBytes/100*reservePercent, maxReserveBytes) }

// Shortage returns a message if writing n more bytes would leave fewer than reserve bytes free, or
// if inodes are running out. It returns "" if there is enough space or if the space is unknown.
func (s Space) Shortage(reserve, n int64) string {
	if s.TotalBytes > 0 && max(n, 0) > s.FreeBytes-reserve {
		return fmt.Sprintf("%s are free, and %s are held in reserve", humanize.Bytes(uint64(max(s.FreeBytes, 0))), humanize.Bytes(uint64(reserve)))
	}
	if inodes := max(minFreeInodes, s.TotalInodes/1000); s.TotalInodes > 0 && s.FreeInodes <= inodes {
		return fmt.Sprintf("%d inodes are free, and %d are held in reserve", s.FreeInodes, inodes)
	}
	return ""
}

// Identity distinguishes a file or directory from its copies. It survives a rename and a reboot. It has no
// device number, because a reboot may change that.
type Identity struct {
	// Each field is 0 if it is unknown. Generation and Born distinguish files that have had the same inode number.
	Inode      uint64
	Generation uint64
	Born       int64 // the time of the inode's creation, in nanoseconds since 1970
}

// Matches reports whether nothing shows that a and b belong to different files. The time counts only without
// a generation, because btrfs can lose it in a power cut.
func (a Identity) Matches(b Identity) bool {
	switch {
	case a.Inode != 0 && b.Inode != 0 && a.Inode != b.Inode:
		return false
	case a.Generation != 0 && b.Generation != 0:
		return a.Generation == b.Generation
	}
	return a.Born == 0 || b.Born == 0 || a.Born == b.Born
}

// Inheritance is what a directory passes on to the entries that are created in it. Values can be compared.
type Inheritance struct {
	setgid     bool
	group      uint32 // zero without setgid
	defaultACL string // in the kernel's encoding; empty if there is none
}
