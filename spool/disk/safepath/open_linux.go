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

	// onlyPassage opens a directory through which a path leads.
	onlyPassage = onlyPath | onlyDirectory

	maxLinks = 40 // in one path; see path_resolution(7)
)

// OpenIn is [OpenFile] for a path relative to an open directory. A nil dir is the working directory.
func OpenIn(dir *os.File, path string, flag int, perm fs.FileMode) (*os.File, error) {
	start := dirHandle{fd: unix.AT_FDCWD}
	if dir != nil {
		start = dirHandle{int(dir.Fd()), dir.Name()}
		defer runtime.KeepAlive(dir)
	}
	fd, err := resolve(start, path, flag, perm)
	if err != nil {
		return nil, &fs.PathError{Op: "open", Path: start.join(path), Err: err}
	}
	return os.NewFile(uintptr(fd), start.join(path)), nil
}

// OpenBelow opens an entry below an open directory, and follows no link at all. Use it
// for names that the program has chosen or listed. A link results in ELOOP or ENOTDIR. A FIFO does not block.
func OpenBelow(dir *os.File, name string, flag int, perm fs.FileMode) (*os.File, error) {
	if !filepath.IsLocal(name) {
		return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrInvalid}
	}
	first, rest, isNested := strings.Cut(filepath.Clean(name), "/")
	if !isNested {
		return OpenIn(dir, first, flag|unix.O_NOFOLLOW|unix.O_NONBLOCK, perm)
	}
	sub, err := OpenIn(dir, first, onlyPassage|unix.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = sub.Close() }() // only searched
	return OpenBelow(sub, rest, flag, perm)
}

// dirHandle is the descriptor of an open directory. Its path is used only in messages.
type dirHandle struct {
	fd   int
	path string
}

func (d dirHandle) join(path string) string {
	if d.path == "" || filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(d.path, path)
}

// resolve opens a path under the rule. The caller closes the descriptor.
func resolve(start dirHandle, path string, flag int, perm fs.FileMode) (int, error) {
	w := walk{perm: uint32(perm.Perm())}
	fd, err := w.openWhole(start, path, flag)
	if rejection, ok := errors.AsType[*LinkError](err); ok {
		rejection.RealPath = realPathOr(start.join(path), rejection.Target)
	}
	return fd, err
}

// walk resolves one path. Its methods return a descriptor that the caller closes. Only a call with the flag onlyPassage
// can succeed while a deferred link lacks a stand-in.
type walk struct {
	perm     uint32 // of a new file
	links    int    // followed so far
	deferred deferredLinks
}

// openWhole is openPath for a path that does not continue.
func (w *walk) openWhole(dir dirHandle, path string, flag int) (int, error) {
	fd, err := w.openPath(dir, path, flag)
	if err != nil {
		return -1, err
	}
	if v := w.deferred.firstViolation(); v != nil {
		release(fd)
		return -1, v.rejection()
	}
	return fd, nil
}

// openPath opens the parent of a path, and then the last component in it.
func (w *walk) openPath(dir dirHandle, path string, flag int) (int, error) {
	parent, name := filepath.Split(path)
	if parent == "" || path == "/" {
		return w.openEntry(dir, path, flag)
	}
	parent = cmp.Or(strings.TrimRight(parent, "/"), "/")
	fd, err := w.openPath(dir, parent, onlyPassage)
	if err != nil {
		return -1, err
	}
	defer release(fd)
	return w.openEntry(dirHandle{fd, dir.join(parent)}, cmp.Or(name, "."), flag)
}

// openEntry opens the next component of a path.
func (w *walk) openEntry(dir dirHandle, name string, flag int) (int, error) {
	// If the component is a link, the directories in its text must not stand in for the targets of earlier links.
	earlier := w.deferred
	w.deferred = nil
	defer func() { w.deferred = append(earlier, w.deferred...) }()
	if name == ".." {
		earlier.forgetStandIns()
	}
	if earlier.firstViolation() != nil {
		return w.openStandIn(earlier, dir, name, flag)
	}
	return w.openOrFollow(dir, name, flag)
}

// openOrFollow opens one component, which may be a link.
func (w *walk) openOrFollow(dir dirHandle, name string, flag int) (int, error) {
	fd, openErr := w.openUnlessLink(dir, name, flag)
	mayBeLink := errors.Is(openErr, unix.ELOOP) || errors.Is(openErr, unix.ENOTDIR)
	if !mayBeLink || flag&unix.O_NOFOLLOW != 0 {
		return fd, openErr
	}
	fd, err := w.openat(dir, name, onlyPath|unix.O_NOFOLLOW)
	if err != nil {
		return -1, err
	}
	defer release(fd)
	if !isLink(fd) {
		return -1, openErr
	}
	w.links++
	if w.links > maxLinks {
		return -1, unix.ELOOP
	}
	l, err := readLink(dir, name, fd)
	if err != nil {
		return -1, err
	}
	return w.follow(l, flag)
}

// openUnlessLink opens one component. A link results in ELOOP or ENOTDIR.
func (w *walk) openUnlessLink(dir dirHandle, name string, flag int) (int, error) {
	fd, err := w.openat(dir, name, flag|unix.O_NOFOLLOW)
	if err != nil {
		return -1, err
	}
	if flag == onlyPath && isLink(fd) { // this flag alone opens a link itself
		release(fd)
		return -1, unix.ELOOP
	}
	return fd, nil
}

