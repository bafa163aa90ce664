package disk

import (
	"errors"
	"io/fs"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// NTFSDir is a directory as Windows provides it. Its methods break the promises of [Dir] in three ways:
//
//   - A file from Append cannot be truncated.
//   - A read-only file can be neither replaced nor removed.
//   - A change fails with spool.ErrInUse at once, even if only a virus scanner has the file open.
//
// [FromNTFS] restores those promises. It is portable, so that tests can run it on the simulated directories of
// package disktest. Sub must return an NTFSDir.
type NTFSDir interface {
	Dir
	// Truncate sets the size of a file.
	Truncate(name string, size int64) error
	// ClearReadOnly removes the read-only attribute of a file.
	ClearReadOnly(name string) error
	// ListedName returns the name under which List reports the entry that name opens. The two differ in case, or if
	// name is the entry's short name, such as PRICEL~1.CSV.
	ListedName(name string) (string, error)
	// IsInUse reports whether another program prevents the rename or removal of a file.
	IsInUse(name string) bool
}

// FromNTFS returns the Dir for a directory of Windows. Closing the result closes d.
func FromNTFS(d NTFSDir) Dir { return ntfsDir{d, d} }

type ntfsDir struct {
	Dir
	raw NTFSDir // the same directory
}

// Unwrap returns the underlying directory.
func (d ntfsDir) Unwrap() Dir { return d.Dir }

// ntfsOf returns the NTFSDir that d wraps, or nil.
func ntfsOf(d Dir) NTFSDir {
	for {
		switch at := d.(type) {
		case NTFSDir:
			return at
		case interface{ Unwrap() Dir }:
			d = at.Unwrap()
		default:
			return nil
		}
	}
}

// HasWindowsRules reports whether Windows provides a directory. [HasWindowsNames] then applies, and the close of a file
// causes no event.
func HasWindowsRules(d Dir) bool { return ntfsOf(d) != nil }

func (d ntfsDir) Sub(name string, create bool) (Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return FromNTFS(sub.(NTFSDir)), nil
}

// outlastScanner repeats a change while the named file is in use and has been written or renamed within
// safepath.ScanTime. An older file fails at once, so many files in use delay a caller no longer than one.
func (d ntfsDir) outlastScanner(name string, change func() error) error {
	err := change()
	if !errors.Is(err, spool.ErrInUse) {
		return err
	}
	st, _ := d.Stat(name)                   // a missing file counts as old
	age := max(0, time.Since(st.Changed())) // the clock may have been set back
	for end := time.Now().Add(safepath.ScanTime - age); errors.Is(err, spool.ErrInUse) && time.Now().Before(end); err = change() {
		time.Sleep(safepath.ScanPause)
	}
	return err
}

// despiteReadOnly repeats a change that the read-only attribute of a file has prevented.
func despiteReadOnly(d NTFSDir, name string, change func() error) error {
	err := change()
	if d == nil || !errors.Is(err, fs.ErrPermission) {
		return err
	}
	st, statErr := d.Stat(name)
	isReadOnly := statErr == nil && st.Mode.IsRegular() && st.Mode&0o200 == 0
	if !isReadOnly || d.ClearReadOnly(name) != nil {
		return err
	}
	return change()
}

func (d ntfsDir) Rename(name string, to Dir, newName string) error {
	return d.outlastScanner(name, func() error {
		return despiteReadOnly(ntfsOf(to), newName, func() error { return d.Dir.Rename(name, to, newName) })
	})
}

func (d ntfsDir) RenameNew(name string, to Dir, newName string) error {
	return d.outlastScanner(name, func() error { return d.Dir.RenameNew(name, to, newName) })
}

func (d ntfsDir) Remove(name string) error {
	return d.outlastScanner(name, func() error {
		return despiteReadOnly(d.raw, name, func() error { return d.Dir.Remove(name) })
	})
}

// Append also opens a read-only file, because Windows syncs only a file that is open for writing.
func (d ntfsDir) Append(name string) (File, error) {
	var f File
	open := func() (err error) { f, err = d.Dir.Append(name); return err }
	if err := d.outlastScanner(name, func() error { return despiteReadOnly(d.raw, name, open) }); err != nil {
		return nil, err
	}
	return appendedFile{f, d.raw, name}, nil
}

// appendedFile is truncated through a second handle.
type appendedFile struct {
	File
	dir  NTFSDir
	name string
}

func (f appendedFile) Truncate(size int64) error {
	st, err := f.dir.Stat(f.name)
	if err != nil {
		return err
	}
	if st.Ino != f.Opened().Ino {
		return &fs.PathError{Op: "truncate", Path: f.name, Err: fs.ErrNotExist}
	}
	return f.dir.Truncate(f.name, size)
}

// IsInUse reports whether another program prevents the rename or removal of the file at path. That happens only if
// [HasWindowsRules] applies.
func (t *Tree) IsInUse(path string) bool {
	return HasWindowsRules(t) && errors.Is(t.withParent(path, false, func(d Dir, name string) error {
		if ntfsOf(d).IsInUse(name) {
			return spool.ErrInUse
		}
		return nil
	}), spool.ErrInUse)
}
