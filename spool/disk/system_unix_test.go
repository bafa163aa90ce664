//go:build unix

package disk_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The duplicate stands for the descriptor that a child process has between fork and exec.
func TestUnlockReleasesALockWhoseDescriptorIsShared(t *testing.T) {
	dir := t.TempDir()
	f, err := disk.LockFile(dir, "lock")
	if err != nil {
		t.Fatal(err)
	}
	duplicate, err := unix.Dup(int(f.Fd()))
	if err := errors.Join(err, disk.Unlock(f)); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Close(duplicate) }()
	if locked, err := disk.IsLocked(dir, "lock"); locked || err != nil {
		t.Errorf("locked: %t, %v", locked, err)
	}
}

func TestAwaitLockOutlastsAProbeButNotAnOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		probe, err := disk.LockFile(dir, "lock")
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Millisecond, func() { _ = disk.Unlock(probe) })
		owner, err := disk.AwaitLock(dir, "lock")
		if err != nil {
			t.Fatalf("after a probe: %v", err)
		}
		defer func() { _ = disk.Unlock(owner) }()
		if _, err := disk.AwaitLock(dir, "lock"); !errors.Is(err, spool.ErrLocked) {
			t.Errorf("beside an owner: got %v, want %v", err, spool.ErrLocked)
		}
	})
}
