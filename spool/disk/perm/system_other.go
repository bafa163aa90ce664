//go:build !linux

package perm

import (
	"errors"
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// IsSupported reports whether this system can share files between users.
const IsSupported = false

const openEntry = 0

// As is not supported: only Linux has credentials per thread.
func As(*userdb.User, func()) error { return errors.ErrUnsupported }

// AsReader is not supported, like As.
func AsReader(*userdb.User, func()) error { return errors.ErrUnsupported }

func getAttribute(*os.File, Kind) ([]byte, error) { return nil, nil }
func setAttribute(*os.File, Kind, []byte) error   { return errors.ErrUnsupported }
func hasNoACL(error) bool                         { return true }
func chownEntry(*os.File, int, int) error         { return errors.ErrUnsupported }
