package connector

import (
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// CheckWritable returns an error with a remedy unless a directory exists and this process can create files in it.
func CheckWritable(dir string) error {
	if _, err := os.Stat(dir + "/."); err != nil {
		return unwritableError(dir, err)
	}
	if err := perm.CheckWritable(dir); err != nil {
		return unwritableError(dir, err)
	}
	return nil
}

func unwritableError(dir string, cause error) error {
	if errors.Is(cause, fs.ErrPermission) {
		return DeniedError(dir)
	}
	return message.Errorf("cannot write to %s: %w", dir, cause)
}

// DeniedError returns the error and the remedy for a directory to which this process may not write.
func DeniedError(dir string) error {
	user := userdb.OwnName()
	return &spool.RemedyError{
		Err: fmt.Errorf("cannot write to %s: %w", dir, fs.ErrPermission),
		Remedy: message.First(message.Of(mount.AccessRemedy(dir, user)),
			message.Format("run %s%s", message.Grant(user, dir), mount.VolumeHint(dir, user))),
	}
}
