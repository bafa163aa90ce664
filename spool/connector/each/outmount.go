package each

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/mount"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// outMount keeps the outputs off the bare mount point of a disk that has gone, where the next mount would hide them. It
// records in the journal on which mount it has found [Config.Out]. It is safe for concurrent use.
type outMount struct {
	out     string
	journal disk.Dir
	seams   seams

	mu       sync.Mutex // guards accepted, and is held while the record is read or written
	accepted string     // the content of the record, once it is known to be current
}

// guardsMount reports whether the runner uses an outMount. A share has a stricter guard, and a worker's journal and
// outbox are in one directory.
func (c Config) guardsMount() bool { return c.Out != "" && !c.Share && c.Cache == nil }

// checkOutIsMounted returns an error while the share or the disk of Config.Out is away.
func (c Config) checkOutIsMounted() error {
	if c.Share {
		return checkShare(c)
	}
	if !c.guardsMount() {
		return nil
	}
	d, err := c.seams.open(c.Out)
	if errors.Is(err, errNotMounted) {
		return err
	}
	if err == nil {
		_ = d.Close() // only opened
	}
	return nil // recovery or the first attempt reports any other error
}

// openAny is the runner's opener. It checks m.out before and after it opens that directory, so a concurrent mount or
// unmount cannot lead it to the bare mount point.
func (m *outMount) openAny(path string) (disk.Dir, error) {
	if path != m.out {
		return m.seams.open(path)
	}
	if err := m.check(); err != nil {
		return nil, err
	}
	d, err := m.seams.open(path)
	if err != nil {
		return nil, err
	}
	if err := m.check(); err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// check returns errNotMounted if the directory has fallen back to a file system above its recorded mount point. Any
// other change is deliberate, and is recorded.
func (m *outMount) check() error {
	dir, dirErr := filepath.EvalSymlinks(m.out)
	point, pointErr := m.seams.mountPoint(m.out)
	if dirErr != nil || pointErr != nil {
		return nil // a directory that is missing gets no output
	}
	record := dir + "\x00" + point
	m.mu.Lock()
	defer m.mu.Unlock()
	if record == m.accepted {
		return nil
	}
	stored, err := disk.ReadSmall(m.journal, outMountFile, maxStoredPathBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	storedDir, storedPoint, _ := strings.Cut(string(stored), "\x00")
	if storedDir == dir && len(point) < len(storedPoint) { // both points are on the path of dir
		return &spool.RemedyError{
			Err: fmt.Errorf("the file system of %s %w at %s", m.out, errNotMounted, storedPoint),
			Remedy: message.Format("mount it; if that file system was removed permanently, delete %s",
				filepath.Join(m.journal.Path(), outMountFile)),
		}
	}
	if string(stored) != record {
		if err := disk.ReplaceFile(m.journal, outMountFile, []byte(record), 0o640); err != nil {
			return err
		}
	}
	m.accepted = record
	return nil
}

// hostMountPoint returns the mount point that holds a path. In a sandbox, a bare mount point may be a mount itself, and
// only the host's table shows the difference.
func hostMountPoint(path string) (string, error) {
	if point := mount.Inherited().MountPoint(path); point != "" {
		return point, nil
	}
	return mount.PointOf(path)
}
