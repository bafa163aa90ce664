package intake

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"
	"unicode/utf16"

	"golang.org/x/sys/windows"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// Windows reports neither the close of a file nor whether a new file was renamed in from another directory. An event
// therefore only causes a check, and every file waits for the settle time.

const (
	watchFilter = windows.FILE_NOTIFY_CHANGE_FILE_NAME | windows.FILE_NOTIFY_CHANGE_DIR_NAME |
		windows.FILE_NOTIFY_CHANGE_SIZE | windows.FILE_NOTIFY_CHANGE_LAST_WRITE
	// watchBufferBytes is the largest buffer that a share accepts.
	watchBufferBytes = 64 << 10
	// eventHeaderBytes is the size of FILE_NOTIFY_INFORMATION without its name.
	eventHeaderBytes = 12
)

// watcher passes the events of a directory or tree to a Finder.
type watcher struct {
	f       *Finder
	tree    *disk.Tree // the Finder's own directory may be closed, or unsafe for concurrent use
	dir     windows.Handle
	stopped windows.Handle     // an event that close sets
	request windows.Overlapped // the system writes to it and to buf until the request has ended
	buf     []byte
	pinned  runtime.Pinner
	wg      sync.WaitGroup
}

// Watch starts watching the directory if Config.Watch is set. If that fails, only scheduled scans
// find files, and Stats reports the fallback.
func (f *Finder) Watch() {
	if !f.cfg.Watch {
		return
	}
	w := &watcher{f: f, buf: make([]byte, watchBufferBytes)}
	if err := w.open(); err != nil {
		_ = w.close() // the first error takes precedence
		f.reportUnwatched(err)
		return
	}
	f.watch = w
	w.wg.Go(w.watchLoop)
}

// open makes the first request. From then on, the system keeps the events that occur between two requests.
func (w *watcher) open() error {
	w.pinned.Pin(w)
	w.pinned.Pin(&w.buf[0])
	top, err := disk.Open(w.f.dir.Path())
	if err != nil {
		return err
	}
	w.tree = disk.NewTree(top)
	path, err := disk.ExtendedPath(top.Path())
	if err != nil {
		return err
	}
	dir, err := windows.CreateFile(path, windows.FILE_LIST_DIRECTORY,
		windows.FILE_SHARE_READ|windows.FILE_SHARE_WRITE|windows.FILE_SHARE_DELETE,
		nil, windows.OPEN_EXISTING, windows.FILE_FLAG_BACKUP_SEMANTICS|windows.FILE_FLAG_OVERLAPPED, 0)
	if err != nil {
		return os.NewSyscallError("CreateFile", err)
	}
	w.dir = dir
	for _, event := range []*windows.Handle{&w.stopped, &w.request.HEvent} {
		*event, err = windows.CreateEvent(nil, 1, 0, nil)
		if err != nil {
			return os.NewSyscallError("CreateEvent", err)
		}
	}
	return w.requestEvents()
}

func (w *watcher) requestEvents() error {
	err := windows.ReadDirectoryChanges(w.dir, &w.buf[0], watchBufferBytes, w.f.cfg.Subdirectories, watchFilter, nil, &w.request, 0)
	return os.NewSyscallError("ReadDirectoryChangesW", err)
}

// watchLoop reads events until close is called or the directory is gone.
func (w *watcher) watchLoop() {
	var err error
	for ; err == nil; err = w.requestEvents() {
		signaled, waitErr := windows.WaitForMultipleObjects([]windows.Handle{w.stopped, w.request.HEvent}, false, windows.INFINITE)
		isStopped := waitErr != nil || signaled == windows.WAIT_OBJECT_0
		if isStopped {
			_ = windows.CancelIoEx(w.dir, &w.request) // fails if the request has just ended
		}
		var n uint32
		err = windows.GetOverlappedResult(w.dir, &w.request, &n, true)
		if isStopped {
			return
		}
		// Windows also cancels a request when the thread that has made it ends.
		hasLostEvents := errors.Is(err, windows.ERROR_NOTIFY_ENUM_DIR) || errors.Is(err, windows.ERROR_OPERATION_ABORTED)
		if err != nil && !hasLostEvents {
			break
		}
		if w.apply(w.buf[:n]) {
			w.f.Signal()
			time.Sleep(minCheckPause) // every write causes an event
		}
	}
	w.f.lostWatch.Store(true)
	w.f.reportUnwatched(err)
	w.f.Rescan()
}

// apply processes a buffer of FILE_NOTIFY_INFORMATION and reports whether any event requires a check. An empty buffer
// means that events were lost.
func (w *watcher) apply(buf []byte) (wake bool) {
	if len(buf) == 0 {
		w.f.events.overflow()
		return true
	}
	for len(buf) >= eventHeaderBytes {
		next := binary.LittleEndian.Uint32(buf)
		action := binary.LittleEndian.Uint32(buf[4:])
		units := make([]uint16, binary.LittleEndian.Uint32(buf[8:])/2)
		if _, err := binary.Decode(buf[eventHeaderBytes:], binary.LittleEndian, units); err != nil {
			w.f.events.overflow()
			return true
		}
		needsCheck := w.addEvent(filepath.ToSlash(string(utf16.Decode(units))), action)
		wake = wake || needsCheck
		if next == 0 {
			break
		}
		buf = buf[next:]
	}
	return wake
}

// addEvent reports whether an event requires a check.
func (w *watcher) addEvent(name string, action uint32) bool {
	if w.f.cfg.Hides(name) || action == windows.FILE_ACTION_REMOVED || action == windows.FILE_ACTION_RENAMED_OLD_NAME || w.f.events.has(name) {
		return false
	}
	name, err := w.tree.ListedPath(name) // the event has the name that the producer used, which may be a short name
	if err != nil {
		w.f.events.overflow()
		return true
	}
	if st, err := w.tree.Stat(name); err == nil && st.Mode.IsDir() {
		if action == windows.FILE_ACTION_MODIFIED { // its entries have events of their own
			return false
		}
		if w.f.cfg.Subdirectories {
			name += "/"
		}
	}
	return w.f.events.add(name, false)
}

// canLeaseAnyFile reports true, because share modes reveal the writers of every file.
func canLeaseAnyFile() bool { return true }

func (w *watcher) drain()           {}
func (w *watcher) add(string) error { return nil } // one request covers the whole tree

func (w *watcher) close() (err error) {
	_ = windows.SetEvent(w.stopped) // fails only if open has failed
	w.wg.Wait()
	for _, h := range []windows.Handle{w.dir, w.stopped, w.request.HEvent} {
		if h != 0 {
			err = errors.Join(err, windows.CloseHandle(h))
		}
	}
	if w.tree != nil {
		err = errors.Join(err, w.tree.Close())
	}
	w.tree = nil
	w.dir = 0
	w.stopped = 0
	w.request.HEvent = 0
	w.pinned.Unpin()
	return err
}