// follow applies the rule to a link, and opens its target.
func (w *walk) follow(l link, flag int) (int, error) {
	if l.isTrusted() {
		return w.openTarget(l, flag)
	}
	if flag&onlyPath == 0 { // opening a device or FIFO has effects, so apply the rule first
		probe := *w
		fd, err := probe.follow(l, onlyPath)
		if errors.Is(err, unix.ENOENT) && flag&unix.O_CREAT != 0 {
			return -1, l.rejectMissing()
		}
		if err != nil {
			return -1, err
		}
		release(fd)
	}
	fd, err := w.openTarget(l, flag&^(unix.O_CREAT|unix.O_TRUNC))
	if err != nil {
		return -1, err
	}
	if err := w.admit(l, fd, flag); err != nil {
		release(fd)
		return -1, err
	}
	return fd, nil
}

// admit applies the rule to the open target of a link. It then truncates the target if flag asks for that.
func (w *walk) admit(l link, fd, flag int) error {
	target, err := describe(fd)
	if err != nil {
		return err
	}
	if v := l.check(target); v != nil {
		if flag != onlyPassage {
			return v.rejection()
		}
		w.deferred = append(w.deferred, deferredLink{violation: *v})
	}
	if flag&unix.O_TRUNC != 0 && target.Mode&unix.S_IFMT == unix.S_IFREG {
		return unix.Ftruncate(fd, 0)
	}
	return nil
}

func (w *walk) openTarget(l link, flag int) (int, error) {
	if l.inProc { // only the kernel can resolve a link such as /proc/self/fd/0
		return w.openat(l.dir, l.name, flag)
	}
	return w.openPath(l.dir, l.target, flag)
}

// openat leaves the resolution of a path to the kernel.
func (w *walk) openat(dir dirHandle, path string, flag int) (fd int, _ error) {
	err := uninterrupted(func() (err error) {
		fd, err = unix.Openat(dir.fd, path, flag|unix.O_CLOEXEC, w.perm)
		return err
	})
	return fd, err
}

func isLink(fd int) bool {
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Mode&unix.S_IFMT == unix.S_IFLNK
}

// release closes a descriptor through which nothing was written.
func release(fd int) { _ = unix.Close(fd) }

// realPathOr returns the absolute path without links, whose last components may be missing. fallback replaces a
// link that leads nowhere.
func realPathOr(path, fallback string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return fallback
	}
	missing := ""
	for ; path != "/"; path = filepath.Dir(path) {
		if _, err := os.Lstat(path); err == nil {
			break
		}
		missing = filepath.Join(filepath.Base(path), missing)
	}
	resolved, _ := RealPath(path) // it is empty after an error
	return filepath.Join(cmp.Or(resolved, fallback), missing)
}

// deferredLink is a link whose target, a directory, has failed the rule. A later directory of the path may stand in for
// that target. Until then, the walk opens only directories, with onlyPassage.
type deferredLink struct {
	violation
	hasStandIn bool
}

// deferredLinks has the deferred links of one path, or of the text of one link.
type deferredLinks []deferredLink

// firstViolation returns nil if every link has a stand-in.
func (d deferredLinks) firstViolation() *violation {
	for i := range d {
		if !d[i].hasStandIn {
			return &d[i].violation
		}
	}
	return nil
}

// enter applies the rule to the next directory of the path.
func (d deferredLinks) enter(dir file) {
	for i := range d {
		if _, isFound := d[i].makers.withoutAccess(&dir); !isFound {
			d[i].hasStandIn = true
		} else if dir.isPublicDirectory() {
			d[i].hasPublicDir = true
		}
	}
}

// forgetStandIns is for the component "..", which may leave them.
func (d deferredLinks) forgetStandIns() {
	for i := range d {
		d[i].hasStandIn = false
	}
}

// openStandIn opens a component while one of the earlier links lacks a stand-in.
func (w *walk) openStandIn(earlier deferredLinks, dir dirHandle, name string, flag int) (int, error) {
	fd, err := w.openOrFollow(dir, name, onlyPassage|flag&unix.O_NOFOLLOW)
	if err != nil { // the cause would reveal what the target contains, and callers create a path after ENOENT
		return -1, earlier.firstViolation().rejection()
	}
	if err := w.admitStandIn(earlier, fd, flag); err != nil {
		release(fd)
		return -1, err
	}
	if flag&onlyPath != 0 {
		return fd, nil
	}
	defer release(fd)
	return w.openat(dirHandle{fd: fd}, ".", flag) // the name may lead elsewhere by now
}

// admitStandIn applies the rule to an open directory. Unless the path may continue, no violation may remain.
func (w *walk) admitStandIn(earlier deferredLinks, fd, flag int) error {
	dir, err := describe(fd)
	if err != nil {
		return err
	}
	earlier.enter(dir)
	v := cmp.Or(earlier.firstViolation(), w.deferred.firstViolation())
	if v != nil && flag != onlyPassage {
		return v.rejection()
	}
	return nil
}
