//go:build root && linux

package inbox

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// An overlay whose layers are on different file systems gives its directories new inode numbers at each mount.
func TestInboxOnARemountedOverlayIsContinuous(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root: it mounts file systems")
	}
	lower, upper, merged := t.TempDir(), t.TempDir(), t.TempDir()
	for _, dir := range []string{lower, upper} {
		wantErr(t, "mount tmpfs", unix.Mount("tmpfs", dir, "tmpfs", 0, ""), nil)
		t.Cleanup(func() { wantErr(t, "unmount", unix.Unmount(dir, unix.MNT_DETACH), nil) })
	}
	if lacksTags(upper) { // tmpfs before Linux 6.6
		upper = t.TempDir()
	}
	for _, name := range []string{"files", "work"} {
		wantErr(t, "mkdir", os.Mkdir(filepath.Join(upper, name), 0o750), nil)
	}
	options := fmt.Sprintf("lowerdir=%s,upperdir=%s/files,workdir=%[2]s/work,xino=off", lower, upper)
	wantErr(t, "mount", unix.Mount("overlay", merged, "overlay", 0, options), nil)
	t.Cleanup(func() { wantErr(t, "unmount", unix.Unmount(merged, unix.MNT_DETACH), nil) })
	dir := filepath.Join(merged, "inbox")
	wantErr(t, "mkdir", os.Mkdir(dir, 0o750), nil)
	crash(t, mustInboxWithUnreadFiles(t, dir))
	mustRemove(t, dir, "b")

	wantErr(t, "unmount", unix.Unmount(merged, unix.MNT_DETACH), nil)
	wantErr(t, "mount again", unix.Mount("overlay", merged, "overlay", 0, options), nil)
	wantErr(t, "take the first number", os.Mkdir(filepath.Join(merged, "other"), 0o750), nil)
	in := mustInbox(t, dir, acknowledgeProcessed)
	wantStates(t, in, "after the mount", "processed, pending", testID(2), "their key")
	crash(t, in)

	mustReplaceWithCopy(t, dir)
	wantStates(t, mustInbox(t, dir, acknowledgeProcessed), "in a copy", "unknown, pending", testID(2), "their key")
}
