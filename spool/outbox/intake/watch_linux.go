package intake

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// watchMask selects the basic events. A rename into the outbox indicates a complete file. A
// creation is a hard link or the start of a file. Individual writes are not selected, because a
// large file would flood the queue.
const watchMask = unix.IN_MOVED_TO | unix.IN_CREATE | unix.IN_CLOSE_WRITE | unix.IN_MOVE_SELF | unix.IN_ONLYDIR

// opensMask adds the events that openFiles needs. They never wake the Finder.
const opensMask = unix.IN_OPEN | unix.IN_MODIFY | unix.IN_CLOSE_NOWRITE | unix.IN_MOVED_FROM | unix.IN_DELETE | unix.IN_EXCL_UNLINK

// watcher passes the inotify events of a directory or tree to a Finder.
type watcher struct {
	f      *Finder
	opens  *openFiles // nil unless opens and closes are tracked
	events *os.File
	conn   syscall.RawConn
	mask   uint32
	stop   func() // ends the Poller
	wg     sync.WaitGroup

	mu  sync.Mutex // serializes reads of the inotify queue, so that events stay in order
	buf []byte     // guarded by mu
	// subdirs maps watch descriptors to subdirectory paths with a trailing slash. "" marks a watch
	// that is being removed.
	subdirs map[uint32]string // guarded by mu
}

// Watch starts watching the directory if Config.Watch is set. If that fails, only scheduled scans
// find files, and Stats reports the fallback.
func (f *Finder) Watch() { f.watchWith(!f.checker.fs.IsLocal() || !canLeaseAnyFile()) }

// watchWith is Watch. With trackOpens it also follows which files are open, which takes more events.
func (f *Finder) watchWith(trackOpens bool) {
	if !f.cfg.Watch {
		return
	}
	var opens *openFiles
	if trackOpens {
		opens = &openFiles{max: f.cfg.Bounds.Reasons, files: map[string]openFile{}}
	}
	w, err := newWatcher(f, opens)
	if err != nil {
		f.reportUnwatched(err)
		return
	}
	f.watch = w
	f.checker.opens = opens
	ctx, stop := context.WithCancel(context.Background())
	w.stop = stop
	if poll := f.cfg.Poller; poll != nil {
		w.wg.Go(func() { poll(ctx, w.drain) })
		return
	}
	w.wg.Go(w.watchLoop)
}

// canLeaseAnyFile reports whether the process can lease the files of other users. That takes
// CAP_LEASE in the initial user namespace, which maps all user IDs.
func canLeaseAnyFile() bool {
	var sets [2]unix.CapUserData
	if unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]) != nil {
		return false
	}
	ids, err := os.ReadFile("/proc/self/uid_map")
	return sets[0].Effective&(1<<unix.CAP_LEASE) != 0 && err == nil && bytes.Contains(ids, []byte("4294967295"))
}

func newWatcher(f *Finder, opens *openFiles) (*watcher, error) {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return nil, os.NewSyscallError("inotify_init1", err)
	}
	events := os.NewFile(uintptr(fd), "inotify")
	mask := uint32(watchMask)
	if opens != nil {
		mask |= opensMask
	}
	if _, err := unix.InotifyAddWatch(fd, f.dir.Path(), mask); err != nil {
		return nil, errors.Join(os.NewSyscallError("inotify_add_watch", err), events.Close())
	}
	conn, err := events.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, events.Close())
	}
	return &watcher{f: f, opens: opens, events: events, conn: conn, mask: mask, buf: make([]byte, 64<<10), subdirs: map[uint32]string{}}, nil
}

// add watches a subdirectory. If it is already watched, add updates its path.
func (w *watcher) add(dir string) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	var err error
	_ = w.conn.Control(func(fd uintptr) { // fails only when closed
		var watch int
		mask := w.mask&^unix.IN_MOVE_SELF | unix.IN_DONT_FOLLOW // a link that replaces the directory is not followed
		if watch, err = unix.InotifyAddWatch(int(fd), filepath.Join(w.f.dir.Path(), dir), mask); err != nil {
			return
		}
		if _, known := w.subdirs[uint32(watch)]; !known && len(w.subdirs) >= w.f.cfg.Bounds.Watched {
			w.subdirs[uint32(watch)] = ""
			_, err = unix.InotifyRmWatch(int(fd), uint32(watch))
			err = errors.Join(err, fmt.Errorf("more than %d subdirectories", w.f.cfg.Bounds.Watched))
			return
		}
		w.subdirs[uint32(watch)] = dir + "/"
	})
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.EACCES):
		return nil // the directory is gone, or the pass reports that it is unreadable
	}
	return err
}

// wakePause is how long watchLoop pauses after it signals Wake. Otherwise a busy producer would
// wake the loop for every file, which costs more than checking the file. Find drains the inotify
// queue itself before it checks files.
const wakePause = time.Millisecond

