package hostmount

import (
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// Inherited returns the View of this process, or nil if its standard input is not a mount table.
func Inherited() *View { return inherited() }

// A process has one View, because the kernel reports each change only once for an open file.
var inherited = sync.OnceValue(func() *View {
	if name, err := os.Readlink("/proc/self/fd/0"); err != nil || !strings.HasSuffix(name, "/mountinfo") {
		return nil
	}
	return New(stdin{}, ownUnit())
})

// IsMissing reports whether this process runs in the sandbox of a systemd unit that does not pass the host's
// mount table. It recognizes the sandbox by ProtectProc, which hides process 1.
func IsMissing() bool {
	_, err := os.Stat("/proc/1")
	return errors.Is(err, fs.ErrNotExist) && os.Getenv("INVOCATION_ID") != "" && Inherited() == nil
}

func ownUnit() string {
	groups, _ := os.ReadFile("/proc/self/cgroup") // the default below names the packaged unit
	if m := regexp.MustCompile(`(?m)/([\w@.:-]+)\.service$`).FindSubmatch(groups); m != nil {
		return string(m[1])
	}
	return "bucket-relay"
}

// stdin is the Source of a process whose standard input is the host's mount table.
type stdin struct{}

// Read implements Source.
func (stdin) Read() (host, own string, _ error) {
	hostText, hostErr := io.ReadAll(io.NewSectionReader(os.Stdin, 0, math.MaxInt64))
	ownText, ownErr := os.ReadFile("/proc/self/mountinfo")
	return string(hostText), string(ownText), errors.Join(hostErr, ownErr)
}

// Changed implements Source. The kernel reports a change as a priority event; see proc_pid_mounts(5).
func (stdin) Changed() bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: 0, Events: unix.POLLPRI}}, 0)
	return n > 0 || err != nil
}
