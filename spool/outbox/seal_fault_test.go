//go:build unix

package outbox

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// openWithUnsyncedFiles opens an outbox on a simulated disk and claims files that their writer did not sync.
func openWithUnsyncedFiles(t *testing.T, files int) (outboxDir, *disktest.Disk, *Outbox, []Item) {
	t.Helper()
	d, sim := newOutboxDir(t), disktest.New(t)
	root, err := sim.Open(d.path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range files {
		f, err := root.Create(fmt.Sprint("f", i), 0o640)
		if err != nil {
			t.Fatal(err)
		}
		_, err = f.Write([]byte("content"))
		want(t, "write", errors.Join(err, f.Close()), nil)
	}
	want(t, "close", root.Close(), nil)
	o := d.mustOpen(func(c *Config) { c.OpenDir = sim.Open })
	return d, sim, o, mustPick(t, o, files)
}

func TestSealedFilesSurviveAPowerCut(t *testing.T) {
	for _, files := range []int{1, syncAllFrom} {
		d, sim, o, items := openWithUnsyncedFiles(t, files)
		sealAt(t, o, time.Minute)
		mustMove(t, items[0].queue, mustQueue(t, o, "c@y"), items[0])
		sim.CutPower()
		mustClose(t, o)
		sim.Restore(nil, d.path)

		items = mustTake(t, d.mustOpen())
		want(t, "files", len(items), files)
		for _, it := range items {
			want(t, it.Name, mustReadIn(t, it.queue, it), "content")
			corrupt(t, it, "CONTENT")
		}
		wantCorrupt(t, "after the power cut", items...)
	}
}

func TestFileThatLeavesAtOnceIsNotSealed(t *testing.T) {
	d, sim, o, items := openWithUnsyncedFiles(t, 1)
	sim.Reset()
	mustRead(t, o, items[0])
	mustFinish(t, o, items...)
	sealAt(t, o, time.Minute)
	var kinds []string
	for _, op := range sim.Ops() {
		kinds = append(kinds, op.Kind)
	}
	want(t, "operations", kinds, []string{"remove", "dirsync"})
	want(t, "records", d.digestRecords(), 0)
}

func TestDigestsWithoutLinks(t *testing.T) {
	_, sim, o, items := openWithUnsyncedFiles(t, 1)
	sim.FailWhen(func(op disktest.Op) error {
		if op.Kind == "symlink" || op.Kind == "link" {
			return syscall.EPERM
		}
		return nil
	})
	sealAt(t, o, time.Minute)
	corrupt(t, items[0], "CONTENT")
	wantCorrupt(t, "after a move", mustMove(t, items[0].queue, mustQueue(t, o, "c@y"), items...)...)
}

func TestSealingErrorIsShownAndRetried(t *testing.T) {
	d, sim, o, _ := openWithUnsyncedFiles(t, 1)
	sim.FailWhen(func(op disktest.Op) error {
		if filepath.Base(op.Dir) == digestsName {
			return syscall.ENOSPC
		}
		return nil
	})
	shown := func() bool { return strings.Contains(fmt.Sprint(o.Stats().Fallbacks), syscall.ENOSPC.Error()) }
	sealAt(t, o, retry.Work.Limit()/2)
	want(t, "error shown", shown(), true)
	sim.FailWhen(nil)
	sealAt(t, o, 2*retry.Work.Limit())
	want(t, "error shown after the retry", shown(), false)
	want(t, "records", d.digestRecords(), 1)
}

// Recheck accepts content that an operator has restored, but does not sync it.
func TestSyncContentSyncsARecheckedFile(t *testing.T) {
	d, sim, o, items := openWithUnsyncedFiles(t, 1)
	items[0].rechecked = &spool.Digest{}
	want(t, "SyncContent", items[0].queue.SyncContent(items), nil)
	sim.CutPower()
	mustClose(t, o)
	sim.Restore(nil, d.path)

	o = d.mustOpen()
	want(t, "content", mustRead(t, o, mustTake(t, o)[0]), "content")
}
