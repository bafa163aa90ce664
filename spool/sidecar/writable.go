package sidecar

import (
	"errors"
	"io/fs"
	"os"

	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// CheckWritable returns an error with a remedy unless a directory exists and this process can create files in it.
func CheckWritable(dir string) error {
	_, err := os.Stat(dir + "/.")
	if err == nil {
		err = perm.CheckWritable(dir)
	}
	switch {
	case errors.Is(err, fs.ErrPermission):
		return message.Errorf("cannot write to %s: %w; run %s", dir, fs.ErrPermission, message.Grant(userdb.OwnName(), dir))
	case err != nil:
		return message.Errorf("cannot write to %s: %w", dir, err)
	}
	return nil
}
