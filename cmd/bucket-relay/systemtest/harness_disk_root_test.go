//go:build root && linux

package systemtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// needRoot skips a test that cannot mount file systems.
func needRoot(t testing.TB) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts file systems")
	}
}

// mountTmpfs mounts a tmpfs with options such as "size=1m,nr_inodes=64".
func mountTmpfs(t testing.TB, dir, options string) {
	t.Helper()
	needRoot(t)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, options); err != nil {
		t.Fatalf("mount tmpfs: %v", err)
	}
	t.Cleanup(func() { unmount(t, dir) })
}

// unmount unmounts dir. If the file system stays busy for five seconds, it is detached lazily.
func unmount(t testing.TB, dir string) {
	deadline := time.Now().Add(5 * time.Second)
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for {
		err := unix.Unmount(dir, 0)
		if err == nil || errors.Is(err, unix.EINVAL) { // EINVAL: not mounted any more
			return
		}
		if time.Now().After(deadline) {
			t.Logf("unmount %s: %v, detaching it", dir, err)
			_ = unix.Unmount(dir, unix.MNT_DETACH) // nothing else is left to do
			return
		}
		<-tick.C
	}
}

// disk is an ext4 file system in an image, whose power can be cut.
type disk struct {
	t     testing.TB
	image string
	dir   string // where it is mounted
}

// newDisk creates a disk of mib MiB and mounts it at dir until the end of the test.
func newDisk(t testing.TB, dir string, mib int64, mkfs ...string) *disk {
	t.Helper()
	needRoot(t)
	d := &disk{t: t, image: filepath.Join(t.TempDir(), "image"), dir: dir}
	if err := os.WriteFile(d.image, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(d.image, mib<<20); err != nil {
		t.Fatal(err)
	}
	d.run("mkfs.ext4", append(mkfs, "-q", "-F", "-m", "0", "-E", "lazy_itable_init=1", d.image)...)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { unmount(t, d.dir) })
	d.mount()
	if err := os.Remove(filepath.Join(dir, "lost+found")); err != nil {
		t.Fatal(err)
	}
	return d
}

func (d *disk) run(name string, args ...string) string {
	d.t.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out))
}

// mount mounts the image on a loop device that the kernel releases at unmount.
func (d *disk) mount() {
	d.t.Helper()
	loop := d.run("losetup", "--find", "--show", d.image)
	err := unix.Mount(loop, d.dir, "ext4", 0, "")
	d.run("losetup", "--detach", loop) // takes effect when the device is no longer in use
	if err != nil {
		d.t.Fatalf("mount %s: %v", loop, err)
	}
}

// shutdown is the ioctl _IOR('X', 125, uint32), which stops ext4 or XFS at once. With noLogFlush
// the journal is not flushed, so unsynced data is lost as in a power cut.
const (
	shutdown   = 0x8004587D
	noLogFlush = 2
)

// cut stops the disk. From here on every access fails.
func (d *disk) cut() {
	d.t.Helper()
	f, err := os.Open(d.dir)
	if err != nil {
		d.t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noLogFlush); err != nil {
		d.t.Fatalf("shutdown of %s: %v", d.dir, err)
	}
}

// repower remounts a disk after a cut. No process may have it open.
func (d *disk) repower() {
	d.t.Helper()
	unmount(d.t, d.dir)
	// The mount namespaces of other tests may have copies of the mount, which would keep the old file
	// system alive. Removing the mount point detaches them.
	if err := errors.Join(os.Remove(d.dir), os.Mkdir(d.dir, 0o755)); err != nil {
		d.t.Fatal(err)
	}
	d.mount()
}

// fillBytes fills the file system with one file and returns its path.
func fillBytes(t testing.TB, dir string) (path string) {
	t.Helper()
	path = filepath.Join(dir, ".filler")
	f, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	for _, size := range []int{1 << 20, 64 << 10, 4 << 10, 512, 1} {
		block := make([]byte, size)
		for err == nil {
			_, err = f.Write(block)
			if err == nil && size > 4<<10 {
				err = f.Sync() // force delayed allocation
			}
		}
		err = nil
	}
	_ = f.Sync() // may fail, since the disk is full
	return path
}

// fillInodes uses up all inodes with empty files, and returns their directory.
func fillInodes(t testing.TB, dir string) (path string) {
	t.Helper()
	path = filepath.Join(dir, ".fillers")
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range 100_000 {
		f, err := os.Create(filepath.Join(path, fmt.Sprint(i)))
		if err != nil {
			return path
		}
		_ = f.Close()
	}
	t.Fatalf("%s did not run out of inodes", dir)
	return ""
}
