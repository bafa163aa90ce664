package disktest

import (
	"os"
	"testing"
)

// MemDir returns a temporary directory for the test. It is in memory if the system supports that,
// so that thousands of runs do not wait for a disk.
func MemDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "spool")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
