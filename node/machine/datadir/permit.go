package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// HasPermit reports whether a data directory has the [PermitFile].
func HasPermit(dir string) bool {
	_, err := os.Lstat(filepath.Join(dir, PermitFile))
	return err == nil
}

// RemovePermit durably removes the [PermitFile], if it exists.
func RemovePermit(dir string) error {
	err := safepath.Remove(filepath.Join(dir, PermitFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return safepath.SyncDir(dir)
}
