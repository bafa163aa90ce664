package copydir

import (
	"errors"
	"path"
	"syscall"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// syncOriginals makes the content of ready files durable. A power cut could otherwise empty an original that has been
// delivered, and the empty file would replace its copies. A large batch shares one sync of each file system.
//
// A file is sent even if its sync fails, because the page cache may then hold the only good copy.
func (d *sourceDir) syncOriginals(ready []*intake.File) {
	if disk.HasWindowsRules(d.handle) { // only a writer can sync a file
		return
	}
	byDevice := map[uint64][]*intake.File{}
	for _, f := range ready {
		if f.Stat.Size > 0 && d.finder.IsLocal(f) { // a close syncs a file on a share
			byDevice[f.Stat.Dev] = append(byDevice[f.Stat.Dev], f)
		}
	}
	for _, files := range byDevice {
		if len(files) >= minSyncAll && d.syncFileSystemOf(files[0].Name) == nil {
			continue
		}
		for _, f := range files {
			if err := d.syncOriginal(f.Name); err != nil {
				d.cfg.Logger.Warn("cannot sync a copied file, so its disk may lose the content", "name", f.Name, "err", err,
					"remedy", "check the disk for errors and free space, and write the file again")
			}
		}
	}
}

func (d *sourceDir) syncFileSystemOf(name string) error {
	dir, err := d.Tree.OpenDir(path.Dir(name))
	if err != nil {
		return err
	}
	return errors.Join(dir.SyncAll(), dir.Close())
}

// syncOriginal ignores a file that cannot be opened, which step P2 reports.
func (d *sourceDir) syncOriginal(name string) error {
	f, err := d.Tree.Open(name)
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }() // it was not written
	err = f.Sync()
	if isReadOnly := errors.Is(err, syscall.EROFS) || errors.Is(err, syscall.EINVAL); isReadOnly {
		return nil
	}
	return err
}
