//go:build unix

package each

import (
	"errors"
	"os"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/safepath"
)

// endGroup sends SIGTERM to the process group of a command.
func endGroup(p *os.Process) error {
	err := syscall.Kill(-p.Pid, syscall.SIGTERM)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}

// killGroup kills the process group of a command. The group may be empty.
func killGroup(p *os.Process) { _ = syscall.Kill(-p.Pid, syscall.SIGKILL) }

// lockWork locks a work directory and returns the descriptor for the command to inherit. The lock
// lasts until every process has closed that descriptor. It returns errInUse if the lock is held,
// and nil if the file system cannot lock directories.
func lockWork(path string) (*os.File, error) {
	f, err := safepath.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB)
	if err == nil {
		return f, nil
	}
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, errors.Join(errInUse, f.Close())
	}
	return nil, f.Close()
}
