//go:build !linux

package mount

import (
	"errors"
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Inherited returns nil, because only Linux has mount namespaces.
func Inherited() *View { return nil }

// IsMissing returns false, because only Linux has mount namespaces.
func IsMissing() bool { return false }

// IsReadOnly returns false. A write reports a read-only mount.
func IsReadOnly(string) bool { return false }

func fileSystemID(string) (string, error) { return "", errors.ErrUnsupported }

// Rebind fails, because only Linux has mount namespaces.
func Rebind(*os.File, string) (bool, error) { return false, errors.ErrUnsupported }

// OpenUncovered fails, because only Linux can look underneath a mount.
func OpenUncovered(string) (disk.Dir, error) { return nil, errors.ErrUnsupported }
