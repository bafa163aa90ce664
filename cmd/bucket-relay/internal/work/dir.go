package work

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// dirPrefix begins the name of a worker's directory. The id of the invitation's token follows it.
const dirPrefix = "bucket-relay-work-"

// tokenFile holds the invitation's token. A worker writes it at every start.
const tokenFile = "token"

// dir is a worker's private directory, which the worker has locked.
type dir struct {
	path      string
	lock      *os.File // the lock file, which excludes other workers
	self      *os.File // the directory, whose lock makes systemd-tmpfiles skip it
	isResumed bool     // an earlier worker has left it
}

func (d *dir) data() string   { return filepath.Join(d.path, "data") }
func (d *dir) inbox() string  { return filepath.Join(d.path, "jobs") }
func (d *dir) outbox() string { return filepath.Join(d.path, "results") }
func (d *dir) token() string  { return filepath.Join(d.path, tokenFile) }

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
		if d := resumeDir(filepath.Join(parent, e.Name()), os.Geteuid()); d != nil {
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
func (d *dir) create() error {
	if err := d.acquire(); err != nil {
		return err
	}
	return errors.Join(os.Mkdir(d.inbox(), 0o700), os.Mkdir(d.outbox(), 0o700), os.Mkdir(d.data(), 0o700))
}

// acquire takes both locks. The caller must call release, also after an error.
func (d *dir) acquire() (err error) {
	d.lock, err = datadir.Lock(filepath.Join(d.path, datadir.LockFile))
	if err != nil {
		return err
	}
	d.self, err = safepath.Open(d.path)
	if err != nil {
		return err
	}
	return protectFromCleaner(d.self)
}

// resumeDir returns nil unless path is a complete directory of the user that no worker uses. Another user could prepare
// one in /tmp.
func resumeDir(path string, user int) *dir {
	info, err := os.Lstat(path)
	if err != nil {
		return nil
	}
	owner, _ := perm.IDs(info)
	isPrivate := info.IsDir() && info.Mode().Perm() == 0o700 && owner == user
	d := &dir{path: path, isResumed: true}
	if !isPrivate || !d.isComplete() {
		return nil
	}
	if err := d.acquire(); err != nil || !d.isComplete() { // its worker may have removed it meanwhile
		_ = d.release() // the directory is not used
		return nil
	}
	_ = os.RemoveAll(filepath.Join(path, each.ScratchDir)) // the node may need the space; the runner deletes what remains
	return d
}

func (d *dir) isComplete() bool { return d.missingPart() == "" }

// missingPart returns the path of a subdirectory that no longer exists, or "".
func (d *dir) missingPart() string {
	for _, path := range []string{d.data(), d.inbox(), d.outbox()} {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			return path
		}
	}
	return ""
}

// isGone reports whether the directory has been removed or replaced.
func (d *dir) isGone() bool {
	atPath, err := os.Lstat(d.path)
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	locked, err := d.self.Stat()
	return err == nil && !os.SameFile(locked, atPath)
}

// check returns an error if the worker has lost its directory, or a part of it.
func (d *dir) check() error {
	missing := d.missingPart()
	if d.isGone() {
		missing = d.path
	}
	if missing == "" {
		return nil
	}
	return fmt.Errorf("the worker's directory %s is gone; start the worker again, with a --dir that no other program cleans", missing)
}

// removeEmptyDirs removes the directories that jobs and results have left. Each would be watched and scanned for as long
// as the worker runs. The node and the runner create a directory again if it vanishes before their file arrives.
func (d *dir) removeEmptyDirs() {
	removeEmptyBelow(d.inbox())
	removeEmptyBelow(d.outbox())
}

// removeEmptyBelow skips hidden directories, which belong to the node and the runner. The next call repeats what fails.
func removeEmptyBelow(parent string) {
	entries, _ := os.ReadDir(parent)
	for _, e := range entries {
		if e.IsDir() && !spool.IsHidden(e.Name()) {
			path := filepath.Join(parent, e.Name())
			removeEmptyBelow(path)
			_ = syscall.Rmdir(path) // os.Remove could delete a file that has taken the name
		}
	}
}

func (d *dir) release() error {
	if d.self != nil {
		_ = d.self.Close() // opened for reading
	}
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
