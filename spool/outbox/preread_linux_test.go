package outbox

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// Pick must not wait for the disk, because it checks files sequentially.
func TestOnlyCachedFilesAreReadAhead(t *testing.T) {
	d := outboxDir{t, t.TempDir()} // usually on a real disk
	d.write("cold", "text")
	if !isCached(t, d.join("cold")) {
		t.Skip("this file system cannot read without waiting for the disk")
	}
	dropFromCache(t, d.join("cold"))
	o := d.mustOpen()
	it := mustPick(t, o, 1)[0]
	if got := mustRead(t, o, it); got != "text" {
		t.Errorf("read %q", got)
	}
	if it.preread == nil {
		return
	}
	claim := d.join(".relay", "queues", testQueue, it.fileName())
	dropFromCache(t, claim)
	if isCached(t, claim) {
		t.Skip("this file system keeps all files in memory")
	}
	t.Error("a file that was not in the page cache was read ahead")
}

// isCached reports whether the beginning of a file can be read without waiting.
func isCached(t *testing.T, path string) bool {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	n, err := unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 4)}, 0, unix.RWF_NOWAIT)
	return err == nil && n == 4
}

// dropFromCache syncs a file and evicts it from the page cache.
func dropFromCache(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if err := f.Sync(); err != nil {
		t.Fatal(err)
	}
	if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
		t.Fatal(err)
	}
}
