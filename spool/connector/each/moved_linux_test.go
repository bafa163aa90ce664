package each

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// copyOutbox copies the outbox with the given options of cp, and makes the copy the outbox. It returns the former path.
func (w *fixture) copyOutbox(options ...string) (former string) {
	w.t.Helper()
	former, w.out, w.cfg.Out = w.out, w.beside("moved"), w.beside("moved")
	if text, err := exec.CommandContext(w.t.Context(), "cp", append(options, former, w.out)...).CombinedOutput(); err != nil {
		w.t.Fatalf("cp: %v: %s", err, text)
	}
	return former
}

func TestChainFollowsAMovedOutbox(t *testing.T) {
	t.Parallel()
	for _, keepsFormer := range []bool{true, false} {
		t.Run(fmt.Sprint("the former outbox stays: ", keepsFormer), func(t *testing.T) {
			w := newFixture(t, "cat")
			w.useOutbox()
			a, b := w.track("a"), w.track("b")
			w.runUntil("a done", "b done")
			if former := w.copyOutbox("-a"); !keepsFormer {
				mustSucceed(t, os.RemoveAll(former))
			}
			stop := w.start()
			w.deliverOutput("a")
			w.awaitState(a, "processed")
			mustSucceed(t, stop())
			w.wantState(b, "pending")
			w.cfg.Out = "" // the notes remember the move
			w.start()
			w.deliverOutput("b")
			w.awaitNoNotes()
			w.wantState(b, "processed")
		})
	}
}

func TestCopyWithoutHardLinksIsLostAlthoughTheFormerOutboxExists(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("a")
	w.runUntil("a done")
	w.copyOutbox("-RP")
	w.start()
	w.awaitState(f, "failed: output lost")
}

func TestChainStaysWithItsOutboxIfAnotherOneIsUsed(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	a, first := w.track("a"), w.out
	w.runUntil("a done")
	w.out = w.beside("second")
	w.useOutbox()
	w.track("b")
	w.runUntil("a done", "b done")
	w.start() // both outboxes have a staging directory now
	mustSucceed(t, os.Remove(filepath.Join(first, "a")))
	w.awaitState(a, "processed")
}

func TestCompleteOutputIsPublishedInAMovedOutbox(t *testing.T) {
	t.Parallel()
	for _, keepsFormer := range []bool{true, false} {
		w := newFixture(t, "cat")
		w.useOutbox()
		f := w.track("a")
		w.runUntil("a done")
		stage := glob(w.out, stageDir, "*")[0]
		mustSucceed(t, os.Rename(filepath.Join(w.out, "a"), filepath.Join(stage, "1.a"+wholeSuffix))) // as after a crash
		if former := w.copyOutbox("-a"); !keepsFormer {
			mustSucceed(t, os.RemoveAll(former))
		}
		w.start()
		nodetest.Eventually(t, "the output", func() (bool, string) { return exists(filepath.Join(w.out, "a")), w.errorLog() })
		w.wantState(f, "pending")
		w.deliverOutput("a")
		w.awaitState(f, "processed")
	}
}

func TestOverdueOutputIsReportedWithItsCause(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	f := w.track("a")
	w.runUntil("a done")
	published, queued := time.Now().Add(-time.Hour), filepath.Join(w.out, queuesPath, "a")
	mustSucceed(t, os.Chtimes(w.inJournal(notesDir, string(f.ID)), published, published), os.Rename(filepath.Join(w.out, "a"), queued))
	await := func(cause string) {
		t.Helper()
		nodetest.Eventually(t, cause, func() (bool, string) {
			got := w.counts().Chain.Waiting
			c := got.Condition()
			return !c.OK() && got.Since == published.Unix() && strings.Contains(c.Reason, cause) && strings.Contains(w.errorLog(), cause), fmt.Sprint(got, w.errorLog())
		})
	}
	w.start()
	await("no running node uses the outbox " + w.out)
	var lock *os.File
	nodetest.Eventually(t, "the lock", func() (bool, string) { // the runner tests it
		var err error
		lock, err = disk.LockFile(filepath.Join(w.out, relayDir), outboxLockName)
		return err == nil, fmt.Sprint(err)
	})
	defer func() { mustSucceed(t, disk.Unlock(lock)) }()
	await("the next inbox")
	mustSucceed(t, os.Rename(queued, w.beside("backup")))
	await("has a hard link")
	mustSucceed(t, os.Remove(w.beside("backup")))
	w.awaitState(f, "processed")
	w.awaitCounts("the end of the wait", func(c Counts) bool { return c.Chain == ChainStatus{} })
	if n := strings.Count(w.errorLog(), "no running node"); n != 1 {
		t.Errorf("reported %d times", n)
	}
}

