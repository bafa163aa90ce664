package disk

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Wrap returns a function that opens directories with open, except the node's own. In a directory that it has opened, no
// operation describes, reads, enters or replaces an entry of the node. The error then satisfies [IsOwn]. o may be nil.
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
		return &guardedDir{d, o}, nil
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
	own *Own
}

func (d *guardedDir) Unwrap() Dir { return d.Dir }

func (d *guardedDir) fail(op, name string, err error) error {
	return &fs.PathError{Op: op, Path: filepath.Join(d.Path(), name), Err: err}
}

func (d *guardedDir) Stat(name string) (Stat, error) {
	st, err := d.Dir.Stat(name)
	if err != nil {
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
	return &guardedDir{sub, d.own}, nil
}

func (d *guardedDir) Rename(name string, to Dir, newName string) error {
	if d.own.hasFileNamed(newName) {
		target := guardedDir{to, d.own}
		if _, err := target.Stat(newName); IsOwn(err) {
			return err
		}
	}
	return d.Dir.Rename(name, to, newName)
}
