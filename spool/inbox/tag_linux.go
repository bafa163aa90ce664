package inbox

import (
	"errors"

	"golang.org/x/sys/unix"
)

// lacksTags reports whether the file system at path is known to have no extended attributes for users.
// A file system that has them reports the attribute as missing instead.
func lacksTags(path string) bool {
	_, err := unix.Getxattr(path, "user.bucket-relay.probe", nil)
	return errors.Is(err, unix.ENOTSUP)
}
