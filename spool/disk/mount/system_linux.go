package mount

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Inherited returns the View of this process, or nil if its standard input is not a mount table.
func Inherited() *View { return inherited() }

// A process has one View, because the kernel reports each change only once for an open file.
var inherited = sync.OnceValue(func() *View {
	if name, err := os.Readlink("/proc/self/fd/0"); err != nil || !strings.HasSuffix(name, "/mountinfo") {
		return nil
	}
	own, _ := unix.Open(ownTable, unix.O_RDONLY|unix.O_CLOEXEC, 0) // poll ignores the -1 of a failure
	sources, _ := os.ReadFile(SourcesFile)                         // without it, every mount must show the directory of its own path
	return New(stdin{own}, ownUnit(), parseSources(string(sources)))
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
type stdin struct {
	own int // the open table of this process, which signals a Rebind
}

// Read implements Source.
func (stdin) Read() (host, own string, _ error) {
	hostText, hostErr := io.ReadAll(io.NewSectionReader(os.Stdin, 0, math.MaxInt64))
	ownText, ownErr := os.ReadFile(ownTable)
	return string(hostText), string(ownText), errors.Join(hostErr, ownErr)
}

// Changed implements Source. The kernel reports a change as a priority event; see proc_pid_mounts(5).
func (s stdin) Changed() bool {
	n, err := unix.Poll([]unix.PollFd{{Fd: 0, Events: unix.POLLPRI}, {Fd: int32(s.own), Events: unix.POLLPRI}}, 0)
	return n > 0 || err != nil
}

// IsReadOnly reports whether not even root can replace or change an existing path: it is on a read-only mount, or it is
// a file that is mounted by itself.
func IsReadOnly(path string) bool {
	var fileSystem unix.Statfs_t
	if unix.Statfs(path, &fileSystem) == nil && fileSystem.Flags&unix.ST_RDONLY != 0 {
		return true
	}
	var file unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_TYPE, &file) != nil {
		return false
	}
	return file.Mode&unix.S_IFMT == unix.S_IFREG && file.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// fileSystemID returns the id from statfs(2). Most file systems derive it from their UUID, and XFS from its device.
func fileSystemID(path string) (string, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return "", &fs.PathError{Op: "statfs", Path: path, Err: err}
	}
	return fmt.Sprintf("%08x%08x", uint32(st.Fsid.Val[0]), uint32(st.Fsid.Val[1])), nil
}

// OpenUncovered opens a directory as it would be without the mounts below it. It changes no mount table, and needs
// CAP_SYS_ADMIN and Linux 5.2.
func OpenUncovered(path string) (uncovered disk.Dir, _ error) {
	err := perm.WithDir(path, func(dir *os.File) error {
		fd, err := unix.OpenTree(int(dir.Fd()), "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return &fs.PathError{Op: "open_tree", Path: path, Err: err}
		}
		tree := os.NewFile(uintptr(fd), path)
		defer func() { _ = tree.Close() }() // the open directory keeps the clone alive
		f, err := safepath.OpenIn(tree, ".", os.O_RDONLY, 0)
		if err == nil {
			uncovered = disk.FromFile(f)
		}
		return err
	})
	return uncovered, err
}
