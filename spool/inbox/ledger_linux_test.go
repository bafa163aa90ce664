package inbox

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// The last commit of a killed process may exist only in the page cache. A power cut would undo it
// after recovery has acted on it. In this test the disk is too full for the commit that would
// normally make it durable.
func TestLedgerIsSyncedBeforeRecovery(t *testing.T) {
	dir := t.TempDir()
	mustClose(t, mustInbox(t, dir))
	path := filepath.Join(dir, relayDir, ledgerFile)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Write(text); err != nil {
		t.Fatal(err)
	}
	dirty := func() uint64 {
		var st unix.Cachestat_t
		if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &st, 0); err != nil {
			t.Skipf("needs cachestat(2), of Linux 6.5: %v", err)
		}
		return st.Dirty
	}
	if dirty() == 0 {
		t.Skip("this file system reports no dirty pages")
	}
	mustInbox(t, dir, func(c *Config) { c.seams.commit = func(func() error) error { return unix.ENOSPC } })
	want(t, "dirty pages", dirty(), 0)
}
