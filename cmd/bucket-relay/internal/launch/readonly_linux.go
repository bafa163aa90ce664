package launch

import (
	"errors"

	"golang.org/x/sys/unix"
)

// isReadOnly reports whether a path is on a read-only mount.
func isReadOnly(path string) bool { return errors.Is(unix.Access(path, unix.W_OK), unix.EROFS) }