func TestChainStatusFitsIntoAReport(t *testing.T) {
	t.Parallel()
	path, text := strings.Repeat("<", maxChainPathBytes), strings.Repeat("<", maxChainTextBytes)
	want := ChainStatus{lacksLinks, WaitingOutputs{1 << 30, path, 1 << 40, 1 << 40, text, text}, AbandonedOutputs{1 << 30, path}}
	dir, err := disk.Open(t.TempDir())
	mustSucceed(t, err)
	mustSucceed(t, connector.WriteReport(dir, chainFile, want))
	got, _, err := connector.ReadReport[ChainStatus](dir, chainFile)
	if mustSucceed(t, err, dir.Close()); got != want {
		t.Errorf("got %+v", got)
	}
}

func TestOutputsOfAnotherInboxAreFreedAndItsChainStillEnds(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "cat")
	w.useOutbox()
	a, b := w.track("a"), w.track("b")
	w.runUntil("a done", "b done")
	successor := newFixture(t, "cat")
	successor.cfg.Out, successor.cfg.seams.checkInterval = w.out, time.Millisecond
	stop := successor.start()
	w.deliverOutput("a")
	link := glob(w.out, stageDir, "*", linkName(a.ID))[0]
	nodetest.Eventually(t, "the space", func() (bool, string) {
		st, err := os.Stat(link)
		return err == nil && st.Size() == 0, fmt.Sprint(err, successor.errorLog())
	})
	mustSucceed(t, stop())
	w.start() // the inbox was only away
	w.awaitState(a, "processed")
	w.wantState(b, "pending")
	wantFiles(t, "outbox", files(t, w.out), "b=b")
}

func TestForeignOutputIsDeletedOnlyIfItHasLeft(t *testing.T) {
	t.Parallel()
	all := []string{"1.a.part=x", "1.b.whole=x", "left.sent=x", "waits.sent=x"}
	for name, c := range map[string]struct {
		after     time.Duration
		isCopy    bool
		want      []string
		abandoned int
	}{
		"at once":              {-time.Hour, false, all, 0},
		"later":                {time.Hour, false, []string{"1.a.part=x", "1.b.whole=x", "left.sent=", "waits.sent=x"}, 1},
		"much later":           {2 * foreignExpiry, false, []string{"1.b.whole=x", "waits.sent=x"}, 1},
		"without link counts":  {time.Hour, true, all, 2},
		"the same, much later": {2 * foreignExpiry, true, all[1:], 2},
	} {
		t.Run(name, func(t *testing.T) {
			w := newFixture(t, "")
			out, err := openOutbox(w.out, spool.NewSpoolID(), disk.Open)
			mustSucceed(t, err)
			stage := out.Stage.Path()
			mustSucceed(t, renewWitness(out.Stage), out.Close())
			for _, file := range all {
				mustSucceed(t, os.WriteFile(filepath.Join(stage, strings.TrimSuffix(file, "=x")), []byte("x"), 0o644))
			}
			if mustSucceed(t, os.Link(filepath.Join(stage, "waits.sent"), filepath.Join(w.out, "waits"))); c.isCopy {
				mustSucceed(t, os.Remove(filepath.Join(stage, secondWitnessName)))
			}
			cleaner := &chain{store: &store{id: spool.NewSpoolID()}, seams: seams{open: disk.Open, second: time.Second}}
			for range 2 {
				got, err := cleaner.clean(t.Context(), w.out, time.Now().Add(c.after))
				if err != nil || got.Files != c.abandoned || (got.Dir == stage) != (c.abandoned > 0) {
					t.Errorf("got %+v, %v", got, err)
				}
			}
			wantFiles(t, "staged", files(t, stage), c.want...) // the witness points nowhere, so files skips it
		})
	}
}
