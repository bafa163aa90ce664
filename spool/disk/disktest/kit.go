package disktest

import (
	"os"
	"testing"
	"time"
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

// WaitFor polls ok until it reports done. After a minute it fails the test and prints the last
// state.
func WaitFor(t testing.TB, what string, ok func() (state any, done bool)) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	deadline := time.After(time.Minute)
	for {
		state, done := ok()
		if done {
			return
		}
		select {
		case <-tick.C:
		case <-deadline:
			t.Fatalf("%s: still %+v", what, state)
		}
	}
}
