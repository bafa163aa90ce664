package each

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// useNFS puts the outputs on an NFS share, which is mounted at w.out while the result is true.
func (w *fixture) useNFS(open func(string) (disk.Dir, error)) (isMounted *atomic.Bool) {
	isMounted = new(atomic.Bool)
	isMounted.Store(true)
	nfs := disktest.NewNFS(open)
	w.cfg.Out = w.out
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		if isMounted.Load() && strings.HasPrefix(path, w.out) {
			return nfs.Open(path)
		}
		return open(path)
	}
	return isMounted
}

func (w *fixture) awaitLogged(text string) {
	w.t.Helper()
	nodetest.Eventually(w.t, text, func() (bool, string) { return strings.Contains(w.errorLog(), text), w.errorLog() })
}

func TestFaultAtEveryStepOnNFS(t *testing.T) {
	for _, how := range []string{"error", "killed", "power cut"} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			everyStep(t, 10, 5, func(t *testing.T, d *disktest.Disk, n int) int {
				w := newFixture(t, "cat")
				w.useNFS(d.Open)
				mustSucceed(t, os.WriteFile(filepath.Join(w.out, "a"), []byte("other"), 0o644))
				w.put("a")
				if how == "error" {
					d.FailAt(n, syscall.ESTALE)
					w.runUntilEmpty()
				} else {
					d.FailAt(n, disktest.ErrPowerCut)
					w.runUntilCrash(1)
				}
				changes := len(d.Ops())
				d.FailWhen(nil)
				if how == "power cut" {
					d.CutPower()
					d.Restore(nil, w.in, w.out)
				} else {
					d.Revive()
				}
				w.runUntilEmpty()
				wantFiles(t, "share", files(t, w.out), "a=other", "a~2=a")
				return changes
			})
		})
	}
}

func TestCrashBetweenLinkAndUnlink(t *testing.T) {
	t.Parallel()
	for movedTo, want := range map[string][]string{"a": {"a=a"}, queuesPath + "/a": nil, "../backup": {"a=a"}} {
		w, d := newFixture(t, "cat"), disktest.New(t)
		w.useOutbox()
		w.useNFS(d.Open)
		w.put("a")
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "remove" && strings.HasSuffix(op.Name, wholeSuffix) {
				return syscall.EIO
			}
			return nil
		})
		w.runUntilCrash(1)
		d.FailWhen(nil)
		mustSucceed(t, os.Rename(filepath.Join(w.out, "a"), filepath.Join(w.out, movedTo)))
		w.runUntilEmpty()
		wantFiles(t, movedTo, files(t, w.out), want...)
	}
}

func TestFilesWaitWhileTheShareIsNotMounted(t *testing.T) {
	t.Parallel()
	for _, below := range []string{"", "new/orders"} {
		w := newFixture(t, "cat")
		isMounted := w.useNFS(disk.Open)
		isMounted.Store(false)
		w.cfg.Out = filepath.Join(w.out, below)
		w.cfg.Share = true
		w.cfg.Tries = 1
		mustSucceed(t, os.Remove(w.in))
		stop := w.start()
		w.awaitLogged("waiting for the inbox")
		mustSucceed(t, os.Mkdir(w.in, 0o755))
		w.put("a")
		w.awaitCounts("the node's view", func(c Counts) bool { return strings.Contains(fmt.Sprint(c), "is not mounted") })
		wantFiles(t, "mount point", glob(w.out, "*"))

		isMounted.Store(true)
		w.await("a done")
		isMounted.Store(false)
		w.put("b")
		w.awaitLogged("all files wait")
		mustSucceed(t, stop())
		wantFiles(t, "share", files(t, w.cfg.Out), "a=a")

		isMounted.Store(true)
		w.runUntilEmpty()
		wantFiles(t, "share", files(t, w.cfg.Out), "a=a", "b=b")
	}
}

func TestCheckRejectsAShareThatCanOnlyOverwrite(t *testing.T) {
	w := newFixture(t, "cat")
	w.cfg.Share = true
	mustSucceed(t, os.Remove(w.in))
	w.useNFS(disk.Open)
	mustSucceed(t, Check(t.Context(), w.cfg))
	w.useNFS(disktest.OnFAT(disk.Open)) // it has no links
	if err := Check(t.Context(), w.cfg); !strings.Contains(fmt.Sprint(err), "overwriting") {
		t.Errorf("got %v", err)
	}
	wantFiles(t, "share", files(t, w.out))
}

func TestOutputNameThatTheDiskRejectsBlocksNoOtherFile(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.cfg.Out = w.out
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		if path == w.out {
			return disktest.OnFAT(disk.Open)(path)
		}
		return disk.Open(path)
	}
	w.put("11:05", "a")
	w.runUntil("11:05 set-aside", "a done")
}

func TestOutputThatTheOutboxLeavesOutIsReported(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("Thumbs.db")
	w.runUntil("Thumbs.db done")
	w.awaitLogged(leftOutRemedy)

	published := time.Now().Add(-time.Hour)
	lock, err := disk.LockFile(filepath.Join(w.out, relayDir), outboxLockName)
	mustSucceed(t, err, os.Chtimes(w.inJournal(notesDir, string(f.ID)), published, published))
	w.start()
	w.awaitCounts("the cause", func(c Counts) bool { return c.Chain.Waiting.Reason == leftOutReason })
	mustSucceed(t, disk.Unlock(lock))
}

// staleDir belongs to a mount that fails when an output is published.
type staleDir struct {
	disk.Dir
	hasFailed *atomic.Bool
}

func (d staleDir) Unwrap() disk.Dir { return d.Dir }

func (d staleDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	return staleDir{sub, d.hasFailed}, err
}

func (d staleDir) RenameNew(string, disk.Dir, string) error {
	d.hasFailed.Store(true)
	return syscall.ESTALE
}

func TestCompleteOutputIsPublishedThroughANewMount(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	var hasFailed atomic.Bool
	w.cfg.Out = w.out
	w.cfg.seams.open = func(path string) (disk.Dir, error) {
		d, err := disk.Open(path)
		if path != w.out || hasFailed.Load() {
			return d, err
		}
		return staleDir{d, &hasFailed}, err
	}
	w.put("a")
	w.runUntil("a done")
	wantFiles(t, "share", files(t, w.out), "a=a")
}
