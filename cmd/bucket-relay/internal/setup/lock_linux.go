package setup

import (
	"errors"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// lockDir keeps other commands from changing the configuration in a directory.
func lockDir(path string) (unlock func(), err error) {
	dir, err := safepath.OpenDir(path)
	if err != nil {
		return func() {}, err
	}
	unlock = func() { _ = datadir.Unlock(dir) } // only read
	// NFS cannot lock a directory. The comparison of the file's content still applies there.
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		unlock()
		return func() {}, errors.New("another command is changing the configuration, so this command must be repeated")
	}
	return unlock, nil
}
