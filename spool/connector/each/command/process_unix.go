//go:build unix

package command

import (
	"errors"
	"os"
	"os/exec"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

const (
	// findProcess precedes a directory in the advice on how to find the processes that use it.
	findProcess = "fuser -v "
	// scriptExample shows how a script gets a file's path.
	scriptExample = `sh -c 'import-order "$1"' sh "{}"`
	// resultExample shows how a script also gets the path for its result.
	resultExample = `sh -c 'gzip -c "$1" > "$2"' sh "{}" "{result}.gz"`
)

// tempVariables lists the variables that name the directory for temporary files.
var tempVariables = []string{"TMPDIR"}

// checkSystem accepts every line.
func (Line) checkSystem() error { return nil }

// prepare changes nothing, because a program gets its arguments as they are.
func prepare(*exec.Cmd, Line, Paths) error { return nil }

// startGroup starts a command in a process group, which gets SIGTERM when the command's context ends.
func startGroup(cmd *exec.Cmd, _ string) error {
	cmd.SysProcAttr = ownGroup()
	cmd.Cancel = func() error { return endGroup(cmd.Process) }
	return cmd.Start()
}

// releaseGroup does nothing, because a process group ends with its processes.
func releaseGroup(string) {}

// endGroup sends SIGTERM to the process group of a command.
func endGroup(p *os.Process) error {
	err := syscall.Kill(-p.Pid, syscall.SIGTERM)
	if errors.Is(err, syscall.ESRCH) {
		return os.ErrProcessDone
	}
	return err
}

// killGroup kills the process group of a command. The group may be empty.
func killGroup(p *os.Process, _ string) { _ = syscall.Kill(-p.Pid, syscall.SIGKILL) }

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
