package inbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// After a failed sync, the page cache holds bytes that the disk lacks. A resume must not use them.
func TestKeptPartIsReadFromDiskAfterARestart(t *testing.T) {
	dir := t.TempDir()
	var fsys unix.Statfs_t
	if err := unix.Statfs(dir, &fsys); err != nil || fsys.Type == unix.TMPFS_MAGIC || fsys.Type == unix.OVERLAYFS_SUPER_MAGIC {
		t.Skip("needs a file system with its own disk")
	}
	in := mustInbox(t, dir, resumeSmallFiles)
	text := strings.Repeat("x", 1<<16)
	keepHalf(t, in, arrival(testID(1), "a", text), text, 1<<15)
	mustClose(t, in)
	want(t, "parts", mustInbox(t, dir, resumeSmallFiles).Stats().Partials, 1)
	f, err := os.Open(filepath.Join(dir, relayDir, stageDir, testID(1)))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	var st unix.Cachestat_t
	if err := unix.Cachestat(uint(f.Fd()), &unix.CachestatRange{}, &st, 0); err != nil {
		t.Skipf("needs cachestat(2) of Linux 6.5: %v", err)
	}
	want(t, "cached pages", st.Cache, 0)
}
