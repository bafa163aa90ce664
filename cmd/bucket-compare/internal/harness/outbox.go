//go:build linux

package harness

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
)

// AwaitEmptyOutbox waits until an outbox of the relay and its queues have no file.
func (w *Workspace) AwaitEmptyOutbox(outbox string) error {
	var readErr error
	err := w.Await("the outbox to empty", func() bool {
		var has bool
		has, readErr = hasBacklog(outbox)
		return !has || readErr != nil
	})
	return errors.Join(err, readErr)
}

// hasBacklog reports whether an outbox or one of its queues has a file. It reads them in the order in which files move.
func hasBacklog(outbox string) (bool, error) {
	if has, err := hasFile(outbox); has || err != nil {
		return has, err
	}
	parent := filepath.Join(outbox, ".relay", "queues")
	queues, err := os.ReadDir(parent)
	for _, q := range queues {
		if has, err := hasFile(filepath.Join(parent, q.Name())); has || err != nil {
			return has, err
		}
	}
	return false, err
}

// hasFile reports whether a directory has an entry that is not hidden.
func hasFile(dir string) (bool, error) {
	d, err := os.Open(dir)
	if err != nil {
		return false, err
	}
	defer func() { _ = d.Close() }()
	for {
		names, err := d.Readdirnames(1)
		if errors.Is(err, io.EOF) {
			return false, nil
		}
		if err != nil || !strings.HasPrefix(names[0], ".") {
			return err == nil, err
		}
	}
}
