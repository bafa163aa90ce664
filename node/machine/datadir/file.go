package datadir

import (
	"errors"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// stallTime is how long a caller waits for a write. An outbox or inbox has the same limit.
const stallTime = 20 * time.Second

// ErrStalled is returned when a write has been running for 20 seconds. The write may still complete.
var ErrStalled = errors.New("the disk does not respond")

// File is a small state file that is replaced as a whole. Writes run in the background and in order,
// because a system call on a hung disk cannot be interrupted. Safe for concurrent use.
type File struct {
	path  string
	store func(data []byte) error // blocks while the disk hangs

	mu      sync.Mutex // guards the fields below; never held during I/O
	data    []byte     // the latest content
	queued  *write     // the write that has not begun; nil if there is none
	since   time.Time  // when the running write began; zero if none is running
	err     error      // the result of the last write that has ended
	written bool       // a write has succeeded
}

// write is one replacement of a File. Callers that arrive before it begins share it.
type write struct {
	done chan struct{}
	err  error // set before done is closed
}

// NewFile returns the File at path, which is written as by WriteFile.
func NewFile(path string) *File { return newFile(safepath.OS{}, path, 0o640) }

// NewSecretFile is like NewFile for a file that only the node's user may read.
func NewSecretFile(path string) *File { return NewSecretFileOn(safepath.OS{}, path) }

// NewSecretFileOn is like NewSecretFile, but replaces the file through d.
func NewSecretFileOn(d safepath.Disk, path string) *File { return newFile(d, path, 0o600) }

func newFile(d safepath.Disk, path string, mode os.FileMode) *File {
	return &File{path: path, store: func(data []byte) error { return writeFile(d, path, mode, data) }}
}

// Write replaces the content, which is durable if Write returns nil. The caller must not modify
// data afterwards.
//
// Write returns ErrStalled after 20 seconds, and at once if an earlier write has been running for
// that long. The latest content is then written when the disk responds.
func (f *File) Write(data []byte) error {
	f.mu.Lock()
	f.data = data
	w, deadline := f.enqueueLocked()
	f.mu.Unlock()
	return f.await(w, deadline)
}

// Written reports whether a write has succeeded.
func (f *File) Written() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.written
}

// Err returns why the latest content is not on the disk. It returns nil if the content is there, or
// if its first write is still within the time limit. It does not block.
func (f *File) Err() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.since.IsZero() && time.Since(f.since) >= stallTime {
		return f.stalled()
	}
	return f.err
}

// retry repeats the last write if it has failed.
func (f *File) retry() {
	f.mu.Lock()
	if f.err == nil || !f.since.IsZero() {
		f.mu.Unlock()
		return
	}
	w, deadline := f.enqueueLocked()
	f.mu.Unlock()
	_ = f.await(w, deadline) // Err reports the result
}

// enqueueLocked schedules a write of f.data, and returns it with the time until which to wait for it.
func (f *File) enqueueLocked() (*write, time.Time) {
	if f.queued == nil {
		f.queued = &write{done: make(chan struct{})}
	}
	if f.since.IsZero() {
		f.since = time.Now()
		go f.writeLoop() // callers wait for it, unless the disk hangs
	}
	return f.queued, f.since.Add(stallTime)
}

// writeLoop performs the queued writes, and returns when none is left.
func (f *File) writeLoop() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.queued != nil {
		w, data := f.queued, f.data
		f.queued = nil
		f.since = time.Now()
		f.mu.Unlock()
		w.err = f.store(data)
		f.mu.Lock()
		f.err = w.err
		f.written = f.written || w.err == nil
		close(w.done)
	}
	f.since = time.Time{}
}

func (f *File) await(w *write, deadline time.Time) error {
	timer := time.NewTimer(time.Until(deadline))
	defer timer.Stop()
	select {
	case <-w.done:
		return w.err
	case <-timer.C:
		return f.stalled()
	}
}

func (f *File) stalled() error { return &fs.PathError{Op: "write", Path: f.path, Err: ErrStalled} }
