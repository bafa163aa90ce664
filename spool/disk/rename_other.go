//go:build !linux && !darwin && !windows

package disk

import (
	"errors"
	"io/fs"
	"os"
)

// renameNoReplace links and unlinks on systems without a no-replace rename. The project does not
// build for them. A kill between the two calls leaves the file under both names, and a repeated call
// then removes the old name. A directory is renamed, which replaces at most an empty directory.
func renameNoReplace(from *osDir, name string, to *osDir, newName string) error {
	source, err := from.root.Lstat(name)
	if err != nil {
		return err
	}
	if source.IsDir() {
		return from.Rename(name, to, newName)
	}
	err = from.Link(name, to, newName)
	if errors.Is(err, fs.ErrExist) {
		if target, statErr := to.root.Lstat(newName); statErr == nil && os.SameFile(source, target) {
			err = nil
		}
	}
	if err != nil {
		return err
	}
	return from.Remove(name)
}
