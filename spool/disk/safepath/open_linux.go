package safepath

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	onlyDirectory = unix.O_DIRECTORY
	onlyPath      = unix.O_PATH // needs no permission on the file, and has no effect on a device or FIFO

	maxLinks = 40 // in one path; see path_resolution(7)
)

// OpenIn is [OpenFile] for a path relative to an open directory. A nil dir is the working directory.
func OpenIn(dir *os.File, path string, flag int, perm fs.FileMode) (*os.File, error) {
	start := directory{fd: unix.AT_FDCWD}
	if dir != nil {
		start = directory{int(dir.Fd()), dir.Name()}
		defer runtime.KeepAlive(dir)
	}
	w := walk{perm: uint32(perm.Perm())}
	open := w.openat
	if applies() {
		open = w.openPath
	}
	fd, err := open(start, path, flag)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: start.join(path), Err: err}
	}
	return os.NewFile(uintptr(fd), start.join(path)), nil
}

// OpenBelow opens an entry below an open directory, and follows no link at all, whoever the caller is. Use it
// for names that the program has chosen or listed. A link results in ELOOP or ENOTDIR. A FIFO does not block.
func OpenBelow(dir *os.File, name string, flag int, perm fs.FileMode) (*os.File, error) {
	if !filepath.IsLocal(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	first, rest, isNested := strings.Cut(filepath.Clean(name), "/")
	if !isNested {
		return OpenIn(dir, first, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, perm)
	}
	sub, err := OpenIn(dir, first, onlyPath|onlyDirectory|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Close() }() // only searched
	return OpenBelow(sub, rest, flag, perm)
}

// Chmod is os.Chmod under the rule.
func Chmod(path string, mode fs.FileMode) error {
	if !applies() {
		return os.Chmod(path, mode)
	}
	f, err := OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Chmod(mode), f.Close())
}

// directory is an open directory. Its path is used only in messages.
type directory struct {
	fd   int
	path string
}

func (d directory) join(path string) string {
	if d.path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(d.path, path)
}

// walk resolves one path. Its methods return a descriptor that the caller closes.
type walk struct {
	perm  uint32 // of a new file
	links int    // followed so far
}

// openPath opens the parent of a path, and then the last component in it.
func (w *walk) openPath(dir directory, path string, flag int) (int, error) {
	parent, name := filepath.Split(path)
	if parent == "" || path == "/" {
		return w.openEntry(dir, path, flag)
	}
	parent = cmp.Or(strings.TrimRight(parent, "/"), "/")
	fd, err := w.openPath(dir, parent, onlyPath|onlyDirectory)
	if err != nil {
		return -1, err
	}
	defer release(fd)
	return w.openEntry(directory{fd, dir.join(parent)}, cmp.Or(name, "."), flag)
}

// openEntry opens one component, which may be a link.
func (w *walk) openEntry(dir directory, name string, flag int) (int, error) {
	fd, openErr := w.openat(dir, name, flag|unix.O_NOFOLLOW)
	if openErr == nil && flag == onlyPath { // this flag alone opens a link itself
		if _, isLink := linkOwner(fd); isLink {
			release(fd)
			fd, openErr = -1, unix.ELOOP
		}
	}
	if flag&unix.O_NOFOLLOW != 0 || !errors.Is(openErr, unix.ELOOP) && !errors.Is(openErr, unix.ENOTDIR) {
		return fd, openErr
	}
	// The owner and the target come from one descriptor, so they belong to the same link.
	fd, err := w.openat(dir, name, onlyPath|unix.O_NOFOLLOW)
	if err != nil {
		return -1, err
	}
	defer release(fd)
	uid, isLink := linkOwner(fd)
	if !isLink {
		return -1, openErr
	}
	if w.links++; w.links > maxLinks {
		return -1, unix.ELOOP
	}
	target := make([]byte, unix.PathMax)
	n, err := unix.Readlinkat(fd, "", target)
	if err != nil {
		return -1, err
	}
	return w.follow(link{dir: dir, name: name, target: string(target[:n]), uid: uid, inProc: isProc(fd)}, flag)
}

// link is a symbolic link that a walk has reached.
type link struct {
	dir          directory
	name, target string
	uid          uint32
	inProc       bool // only the kernel can resolve a link such as /proc/self/fd/0
}

func (l link) rejection() error {
	return &LinkError{Link: l.dir.join(l.name), Target: l.target, UID: int(l.uid)}
}

// follow applies the rule to a link, and opens its target.
func (w *walk) follow(l link, flag int) (int, error) {
	if l.uid == 0 {
		return w.openTarget(l, flag)
	}
	if flag&onlyPath == 0 { // opening a device or FIFO has effects, so check its owner first
		probe := *w
		fd, err := probe.follow(l, onlyPath)
		if errors.Is(err, unix.ENOENT) && flag&unix.O_CREAT != 0 {
			return -1, l.rejection()
		} else if err != nil {
			return -1, err
		}
		release(fd)
	}
	fd, err := w.openTarget(l, flag&^(unix.O_CREAT|unix.O_TRUNC))
	if err != nil {
		return -1, err
	}
	var target unix.Stat_t
	switch err = unix.Fstat(fd, &target); {
	case err != nil:
	case target.Uid != l.uid:
		err = l.rejection()
	case flag&unix.O_TRUNC != 0 && target.Mode&unix.S_IFMT == unix.S_IFREG:
		err = unix.Ftruncate(fd, 0)
	}
	if err != nil {
		release(fd)
		return -1, err
	}
	return fd, nil
}

func (w *walk) openTarget(l link, flag int) (int, error) {
	if l.inProc {
		return w.openat(l.dir, l.name, flag)
	}
	return w.openPath(l.dir, l.target, flag)
}

// openat leaves the resolution of a path to the kernel.
func (w *walk) openat(dir directory, path string, flag int) (int, error) {
	for {
		if fd, err := unix.Openat(dir.fd, path, flag|unix.O_CLOEXEC, w.perm); !errors.Is(err, unix.EINTR) {
			return fd, err
		}
	}
}

func linkOwner(fd int) (uid uint32, isLink bool) {
	var st unix.Stat_t
	err := unix.Fstat(fd, &st)
	return st.Uid, err == nil && st.Mode&unix.S_IFMT == unix.S_IFLNK
}

func isProc(fd int) bool {
	var st unix.Statfs_t
	return unix.Fstatfs(fd, &st) == nil && st.Type == unix.PROC_SUPER_MAGIC
}

// release closes a descriptor through which nothing was written.
func release(fd int) { _ = unix.Close(fd) }

// rename renames between the open parents of two clean paths.
func rename(path, newPath string) error {
	var parents [2]int
	for i, child := range []string{path, newPath} {
		fd, err := new(walk).openPath(directory{fd: unix.AT_FDCWD}, filepath.Dir(child), onlyPath|onlyDirectory)
		if err != nil {
			return &fs.PathError{Op: "rename", Path: child, Err: err}
		}
		defer release(fd)
		parents[i] = fd
	}
	if err := unix.Renameat(parents[0], filepath.Base(path), parents[1], filepath.Base(newPath)); err != nil {
		return &os.LinkError{Op: "rename", Old: path, New: newPath, Err: err}
	}
	return nil
}
