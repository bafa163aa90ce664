package disk

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// NewPrefix begins the names of files that ReplaceFile is writing. No claim and
// no relayed file begins with a dot.
const NewPrefix = ".new."

// ReplaceFile writes a small file so that after any crash either the old or the
// new text is there, never a part: new file, sync, rename, sync of the directory.
func ReplaceFile(d Dir, name string, text []byte, mode fs.FileMode) error {
	fresh := NewPrefix + name
	if err := RemoveIfThere(d, fresh); err != nil {
		return err
	}
	if err := CreateFile(d, fresh, text, mode); err != nil {
		return err
	}
	if err := d.Rename(fresh, d, name); err != nil {
		return err
	}
	return d.Sync()
}

// CreateFile makes a small file whose text is durable; its name is with the next sync of the directory.
// It fails if the name is taken, and removes what it could not finish.
func CreateFile(d Dir, name string, text []byte, mode fs.FileMode) error {
	f, err := d.Create(name, mode)
	if err != nil {
		return err
	}
	if err := writeAll(f, text); err != nil {
		return errors.Join(err, d.Remove(name))
	}
	return nil
}

// writeAll writes to a file, syncs it and closes it.
func writeAll(f File, text []byte) error {
	_, err := f.Write(text)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// ReadSmall reads a whole file of at most limit bytes.
func ReadSmall(d Dir, name string, limit int64) ([]byte, error) {
	f, err := d.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	text, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err == nil && int64(len(text)) > limit {
		err = fmt.Errorf("%s is larger than %d bytes", name, limit)
	}
	return text, err
}

// TypeWords says in words what a file is that is not a regular one, or "".
func TypeWords(mode fs.FileMode) string {
	switch {
	case mode.IsRegular():
		return ""
	case mode.IsDir():
		return "is a directory"
	case mode&fs.ModeSymlink != 0:
		return "is a symbolic link"
	case mode&fs.ModeNamedPipe != 0:
		return "is a FIFO"
	case mode&fs.ModeSocket != 0:
		return "is a socket"
	}
	return "is a device"
}

// ErrWords is the innermost cause of a file error, without paths: a reason that
// many files can share.
func ErrWords(err error) string {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err.Error()
		}
		err = next
	}
}

// RemoveIfThere removes a file that may be gone.
func RemoveIfThere(d Dir, name string) error {
	if err := d.Remove(name); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// ProbeName is the file that ProbeMove moves.
const ProbeName = ".relay-probe"

// ProbeMove moves an empty file from one directory to another.
func ProbeMove(from, to Dir) error {
	for _, d := range []Dir{from, to} { // what a killed process left
		if err := RemoveIfThere(d, ProbeName); err != nil {
			return err
		}
	}
	f, err := from.Create(ProbeName, 0o600)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := from.Rename(ProbeName, to, ProbeName); err != nil {
		return errors.Join(err, from.Remove(ProbeName))
	}
	return to.Remove(ProbeName)
}

// listChunk is how many names are read from a directory at a time.
const listChunk = 1024

// Each calls visit for every entry of a directory, in no order, reading it
// in chunks. An error of visit ends the walk.
func Each(d Dir, visit func(Entry) error) error {
	l, err := d.List()
	if err != nil {
		return err
	}
	return EachOf(l, visit)
}

// EachOf is Each for a reading that has begun, which it ends.
func EachOf(l Lister, visit func(Entry) error) error {
	for {
		es, err := l.Next(listChunk)
		for _, e := range es {
			if err := visit(e); err != nil {
				return errors.Join(err, l.Close())
			}
		}
		if errors.Is(err, io.EOF) {
			return l.Close()
		}
		if err != nil {
			return errors.Join(err, l.Close())
		}
	}
}
