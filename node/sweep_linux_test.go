package node

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/history/trace"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

func TestSweepRemovesExpiredFilesFromTheArchive(t *testing.T) {
	t.Parallel()
	tomorrow := time.Now().AddDate(0, 0, 1)
	simnet.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(tomorrow)) // a file expires by its ctime, which the kernel sets
		dir := t.TempDir()
		cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
		archive, aside := filepath.Join(dir, "archive"), filepath.Join(dir, "aside")
		if err := os.Mkdir(archive, 0o750); err != nil {
			t.Fatal(err)
		}
		cfg.Uploaders[0].Archive, cfg.Uploaders[0].Keep = archive, time.Hour
		n := mustOpen(t, cfg)
		mustDrop(t, dir, "a", "hello")
		awaitFile(t, n, filepath.Join(archive, "a"), "hello")
		swept := func() uint64 { return n.Spools().Spools[0].Outbox.Swept }
		nodetest.Eventually(t, "the file is swept", func() (bool, string) { return n.outboxes.Sweep() && swept() == 1, "" })
		if trace.FileExists(disk.Open, archive, "a") {
			t.Error("the expired file is still in the archive")
		}

		if err := os.Rename(archive, aside); err != nil {
			t.Fatal(err)
		}
		if n.outboxes.Sweep() {
			t.Error("sweeping a missing archive succeeded")
		}
		awaitCondition(t, n, httpapi.KindOutbox, "stuck", "cannot remove expired files from the archive", "can remove files from "+archive)
		if err := os.Rename(aside, archive); err != nil {
			t.Fatal(err)
		}
		if !n.outboxes.Sweep() {
			t.Error("sweeping the restored archive failed")
		}
		awaitCondition(t, n, httpapi.KindOutbox, "ok", "", "")
	})
}
