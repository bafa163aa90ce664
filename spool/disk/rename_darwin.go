package disk

import (
	"errors"

	"golang.org/x/sys/unix"
)

// renameNoReplace is renameatx_np(2) with RENAME_EXCL, which fails with EEXIST if the target exists.
// A volume that does not support the flag returns an error. There is no fallback to link and unlink,
// because a kill between those two calls leaves the file under both names.
func renameNoReplace(from *osDir, name string, to *osDir, newName string) error {
	source, err := from.root.Open(".")
	if err != nil {
		return err
	}
	defer func() { _ = source.Close() }() // opened for reading
	target, err := to.root.Open(".")
	if err != nil {
		return err
	}
	defer func() { _ = target.Close() }()
	for {
		err := unix.RenameatxNp(int(source.Fd()), name, int(target.Fd()), newName, unix.RENAME_EXCL)
		if !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
