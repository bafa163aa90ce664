//go:build unix

package disktest

import (
	"errors"
	"io/fs"
	"syscall"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// faultFile is an open file of a Disk.
type faultFile struct {
	disk.File
	d         *Disk
	dir, name string
}

func (f *faultFile) step(kind string, do func() error) error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if _, err := f.d.stepLocked(kind, f.dir, f.name); err != nil {
		return err
	}
	return do()
}

func (f *faultFile) Stat() (disk.Stat, error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	st, err := f.File.Stat()
	return f.d.adjustLinksLocked(st), err
}

func (f *faultFile) Opened() disk.Stat {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	return f.d.adjustLinksLocked(f.File.Opened())
}

func (f *faultFile) Write(p []byte) (n int, err error) {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	if _, err := f.d.stepLocked("write", f.dir, f.name); err != nil {
		if errors.Is(err, syscall.ENOSPC) {
			n, _ = f.File.Write(p[:len(p)/2])
			f.grewLocked()
		}
		return n, err
	}
	n, err = f.File.Write(p)
	f.grewLocked()
	return n, err
}

// grewLocked records the size of a file that was created through the Disk.
func (f *faultFile) grewLocked() {
	st, err := f.File.Stat()
	if node := f.d.inodes[st.Ino]; err == nil && node != nil {
		node.size = st.Size
	}
}

func (f *faultFile) Sync() error {
	f.d.mu.Lock()
	defer f.d.mu.Unlock()
	_, err := f.d.stepLocked("sync", f.dir, f.name)
	st, statErr := f.File.Stat()
	if statErr != nil {
		return errors.Join(err, statErr)
	}
	node := f.d.inodes[st.Ino]
	switch {
	case err != nil:
		isDurable := node == nil || (st.Size > 0 && node.synced == st.Size) // only its metadata may have changed
		if !isDurable && !errors.Is(err, ErrPowerCut) {
			node.lost = true
		}
		return err
	case node == nil: // not created through the Disk, so it counts as durable
		return nil
	case node.errorPending:
		node.errorPending = false
		return &fs.PathError{Op: "sync", Path: f.name, Err: syscall.EIO}
	case node.lost:
		f.d.t.Errorf("%s was synced again after a failed sync", f.name)
		return nil
	}
	node.synced = st.Size
	return nil
}

func (f *faultFile) Truncate(size int64) error {
	return f.step("truncate", func() error {
		if err := f.File.Truncate(size); err != nil {
			return err
		}
		if st, err := f.File.Stat(); err == nil && f.d.inodes[st.Ino] != nil {
			node := f.d.inodes[st.Ino]
			node.size = size
			node.synced = min(node.synced, size)
		}
		return nil
	})
}

func (f *faultFile) Reserve(n int64) error {
	return f.step("reserve", func() error { return f.File.Reserve(n) })
}

func (f *faultFile) SetTimes(mtime time.Time) error {
	return f.step("times", func() error { return f.File.SetTimes(mtime) })
}

func (f *faultFile) SetOwner(mode fs.FileMode, gid int) error {
	return f.step("owner", func() error { return f.File.SetOwner(mode, gid) })
}

func (f *faultFile) SetTag(text string) error {
	return f.step("tag", func() error { return f.File.SetTag(text) })
}
