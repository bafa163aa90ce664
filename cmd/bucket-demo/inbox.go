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

// takeLoop looks into inboxes ten times a second and calls take for each file
// that is there, oldest first, until ctx ends. Whatever is in an inbox is whole;
// names with a leading dot are the relay's own.
//
// take removes the file when it is done with it. One that it returns an error for
// stays, is logged, and comes again in the next round; the others go on.
func consumeLoop(ctx context.Context, inboxes []string, process func(path string) error, log *slog.Logger) {
	var failing errorFilter
	onRead := func(inbox string, err error) {
		if failing.changed(inbox, err) {
			log.Warn("inbox not read", "path", inbox, "err", err)
		}
	}
	every(ctx, 100*time.Millisecond, func() {
		for _, path := range listFiles(inboxes, onRead) {
			if ctx.Err() != nil {
				return
			}
			if err := process(path); failing.changed(path, err) {
				log.Warn("file stays for now", "path", path, "err", err)
			}
		}
	})
}

// waiting lists the files of some inboxes, oldest first, and tells of each inbox
// whether it could be read. One that is not there is the relay's business: its node
// makes the directory, or says why not.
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

// news knows what was said of each thing last, so that what fails every second is
// logged once. Its zero value knows nothing; it is safe for concurrent use.
type errorFilter struct {
	mu   sync.Mutex // guards said
	last map[string]string
}

// is reports whether an error is another one than the thing's last. None is no news.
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
