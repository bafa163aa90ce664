package work

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// unsyncedFile exists while the jobs and results in a worker's directory are not synced. It holds the [disk.BootID] under
// which they were written.
const unsyncedFile = "unsynced"

func (d *dir) unsynced() string { return filepath.Join(d.path, unsyncedFile) }

// deferSyncs returns the deferral for the jobs and results of a directory, or nil if they must be synced. It discards them
// if a power cut may have damaged them.
func (d *dir) deferSyncs(notify func(string)) (*disk.Deferral, error) {
	boot := disk.BootID()
	if !d.isResumed && boot != "" {
		return disk.NewDeferral(d.catchUp), datadir.WriteSecret(d.unsynced(), boot)
	}
	written, err := os.ReadFile(d.unsynced())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	case strings.TrimSpace(string(written)) == boot:
		return disk.NewDeferral(d.catchUp), nil
	}
	// From now on the worker syncs, because it could not otherwise count how often a job crashes the machine.
	notify("the machine has restarted while a worker was running, so its senders deliver that worker's jobs again")
	if err := errors.Join(removeEntries(d.inbox()), removeEntries(d.outbox())); err != nil {
		return nil, fmt.Errorf("discard the jobs of an earlier worker: %w", err)
	}
	return nil, d.catchUp()
}

// catchUp makes the directory durable, and records that. Not every file system reports a write error here, but each file
// that needs durability gets its own sync afterwards.
func (d *dir) catchUp() error {
	if err := unix.Syncfs(int(d.self.Fd())); err != nil {
		return &fs.PathError{Op: "syncfs", Path: d.path, Err: err}
	}
	if err := os.Remove(d.unsynced()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return d.self.Sync()
}

func removeEntries(parent string) error {
	entries, err := os.ReadDir(parent)
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(parent, e.Name())))
	}
	return err
}
