package disk

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Errors of a directory that [Own.Wrap] has opened.
var (
	// ErrOwnFile is returned for one of the node's own files.
	ErrOwnFile = errors.New("the file is part of the node's own configuration, secrets or state")
	// ErrOwnDir is returned for one of the node's own directories, and for any path below it.
	ErrOwnDir = errors.New("the directory holds the node's own configuration, secrets or state")
)

// IsOwn reports whether err wraps ErrOwnFile or ErrOwnDir.
func IsOwn(err error) bool { return errors.Is(err, ErrOwnFile) || errors.Is(err, ErrOwnDir) }

// Wrap returns a function that opens directories with open, except the node's own. In a directory that it has opened,
// Stat, Open, Append and Sub fail for an entry of the node, and no rename or link takes the place of one of its files. The
// error then satisfies [IsOwn]. o may be nil.
//
// Stat succeeds below a directory with a reserved name. A queue can thus list and drop a file that it must not send.
func (o *Own) Wrap(open func(path string) (Dir, error)) func(path string) (Dir, error) {
	if o == nil {
		return open
	}
	return func(path string) (Dir, error) {
		d, err := open(path)
		if err != nil {
			return nil, err
		}
		if err := o.checkTop(d); err != nil {
			_ = d.Close() // it was not used
			return nil, explainOwnDir(path, err)
		}
		return &guardedDir{Dir: d, own: o}, nil
	}
}

func explainOwnDir(path string, err error) error {
	if !errors.Is(err, ErrOwnDir) {
		return err
	}
	return &spool.RemedyError{
		Err:    &fs.PathError{Op: "open", Path: path, Err: err},
		Remedy: message.Of("restore the directory if a link, a mount or a rename has replaced it; otherwise use another directory"),
	}
}

// guardedDir is a Dir without the entries of an Own. See Dir for its methods.
type guardedDir struct {
	Dir
	own        *Own
	isReserved bool // it is or is below a directory such as .relay
}

func (d *guardedDir) Unwrap() Dir { return d.Dir }

func (d *guardedDir) fail(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(d.Path(), name), Err: err}
}

func (d *guardedDir) Stat(name string) (Stat, error) {
	st, err := d.Dir.Stat(name)
	if err != nil || d.isReserved {
		return st, err
	}
	if err := d.own.checkEntry(name, st); err != nil {
		return Stat{}, d.fail("stat", name, err)
	}
	return st, nil
}

// Open examines the open file, so a rename after Stat changes nothing.
func (d *guardedDir) Open(name string) (File, error) { return d.openChecked(d.Dir.Open, name) }

func (d *guardedDir) Append(name string) (File, error) { return d.openChecked(d.Dir.Append, name) }

func (d *guardedDir) openChecked(open func(string) (File, error), name string) (File, error) {
	f, err := open(name)
	if err != nil {
		return nil, err
	}
	if err := d.own.checkEntry(name, f.Opened()); err != nil {
		_ = f.Close() // it was not used
		return nil, d.fail("open", name, err)
	}
	return f, nil
}

func (d *guardedDir) Sub(name string, create bool) (Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	if err := d.own.checkSelf(sub); err != nil {
		_ = sub.Close() // it was not used
		return nil, d.fail("open", name, err)
	}
	return &guardedDir{Dir: sub, own: d.own, isReserved: d.isReserved || spool.IsReserved(name)}, nil
}

func (d *guardedDir) Rename(name string, to Dir, newName string) error {
	if d.own.isPlaceOfFile(to, newName) {
		return &fs.PathError{Op: "rename", Path: filepath.Join(to.Path(), newName), Err: ErrOwnFile}
	}
	return d.Dir.Rename(name, to, newName)
}

func (d *guardedDir) RenameNew(name string, to Dir, newName string) error {
	if err := d.checkNewName("renamenew", to, newName); err != nil {
		return err
	}
	return d.Dir.RenameNew(name, to, newName)
}

func (d *guardedDir) Link(name string, to Dir, newName string) error {
	if err := d.checkNewName("link", to, newName); err != nil {
		return err
	}
	return d.Dir.Link(name, to, newName)
}

// checkNewName keeps the name of one of the node's files taken while an editor has moved the file aside.
func (d *guardedDir) checkNewName(op string, to Dir, name string) error {
	if !d.own.isPlaceOfFile(to, name) {
		return nil
	}
	cause := fs.ErrExist // the caller may choose another name
	if _, err := to.Stat(name); errors.Is(err, fs.ErrNotExist) {
		cause = ErrOwnFile
	}
	return &fs.PathError{Op: op, Path: filepath.Join(to.Path(), name), Err: cause}
}
