package command

import "errors"

// errInUse is returned while a process of an attempt holds the lock on the work directory.
var errInUse = errors.New("the work directory is in use")

// Group identifies the processes of one attempt. It has no process ID, because an ID may be reused after a restart.
type Group struct {
	// Variable is an environment variable, as NAME=value, that only the processes of this attempt have.
	Variable string
	// Dir is the attempt's work directory. The processes inherit a lock on it as descriptor 3.
	Dir string
}

// Kill kills the processes that it can find, and reports whether any process may be left.
func (g Group) Kill() (isLeft bool) {
	found := killAttempt(g.Variable)
	lock, err := lockWork(g.Dir) // an error other than errInUse means that the command removed the directory
	if lock != nil {
		_ = lock.Close() // nothing was written
	}
	return found || errors.Is(err, errInUse)
}

// Release frees the resources of a finished attempt. Processes that a successful command has left keep running.
func (g Group) Release() { releaseGroup(g.Variable) }

// HowToFind returns instructions for finding the processes.
func (g Group) HowToFind() string { return findProcess + g.Dir }
