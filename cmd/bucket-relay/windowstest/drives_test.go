//go:build wine && linux

package windowstest

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest/wine"
)

func TestOnlyACopiedDirectoryMayBeOnAShare(t *testing.T) {
	t.Parallel()
	pc := wine.New(t)
	s := invite(t, pc, options{})
	share := pc.TempDir(t)
	put(t, share, "Data/.keep", "")
	if err := os.Symlink(share, pc.DriveC("..", "dosdevices", "n:")); err != nil {
		t.Fatal(err)
	}
	wine.MustRun(t, pc.Command("reg", "add", `HKLM\Software\Wine\Drives`, "/v", "n:", "/d", "network", "/f"))
	pc.Reboot(t)
	join := func(flags ...string) []string {
		return append([]string{"join", pc.Path(s.invitation), "--config", s.config(), "--dir", pc.Path(s.dir), "--yes"}, flags...)
	}
	wantOutput(t, pc, join("--send", `up=N:\Data`), 2, "is on SMB", "local NTFS")
	wantOutput(t, pc, join("--collect", `down=N:\Data`), 2, "is on SMB", "local NTFS")
	wantOutput(t, pc, []string{"selftest", `N:\Data`}, 1, "pass     writer-detection", "outbox    no", "copy      yes", "inbox     no")
	wantOutput(t, pc, join("--copy", `up=N:\Data,settle=1500ms`, "--http", s.addr, "--data-dir", s.dataDir()), 0, "configured as the site")

	// Share modes show a writer there too.
	s.out = filepath.Join(share, "Data")
	s.start()
	finish := s.pauseWriters()
	awaitFiles(t, s.hub.in, finish())
}

// Wine has no junctions, but gives a mount point the same reparse tag.
func TestDirectoriesMayBeBehindAJunction(t *testing.T) {
	t.Parallel()
	s := invite(t, sharedPC, promptCopy)
	junction := filepath.Dir(s.out)
	if err := syscall.Mount("tmpfs", junction, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(junction, syscall.MNT_DETACH) }) // the mount also ends with the namespace
	if err := errors.Join(os.Mkdir(s.out, 0o755), os.WriteFile(filepath.Join(s.out, "run.csv"), []byte("up"), 0o644)); err != nil {
		t.Fatal(err)
	}
	s.join() // it creates the inbox
	s.start()
	put(t, s.hub.out, "method.csv", "down")
	awaitFile(t, s.hub.in, "run.csv", "up")
	awaitFile(t, s.in, "method.csv", "down")
}
