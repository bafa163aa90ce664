package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

// ErrNoLease is returned where it can't be known whether a file has a writer.
var ErrNoLease = errors.New("leases do not work here")

// Dir is one open directory, the seam between the spool and the disk. Every
// operation names a single path component below it, so neither a swapped
// symbolic link nor a name with a slash can lead outside. The tests put a Dir
// in between that fails the n-th operation or forgets what was not synced.
//
// A Dir that wraps another has a method Unwrap() Dir: operations between two
// directories need the real ones.
//
// Errors are *fs.PathError or *os.LinkError around the system's error. All
// methods but List are safe for concurrent use.
type Dir interface {
	// Path is where the directory was when it was opened, for messages.
	Path() string
	// Open opens a regular file for reading, never through a symbolic link and
	// without waiting for the other end of a FIFO. Anything else: spool.ErrNotRegular.
	Open(name string) (File, error)
	// Create makes a new file for writing; it fails if the name is taken.
	Create(name string, mode fs.FileMode) (File, error)
	// Append opens an existing regular file for reading and writing; writes go to its end.
	Append(name string) (File, error)
	// Overwrite puts text at the beginning of an existing regular file, durably. It is quicker than a
	// write and a Sync where the file does not grow: its times may be lost. After an error or a crash any
	// part of the text may be there.
	Overwrite(name string, text []byte) error
	// Stat describes the name itself, not what a link points to.
	Stat(name string) (Stat, error)
	// Rename moves name to another open directory, replacing what is there.
	Rename(name string, to Dir, newName string) error
	// RenameNew is Rename that fails with fs.ErrExist when newName is taken.
	RenameNew(name string, to Dir, newName string) error
	// Link gives the file a second name; it fails when newName is taken. A
	// symbolic link gets the second name itself, not the file it points to.
	Link(name string, to Dir, newName string) error
	// Symlink makes a symbolic link that says target, which nobody looks at. It
	// fails with fs.ErrExist when the name is taken.
	Symlink(target, name string) error
	// Readlink returns what a symbolic link says.
	Readlink(name string) (string, error)
	Remove(name string) error
	// Sub opens a directory below, never through a symbolic link; with create
	// it is made first (mode 0o750) if it is not there.
	Sub(name string, create bool) (Dir, error)
	// RemoveSub removes an empty directory below.
	RemoveSub(name string) error
	// List starts reading the directory from the beginning.
	List() (Lister, error)
	// Sync makes the directory's entries durable.
	Sync() error
	// SyncAll makes everything on the file system durable, entries and bytes,
	// whoever wrote them. An error says that some of it is lost, or was since
	// the call before, and is reported once: one call at a time, and after an
	// error every file written before it must be judged by its own Sync.
	// errors.ErrUnsupported where errors can't be told that way.
	SyncAll() error
	// Space tells how much room the file system has.
	Space() (Space, error)
	// Stat of the directory itself.
	Self() (Stat, error)
	// SetOwner sets its mode and, unless it is negative, its group.
	SetOwner(mode fs.FileMode, gid int) error
	Close() error
}

// Lister reads a directory in chunks. One goroutine at a time.
type Lister interface {
	// Next returns up to n names with their types, and io.EOF at the end.
	Next(n int) ([]Entry, error)
	Close() error
}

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
	// ReadCached fills p from the beginning of the file if all of that is in memory.
	// Else it returns false and does not wait for the disk, but may have it read ahead.
	ReadCached(p []byte) bool
	Stat() (Stat, error)
	// Opened is what Open or Append saw of the file; zero for a new one.
	Opened() Stat
	// Sync makes the file's bytes and size durable. After an error the bytes
	// are gone and the file must not be synced again (see the package comment).
	Sync() error
	Truncate(size int64) error
	// SetTimes sets the modification time, and that of the last access to now.
	SetTimes(mtime time.Time) error
	// SetOwner sets mode and, unless it is negative, the group.
	SetOwner(mode fs.FileMode, gid int) error
	// SetTag and Tag keep a short text beside the file's bytes that survives a
	// rename (an extended attribute); best effort: "" where it can't be kept.
	SetTag(text string) error
	Tag() string
	// Reserve asks for room for n bytes in all; nil where it can't be asked for.
	Reserve(n int64) error
	// Direct lets later writes pass by the system's memory, those that are large enough and of
	// whole pages in address and place. It is faster for a file that is too large to be kept there, and
	// promises nothing of the bytes: only Sync does. False where that can't be done.
	Direct() bool
	// Writer reports whether some process has the file open for writing.
	// ErrNoLease when that can't be known here.
	Writer() (bool, error)
}

// Stat is what the spool wants to know of a file.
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
	Used  int64 // bytes of disk it takes, reserved ones included; zero where unknown
}

// Same reports whether two looks at a file saw the same bytes, as far as a
// file system can tell: the same inode with the same size, mtime and ctime.
func (a Stat) Same(b Stat) bool {
	return a.Ino == b.Ino && a.Dev == b.Dev && a.Size == b.Size && a.MTime.Equal(b.MTime) && a.CTime.Equal(b.CTime)
}

// Changed returns about when the file came to be as it is: its ctime, which a
// producer can't set, else its mtime. For ages shown to people, not for decisions.
func (a Stat) Changed() time.Time {
	if a.CTime.IsZero() {
		return a.MTime
	}
	return a.CTime
}

// Space is the room on a file system. Inodes are zero where they are unlimited.
type Space struct {
	FreeBytes, TotalBytes   int64
	FreeInodes, TotalInodes int64
}

// onDisk gives back the real directory behind a Dir, for operations between two.
func onDisk(d Dir) (*osDir, error) {
	if w, ok := d.(interface{ Unwrap() Dir }); ok {
		return onDisk(w.Unwrap())
	}
	o, ok := d.(*osDir)
	if !ok {
		return nil, fmt.Errorf("%w: %T is not on a disk", spool.ErrUnsafe, d)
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
