package command

import (
	"bytes"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// maxListings keeps an unrelated process from blocking a retry, for example if its exec hangs on a share.
	// The search therefore misses a process of the attempt whose exec lasts longer than all these listings.
	maxListings = 1000
	// execPoll is the pause before the environment of a process that is in exec is read again.
	execPoll = time.Millisecond
	// maxEnvironmentBytes is the kernel's limit for the arguments and the environment of a program (execve(2)).
	maxEnvironmentBytes = 6 << 20
)

// killAttempt kills the processes that have the given NAME=value in their environment, and reports
// whether it found any. This finds descendants that left the process group or outlived their parent.
//
// A process can fork and exit after a listing, as a daemon does. The search therefore repeats the listing until it has
// no unchecked process, up to maxListings times.
//
// The search does not leave the wait for an exec to its caller. A new search would forget the checked processes, and on a
// busy machine it could always meet another exec.
func killAttempt(variable string) (found bool) {
	self := strconv.Itoa(os.Getpid())
	if link, _ := os.Readlink("/proc/self"); link != self {
		return false // /proc is missing or shows another PID namespace
	}
	checked := map[string]bool{self: true}
	buffer := make([]byte, maxEnvironmentBytes)
	for range maxListings {
		hasNew, hasExec := false, false
		entries, _ := os.ReadDir("/proc") // the lock on the work directory covers what is missed
		for _, e := range entries {
			pid, err := strconv.Atoi(e.Name())
			if err != nil || checked[e.Name()] {
				continue
			}
			hasNew = true
			env, err := readEnvironment(e.Name(), buffer) // fails for processes of other users
			switch {
			case bytes.Contains(append([]byte{0}, env...), []byte("\x00"+variable+"\x00")):
				_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited already
				found = true
			case errors.Is(err, io.EOF) && isHiddenByExec(e.Name()):
				hasExec = true
			default:
				checked[e.Name()] = true
			}
		}
		if found || !hasNew {
			return found
		}
		if hasExec { // the kernel needs real time, which time.Sleep does not give under simulated time
			_ = unix.Nanosleep(new(unix.NsecToTimespec(execPoll.Nanoseconds())), nil) // a signal only shortens the pause
		}
	}
	return false
}

// readEnvironment reads the environment of a process into buffer, and returns io.EOF if it is empty. It reads only once,
// because an exec between two reads would cut the environment short.
func readEnvironment(pid string, buffer []byte) ([]byte, error) {
	f, err := os.Open("/proc/" + pid + "/environ")
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // opened for reading
	n, err := f.Read(buffer)
	return buffer[:n], err
}

// The numbers of fields in /proc/PID/stat (proc_pid_stat(5)).
const (
	statAfterName = 3
	statFlags     = 9
	statEndCode   = 27
	statEnvStart  = 50
	statEnvEnd    = 51
)

// withoutProgram has the flags of a process that has no program: PF_EXITING and PF_KTHREAD.
const withoutProgram = 0x4 | 0x200000

// isHiddenByExec reports whether the environment of a process was read as empty because of an exec. The kernel shows no
// environment after it has freed the old program, until it has loaded the new program.
func isHiddenByExec(pid string) bool {
	stat, _ := os.ReadFile("/proc/" + pid + "/stat") // the process may have exited
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) <= statEnvEnd-statAfterName {
		return false
	}
	field := func(number int) uint64 {
		n, _ := strconv.ParseUint(fields[number-statAfterName], 10, 64) // these fields are unsigned numbers
		return n
	}
	isLoading := field(statFlags)&withoutProgram == 0 && field(statEndCode) == 0
	return isLoading || field(statEnvStart) < field(statEnvEnd)
}