// watchLoop reads events until close is called. It holds no thread between events.
func (w *watcher) watchLoop() {
	var woke time.Time
	_ = w.conn.Read(func(fd uintptr) bool { // ends only with close
		if pause := wakePause - time.Since(woke); pause > 0 {
			time.Sleep(pause)
		}
		if w.readAll(int(fd)) {
			woke = time.Now()
		}
		return false
	})
}

// drain applies all events that are in the queue now.
func (w *watcher) drain() {
	_ = w.conn.Control(func(fd uintptr) { w.readAll(int(fd)) }) // fails only when closed
}

// readAll reads until the queue is empty and reports whether it signaled Wake.
func (w *watcher) readAll(fd int) (woke bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		n, err := unix.Read(fd, w.buf)
		if errors.Is(err, unix.EINTR) {
			continue
		}
		if err != nil || n <= 0 {
			return woke
		}
		if w.apply(w.buf[:n]) {
			w.f.Signal()
			woke = true
		}
	}
}

// apply processes a buffer of events in the format of inotify(7) and reports whether any of them
// requires a check.
func (w *watcher) apply(buf []byte) (wake bool) {
	for len(buf) >= unix.SizeofInotifyEvent {
		watch := binary.NativeEndian.Uint32(buf)
		mask := binary.NativeEndian.Uint32(buf[4:])
		end := unix.SizeofInotifyEvent + int(binary.NativeEndian.Uint32(buf[12:]))
		name := string(bytes.TrimRight(buf[unix.SizeofInotifyEvent:end], "\x00"))
		cookie := binary.NativeEndian.Uint32(buf[8:])
		buf = buf[end:]
		dir, isSubdir := w.subdirs[watch]
		name = dir + name
		if w.f.cfg.Subdirectories && mask&unix.IN_ISDIR != 0 {
			name += "/"
		}
		if w.opens != nil {
			track(w.opens, name, mask, cookie)
		}
		switch {
		case w.f.order != nil && mask&(unix.IN_Q_OVERFLOW|unix.IN_MOVED_TO|unix.IN_CREATE|unix.IN_CLOSE_WRITE) != 0:
			needsCheck := addInOrder(&w.f.order.events, name, mask)
			wake = wake || needsCheck
		case mask&unix.IN_Q_OVERFLOW != 0:
			w.f.events.overflow()
			wake = true
		case mask&unix.IN_IGNORED != 0 && isSubdir:
			delete(w.subdirs, watch)
		case mask&unix.IN_IGNORED != 0:
			w.f.lostWatch.Store(true)
			w.f.reportUnwatched(unix.ENOENT) // the directory is gone; the next pass reports details
			wake = true
		case mask&unix.IN_MOVE_SELF != 0:
			if w.f.cfg.Moved != nil {
				w.f.cfg.Moved()
			}
		case mask&(unix.IN_MOVED_TO|unix.IN_CREATE|unix.IN_CLOSE_WRITE) != 0:
			needsCheck := w.f.events.add(name, mask&unix.IN_MOVED_TO != 0)
			wake = wake || needsCheck
		}
	}
	return wake
}

// addInOrder passes one inotify event to an ordered Finder, and reports whether it requires a check.
func addInOrder(events *orderedEvents, name string, mask uint32) bool {
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0:
		events.overflow()
		return true
	case mask&unix.IN_MOVED_TO != 0:
		return events.add(name, renamedIn)
	case mask&unix.IN_CLOSE_WRITE != 0:
		return events.add(name, writerDone)
	}
	return events.add(name, createdNew)
}

// track passes one inotify event to openFiles.
func track(opens *openFiles, name string, mask, cookie uint32) {
	switch {
	case mask&unix.IN_Q_OVERFLOW != 0:
		opens.forgetBelow("")
	case mask&unix.IN_ISDIR != 0:
		if strings.HasSuffix(name, "/") && mask&(unix.IN_CREATE|unix.IN_MOVE) != 0 {
			opens.forgetBelow(name)
		}
	case mask&unix.IN_CREATE != 0:
		opens.record(name, created)
	case mask&unix.IN_OPEN != 0:
		opens.record(name, opened)
	case mask&unix.IN_MODIFY != 0:
		opens.record(name, modified)
	case mask&unix.IN_CLOSE_NOWRITE != 0:
		opens.record(name, closedByReader)
	case mask&unix.IN_CLOSE_WRITE != 0:
		opens.record(name, closedByWriter)
	case mask&unix.IN_DELETE != 0:
		opens.record(name, removed)
	case mask&unix.IN_MOVED_FROM != 0:
		opens.movedFrom(name, cookie)
	case mask&unix.IN_MOVED_TO != 0:
		opens.movedTo(name, cookie)
	}
}

func (w *watcher) close() error {
	w.stop()
	err := w.events.Close()
	w.wg.Wait()
	return err
}
