package disk

import (
	"errors"
	"io/fs"
	"path"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool"
)

// HasWindowsNames reports whether a directory ignores the case of names, stores only the names that
// spool.CheckWindowsPath accepts, and has no tags. That applies on Windows, and to FAT on any system.
func HasWindowsNames(d Dir) bool {
	if HasWindowsRules(d) {
		return true
	}
	on, _ := d.FileSystem() // the caller's next operation reports a failed disk
	return on.Kind == FAT
}

// IsRejectedName reports whether the lookup or creation of a name has failed because the file system cannot store the
// name. That depends on the character set of a mount, so no check can predict it.
func IsRejectedName(err error) bool {
	return errors.Is(err, syscall.EINVAL) || errors.Is(err, syscall.EILSEQ) || errors.Is(err, syscall.ENAMETOOLONG)
}

// ListedPath returns a path with its existing components spelled as their directories list them. The result differs
// from the argument only if [HasWindowsNames] or Tree.IgnoresCase applies.
func (t *Tree) ListedPath(wanted string) (string, error) {
	if !t.IgnoresCase && !HasWindowsNames(t) {
		return wanted, nil
	}
	listed := ""
	for rest := wanted; rest != ""; {
		name, below, _ := strings.Cut(rest, "/")
		err := t.withParent(path.Join(listed, name), false, func(d Dir, as string) (err error) {
			name, err = listedName(d, as)
			return err
		})
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, spool.ErrUnsafe) {
			return path.Join(listed, rest), nil
		}
		if err != nil {
			return "", err
		}
		listed = path.Join(listed, name)
		rest = below
	}
	return listed, nil
}

// listedName is [NTFSDir.ListedName] for any directory. Outside Windows, only a listing shows the spelling.
func listedName(d Dir, name string) (string, error) {
	if ntfs := ntfsOf(d); ntfs != nil {
		return ntfs.ListedName(name)
	}
	if _, err := d.Stat(name); err != nil {
		return "", err
	}
	for _, matches := range []func(listed string) bool{
		func(listed string) bool { return listed == name },
		func(listed string) bool { return strings.EqualFold(listed, name) },
		func(listed string) bool { return IsSameInode(d, listed, d, name) }, // a short name, or another Unicode form
	} {
		var found string
		err := Each(d, func(e Entry) error {
			if !matches(e.Name) {
				return nil
			}
			found = e.Name
			return fs.SkipAll
		})
		if found != "" {
			return found, nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", &fs.PathError{Op: "list", Path: name, Err: fs.ErrNotExist}
}
