package inbox

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// evict drops the clean pages of a file from the page cache, so that the next read comes from the disk.
func evict(d disk.Dir, name string) error {
	f, err := disk.OpenRaw(d, name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}
