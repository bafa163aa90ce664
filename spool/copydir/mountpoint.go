package copydir

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

const mountName = "mount"

// checkMount records the directory's mount point, and fails if the path now leads underneath that mount. Files there are
// not the producer's, and could replace newer versions.
func (c *Copier) checkMount() error {
	stored, err := disk.ReadSmall(c.store.Parent, mountName, 1<<16)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	dir, was, _ := strings.Cut(string(stored), "\x00")
	if dir != c.cfg.Dir {
		was = ""
	}
	now := c.cfg.MountPoint(c.cfg.Dir)
	if now == "" || now == was {
		return nil
	}
	if below, err := filepath.Rel(now, was); err == nil && filepath.IsLocal(below) {
		return &spool.RemedyError{
			Err:    fmt.Errorf("no file system is mounted at %s", was),
			Remedy: message.Format("mount it, and copying continues; if the files have moved to the present disk, delete %s", filepath.Join(c.store.Parent.Path(), mountName)),
		}
	}
	return disk.ReplaceFile(c.store.Parent, mountName, []byte(c.cfg.Dir+"\x00"+now), 0o640)
}
