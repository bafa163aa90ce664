package disk

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"strings"
)

// ProbeName begins the name of every hidden file and directory that tests a file system.
const ProbeName = ".relay-probe"

// UniqueProbeName returns a name for a test that may run beside a node or another test.
func UniqueProbeName() string { return ProbeName + "-" + rand.Text() }

// ProbeMove tests whether files can be renamed from one directory into another. It creates an empty
// file with the given name, moves the file and removes it.
func ProbeMove(from, to Dir, name string) error {
	for _, d := range []Dir{from, to} { // remove the leftovers of a killed process
		if err := RemoveIfExists(d, name); err != nil {
			return err
		}
	}
	f, err := from.Create(name, 0o600)
	if err != nil {
		return err
	}
	if err := f.Close(); err != nil {
		return err
	}
	if err := from.Rename(name, to, name); err != nil {
		return errors.Join(err, from.Remove(name))
	}
	return to.Remove(name)
}

// IgnoresCase reports whether a directory finds one of its entries in upper case too. The name must have a lower-case
// letter. IgnoresCase writes nothing, so it works on a full disk.
func IgnoresCase(d Dir, name string) (bool, error) {
	entry, err := d.Stat(name)
	if err != nil {
		return false, err
	}
	twin, err := d.Stat(strings.ToUpper(name))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return twin.Ino == entry.Ino && twin.Dev == entry.Dev, nil
}

// WithScratch lets a test use a spool that may be open, or may never have been opened. state is the subdirectory of root
// with the given name, and scratch is a new hidden directory in it. If that subdirectory is missing, scratch is in root
// and stands in for it. WithScratch removes scratch and the files in it.
//
// On a full disk, a spool that exists can still be opened. WithScratch then returns nil without calling test.
func WithScratch(root Dir, name string, test func(state, scratch Dir) error) error {
	state, err := root.Sub(name, false)
	if errors.Is(err, fs.ErrNotExist) {
		return withNewDir(root, func(scratch Dir) error { return test(scratch, scratch) })
	}
	if err != nil {
		return err
	}
	defer func() { _ = state.Close() }() // nothing in it needs to be durable
	if err := withNewDir(state, func(scratch Dir) error { return test(state, scratch) }); !IsFull(err) {
		return err
	}
	return nil
}

func withNewDir(parent Dir, use func(Dir) error) error {
	name := UniqueProbeName()
	defer func() { _ = parent.RemoveSub(name) }() // a leftover is hidden
	d, err := parent.Sub(name, true)
	if failure, ok := errors.AsType[*fs.PathError](err); ok { // the random name means nothing to an operator
		return &fs.PathError{Op: "write to", Path: parent.Path(), Err: failure.Err}
	}
	if err != nil {
		return err
	}
	defer func() {
		_ = Each(d, func(e Entry) error { return d.Remove(e.Name) }) // as above
		_ = d.Close()
	}()
	return use(d)
}
