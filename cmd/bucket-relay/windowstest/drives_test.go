//go:build wine && linux

package windowstest

import (
	"os"
	"path/filepath"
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
	wantOutput(t, pc, join("--copy", `up=N:\Data,settle=1500ms`, "--http", s.addr, "--data-dir", s.dataDir()), 0, "configured with the name")

	// Share modes show a writer there too.
	s.out = filepath.Join(share, "Data")
	s.start()
	finish := s.pauseWriters()
	awaitFiles(t, s.hub.in, finish())
}
