package disktest

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Share opens real directories as Linux sees them on an SMB or NFS mount. No read lease shows a writer, and the change
// time is the modification time, as if the server's clock were the writer's. NFS has no RenameNew. On SMB, other clients
// can hold files. All methods are safe for concurrent use.
type Share struct {
	// RefusesLeases simulates an SMB server without leases. Set it before the first Open.
	RefusesLeases bool

	on   disk.FileSystem
	open func(path string) (disk.Dir, error)

	mu       sync.Mutex
	holds    map[uint64]shareHold // by inode, like handles
	tagReads map[uint64]time.Time
	handles  map[uint64]int // the open files of the code under test
	opens    int
}

type shareHold struct {
	use      Use
	modified time.Time
}

// NewSMB returns a Samba share on top of an opener, such as disk.Open or [Disk.Open].
func NewSMB(open func(path string) (disk.Dir, error)) *Share {
	return newShare(disk.FileSystem{Kind: disk.SMB, Name: "SMB"}, open)
}

// NewNFS is like NewSMB for an NFS export.
func NewNFS(open func(path string) (disk.Dir, error)) *Share {
	return newShare(disk.FileSystem{Kind: disk.NFS, Name: "NFS"}, open)
}

func newShare(on disk.FileSystem, open func(path string) (disk.Dir, error)) *Share {
	return &Share{on: on, open: open, holds: map[uint64]shareHold{}, tagReads: map[uint64]time.Time{}, handles: map[uint64]int{}}
}

// Open is like disk.Open on the mount.
func (s *Share) Open(path string) (disk.Dir, error) { return s.wrap(s.open(path)) }

// Hold lets another SMB client keep the file at path open until release is called. The file's times are frozen meanwhile.
// Of the flags, only DeniesReading and DeniesDeletion have an effect.
func (s *Share) Hold(t testing.TB, path string, use Use) (release func()) {
	t.Helper()
	st := mustStat(t, path)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.holds[st.Ino] = shareHold{use, st.MTime}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.holds, st.Ino)
	}
}

// Opens returns how often the code under test has opened a file for reading.
func (s *Share) Opens() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.opens
}

func (s *Share) wrap(d disk.Dir, err error) (disk.Dir, error) {
	if err != nil {
		return nil, err
	}
	return &shareDir{d, s}, nil
}

// report returns the metadata that the server reports.
func (s *Share) report(st disk.Stat) disk.Stat {
	s.mu.Lock()
	defer s.mu.Unlock()
	if hold, isHeld := s.holds[st.Ino]; isHeld {
		st.MTime = hold.modified
	}
	st.CTime = st.MTime
	return st
}

type shareDir struct {
	disk.Dir
	s *Share
}

func (d *shareDir) Unwrap() disk.Dir                     { return d.Dir }
func (d *shareDir) FileSystem() (disk.FileSystem, error) { return d.s.on, nil }
func (d *shareDir) SyncAll() error                       { return errors.ErrUnsupported }

func (d *shareDir) Sub(name string, create bool) (disk.Dir, error) {
	return d.s.wrap(d.Dir.Sub(name, create))
}

func (d *shareDir) Stat(name string) (disk.Stat, error) {
	st, err := d.Dir.Stat(name)
	return d.s.report(st), err
}

// checkShared fails if another client has a file open with the given use.
func (d *shareDir) checkShared(name string, conflicts Use) error {
	st, _ := d.Dir.Stat(name) // the operation reports a missing entry
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	if d.s.holds[st.Ino].use&conflicts != 0 {
		return &fs.PathError{Op: "smb", Path: filepath.Join(d.Path(), name), Err: spool.ErrInUse}
	}
	return nil
}

func (d *shareDir) Open(name string) (disk.File, error) {
	if err := d.checkShared(name, DeniesReading); err != nil {
		return nil, err
	}
	f, err := d.Dir.Open(name)
	if err != nil {
		return nil, err
	}
	d.s.mu.Lock()
	defer d.s.mu.Unlock()
	d.s.opens++
	d.s.handles[f.Opened().Ino]++
	return shareFile{f, d.s}, nil
}

func (d *shareDir) Rename(name string, to disk.Dir, newName string) error {
	if err := d.checkShared(name, DeniesDeletion); err != nil {
		return err
	}
	return d.Dir.Rename(name, to, newName)
}

func (d *shareDir) RenameNew(name string, to disk.Dir, newName string) error {
	if d.s.on.Kind == disk.NFS {
		errno := syscall.EINVAL
		if _, err := d.Dir.Stat(name); err != nil { // the kernel looks up both names before it asks the file system
			errno = syscall.ENOENT
		} else if _, err := to.Stat(newName); err == nil {
			errno = syscall.EEXIST
		}
		return &os.LinkError{Op: "renamenew", Old: name, New: newName, Err: errno}
	}
	if err := d.checkShared(name, DeniesDeletion); err != nil {
		return err
	}
	return d.Dir.RenameNew(name, to, newName)
}

func (d *shareDir) Remove(name string) error {
	if err := d.checkShared(name, DeniesDeletion); err != nil {
		return err
	}
	return d.Dir.Remove(name)
}

type shareFile struct {
	disk.File
	s *Share
}

func (f shareFile) Opened() disk.Stat     { return f.s.report(f.File.Opened()) }
func (f shareFile) Writer() (bool, error) { return false, disk.ErrNoLease }

func (f shareFile) Stat() (disk.Stat, error) {
	st, err := f.File.Stat()
	return f.s.report(st), err
}

func (f shareFile) LeaseForWriting() (bool, error) {
	if f.s.RefusesLeases || f.s.on.Kind != disk.SMB {
		return false, nil
	}
	inode := f.File.Opened().Ino
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	_, isHeld := f.s.holds[inode]
	isBroken := time.Since(f.s.tagReads[inode]) < handleCacheTime
	return !isHeld && !isBroken && f.s.handles[inode] == 1, nil
}

// handleCacheTime is how long Linux reuses a closed SMB handle, with whatever remains of its lease.
const handleCacheTime = 5 * time.Second

// Tag breaks the write lease, because Linux reads extended attributes through a second handle.
func (f shareFile) Tag() string {
	f.s.mu.Lock()
	defer f.s.mu.Unlock()
	f.s.tagReads[f.File.Opened().Ino] = time.Now()
	return f.File.Tag()
}

func (f shareFile) Close() error {
	f.s.mu.Lock()
	f.s.handles[f.File.Opened().Ino]--
	f.s.mu.Unlock()
	return f.File.Close()
}
