package main

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"
)

// consumeLoop scans the inboxes ten times per second and calls process for each file, oldest
// first, until ctx is canceled. Files in an inbox are always complete. Names that start with a dot
// belong to the relay.
//
// process must remove the file as its last step, because the relay then counts the file as processed. If it fails,
// consumeLoop logs the error, continues with the other files and retries in the next scan.
func consumeLoop(ctx context.Context, inboxes []string, process func(path string) error, log *slog.Logger) {
	var failing errorFilter
	onRead := func(inbox string, err error) {
		if failing.changed(inbox, err) {
			log.Warn("cannot read inbox", "path", inbox, "err", err)
		}
	}
	every(ctx, 100*time.Millisecond, func() {
		for _, path := range listFiles(inboxes, onRead) {
			if ctx.Err() != nil {
				return
			}
			if err := process(path); failing.changed(path, err) {
				log.Warn("cannot process file; will retry", "path", path, "err", err)
			}
		}
	})
}

// listFiles returns the files in the inboxes, oldest first. It calls onRead with the result of
// reading each inbox. A missing inbox is not an error: the node creates the directory or reports
// why it cannot.
func listFiles(inboxes []string, onRead func(inbox string, err error)) []string {
	type file struct {
		path string
		at   time.Time
	}
	var files []file
	for _, dir := range inboxes {
		entries, err := os.ReadDir(dir)
		if errors.Is(err, fs.ErrNotExist) {
			err = nil
		}
		onRead(dir, err)
		for _, e := range entries {
			if strings.HasPrefix(e.Name(), ".") || !e.Type().IsRegular() {
				continue
			}
			if info, err := e.Info(); err == nil {
				files = append(files, file{filepath.Join(dir, e.Name()), info.ModTime()})
			}
		}
	}
	slices.SortStableFunc(files, func(a, b file) int { return a.at.Compare(b.at) })
	paths := make([]string, len(files))
	for i, f := range files {
		paths[i] = f.path
	}
	return paths
}

// errorFilter remembers the last error for each subject, so that a repeated error is logged once.
// The zero value is ready to use. It is safe for concurrent use.
type errorFilter struct {
	mu   sync.Mutex // guards last
	last map[string]string
}

// changed reports whether err is non-nil and differs from the last error for subject.
func (n *errorFilter) changed(subject string, err error) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if err == nil {
		delete(n.last, subject)
		return false
	}
	if n.last == nil {
		n.last = make(map[string]string)
	}
	before := n.last[subject]
	n.last[subject] = err.Error()
	return n.last[subject] != before
}
