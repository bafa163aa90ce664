package disk

import (
	"errors"
	"os"
	"testing"
)

func TestKernelReleases(t *testing.T) {
	for release, is := range map[string]bool{
		"5.17.0": true, "5.16.20-generic": false, "6.1.0-13-amd64": true, "4.19.0": false, "10.0": true, "5.17-rc1": true, "odd": false, "": false,
	} {
		if got := releaseAtLeast(release, 5, 17); got != is {
			t.Errorf("%q: got %v, want %v", release, got, is)
		}
	}
}

func TestSyncAllOfTheRealDisk(t *testing.T) {
	d, err := Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = d.Close() }()
	if err := d.SyncAll(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		t.Error(err)
	}
	path, err := os.MkdirTemp("/dev/shm", "spool")
	if err != nil {
		t.Skip("/dev/shm is not available")
	}
	defer func() { _ = os.RemoveAll(path) }()
	mem, err := Open(path)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = mem.Close() }()
	if st, _ := mem.Space(); st.TotalBytes > 0 {
		if err := mem.SyncAll(); !errors.Is(err, errors.ErrUnsupported) {
			t.Errorf("in memory: %v", err)
		}
	}
}
