package disk

import (
	"path/filepath"

	"golang.org/x/sys/windows"
)

// renameNoReplace is MoveFileEx without MOVEFILE_REPLACE_EXISTING, which fails with
// ERROR_ALREADY_EXISTS if the target exists. Without MOVEFILE_COPY_ALLOWED the call is always a single
// rename, and a move to another volume fails.
func renameNoReplace(from *osDir, name string, to *osDir, newName string) error {
	source, err := windows.UTF16PtrFromString(filepath.Join(from.path, name))
	if err != nil {
		return err
	}
	target, err := windows.UTF16PtrFromString(filepath.Join(to.path, newName))
	if err != nil {
		return err
	}
	return windows.MoveFileEx(source, target, windows.MOVEFILE_WRITE_THROUGH)
}
