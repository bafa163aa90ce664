package service

import (
	"errors"
	"fmt"
	"os"
	"runtime/debug"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// rotatedLog is the log of a service whose manager keeps none. It also receives the report of a crash. A file that
// reaches the limit replaces the previous file, whose name ends in ".1". It is safe for concurrent use.
type rotatedLog struct {
	path  string
	limit int64 // in bytes

	mu   sync.Mutex
	file *os.File // nil after a failed rotation
	room int64    // bytes until the next rotation
}

func openLog(path string, limit int64) (*rotatedLog, error) {
	l := &rotatedLog{path: path, limit: limit}
	return l, l.openLocked()
}

// Write appends to the log. It never splits p between two files.
func (l *rotatedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	var rotateErr error
	if l.file != nil && l.room <= 0 {
		rotateErr = errors.Join(l.closeLocked(), safepath.Rename(l.path, l.path+".1"))
	}
	if l.file == nil {
		if err := l.openLocked(); err != nil {
			return 0, err
		}
	}
	if rotateErr != nil { // a viewer may hold either file open
		l.room = l.limit / 10
		fmt.Fprintf(l.file, "cannot rotate the log: %v\n", rotateErr)
	}
	l.room -= int64(len(p))
	return l.file.Write(p)
}

func (l *rotatedLog) openLocked() error {
	f, err := safepath.OpenFile(l.path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	l.file = f
	l.room = l.limit
	if info, err := os.Stat(l.path); err == nil {
		l.room -= info.Size()
	}
	return debug.SetCrashOutput(f, debug.CrashOptions{})
}

// closeLocked also closes the runtime's handle, which would prevent a rename on Windows.
func (l *rotatedLog) closeLocked() error {
	f := l.file
	l.file = nil
	return errors.Join(debug.SetCrashOutput(nil, debug.CrashOptions{}), f.Close())
}

// lastLines returns the end of a file, or else why it cannot be read.
func lastLines(path string, n int) string {
	text, err := safepath.ReadFile(path)
	if err != nil {
		return err.Error()
	}
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
