//go:build unix

package inbox

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// An inbox reports a full disk even if no file arrives.
func TestStatsReportAFullDisk(t *testing.T) {
	fd := disktest.New(t)
	in := mustFaultInbox(t, disktest.MemDir(t), fd, func(c *Config) { c.ReserveBytes = 100 })
	for _, c := range []struct {
		sp   disk.Space
		want string
	}{
		{disk.Space{FreeBytes: 100, TotalBytes: 1000}, ""},
		{disk.Space{FreeBytes: 99, TotalBytes: 1000}, "99 B are free"},
		{disk.Space{FreeBytes: 500, TotalBytes: 1000, FreeInodes: 16, TotalInodes: 64}, "16 inodes are free"},
		{disk.Space{}, ""}, // a file system that reports no sizes
	} {
		fd.SetSpace(func(disk.Space) disk.Space { return c.sp })
		in.updateDiskStatus()
		if full := in.Stats().Full; !strings.Contains(full, c.want) || (full == "") != (c.want == "") {
			t.Errorf("%+v: Stats reports %q, want %q", c.sp, full, c.want)
		}
	}
}

// An inbox reports that it is not writable even if no file arrives.
func TestStatsReportMissingPermissions(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root can write to any directory")
	}
	if runtime.GOOS != "linux" {
		t.Skip("write access is checked only on Linux")
	}
	dir := t.TempDir()
	in := mustInbox(t, dir)
	for _, d := range []string{dir, filepath.Join(dir, relayDir, stageDir)} {
		for _, mode := range []os.FileMode{0o550, 0, 0o750} {
			if err := os.Chmod(d, mode); err != nil {
				t.Fatal(err)
			}
			in.checkDisk()
			if err := in.AccessErr(); (err != nil) != (mode != 0o750) {
				t.Errorf("%s of mode %o: AccessErr returns %v", d, mode, err)
			}
		}
	}
}
