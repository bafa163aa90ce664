package work

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
)

// dirPrefix begins the name of a worker's directory. The id of the invitation's token follows it.
const dirPrefix = "bucket-relay-work-"

// dir is a worker's private directory, which the worker has locked.
type dir struct {
	path      string
	lock      *os.File
	isResumed bool // an earlier worker has left it
}

func (d *dir) data() string   { return filepath.Join(d.path, "data") }
func (d *dir) inbox() string  { return filepath.Join(d.path, "jobs") }
func (d *dir) outbox() string { return filepath.Join(d.path, "results") }

// defaultParents returns the places for a worker's directory. /tmp comes last, because it is often in memory.
func defaultParents() []string {
	if chosen := os.Getenv("TMPDIR"); chosen != "" {
		return []string{chosen}
	}
	return []string{"/var/tmp", "/tmp"}
}

// openDir locks a directory in parent that a killed worker with the same token has left, or else a new one.
func openDir(parent, tokenID string) (*dir, error) {
	parent, err := filepath.Abs(parent)
	if err != nil {
		return nil, err
	}
	prefix := dirPrefix + tokenID + "-"
	entries, err := os.ReadDir(parent)
	if err != nil && !errors.Is(err, os.ErrPermission) { // a shared directory may hide its entries
		return nil, err
	}
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		if d := resumeDir(filepath.Join(parent, e.Name())); d != nil {
			return d, nil
		}
	}
	path, err := os.MkdirTemp(parent, prefix)
	if err != nil {
		return nil, err
	}
	d := &dir{path: path}
	if err := d.create(); err != nil {
		return nil, errors.Join(err, d.remove())
	}
	return d, nil
}

// create locks a new directory before it adds the subdirectories, without which no other worker resumes it.
func (d *dir) create() (err error) {
	d.lock, err = datadir.Lock(filepath.Join(d.path, datadir.LockFile))
	if err != nil {
		return err
	}
	return errors.Join(os.Mkdir(d.inbox(), 0o700), os.Mkdir(d.outbox(), 0o700), os.Mkdir(d.data(), 0o700))
}

// resumeDir returns nil unless path is a complete directory that no worker uses. Another user could prepare one in /tmp.
func resumeDir(path string) *dir {
	info, err := os.Lstat(path)
	if err != nil {
		return nil
	}
	owner, _ := perm.IDs(info)
	isPrivate := info.IsDir() && info.Mode().Perm() == 0o700 && owner == os.Geteuid()
	d := &dir{path: path, isResumed: true}
	if !isPrivate || !d.isComplete() {
		return nil
	}
	d.lock, err = datadir.Lock(filepath.Join(path, datadir.LockFile))
	if err != nil {
		return nil
	}
	if !d.isComplete() { // its worker has removed it meanwhile
		_ = d.release() // the directory is not used
		return nil
	}
	return d
}

func (d *dir) isComplete() bool {
	_, err := os.Lstat(d.data())
	return err == nil
}

func (d *dir) release() error {
	if d.lock == nil {
		return nil
	}
	return datadir.Unlock(d.lock)
}

// remove deletes the directory. The data directory goes first, so that no worker resumes a remnant.
func (d *dir) remove() error {
	err := errors.Join(os.RemoveAll(d.data()), os.RemoveAll(d.path), d.release())
	if err != nil {
		return fmt.Errorf("remove the worker's directory: %w", err)
	}
	return nil
}
