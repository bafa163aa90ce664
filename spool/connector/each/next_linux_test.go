package each

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func fileNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("f%03d", i))
	}
	return names
}

func TestBacklogRunsOldestFirst(t *testing.T) {
	t.Parallel()
	w := newFixture(t, "exit 0")
	w.cfg.seams.bounds = intake.DefaultBounds
	w.cfg.seams.bounds.Observe, w.cfg.seams.bounds.Events = 4, 4
	names := fileNames(40)
	w.put(names[:20]...)
	w.cfg.OnStart = func() { w.put(names[20:23]...) } // their events precede the listing
	w.cfg.Report = func(r Result) {
		if r.Name == names[0] {
			w.put(names[23:]...) // their events are lost
		}
		w.report(r)
	}
	var want []string
	for _, name := range names {
		want = append(want, name+" done")
	}
	w.runUntil(want...)
	wantFiles(t, "order", w.outcomes(), want...)
}

// beforeOpen is a directory that calls a function before it opens a file.
type beforeOpen struct {
	disk.Dir
	call func(name string)
}

func (d beforeOpen) Open(name string) (disk.File, error) {
	d.call(name)
	return d.Dir.Open(name)
}

func TestBacklogIsBoundedAndAwaitsNoGrowingOrWithdrawnFile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, "")
		want := fileNames(30)
		w.put(want...)
		w.put("growing", "withdrawn")
		root, err := disk.Open(w.in)
		mustSucceed(t, err)
		cfg := intake.Config{}.Defaults()
		cfg.Bounds.Observe = 4
		b := backlog{limit: 8, finder: intake.New(cfg, beforeOpen{root, func(name string) {
			if name == "withdrawn" {
				w.withdraw(name)
			}
		}}, slog.New(slog.DiscardHandler))}
		b.finder.Rescan()
		var got []string
		for size := range int64(200) {
			mustSucceed(t, os.Truncate(filepath.Join(w.in, "growing"), size))
			name, err := b.next(t.Context())
			if err != nil || len(b.files) > b.limit+cfg.Bounds.Observe {
				t.Fatal(len(b.files), err)
			}
			if name != "" {
				got = append(got, name)
			}
			time.Sleep(time.Second / 2)
		}
		slices.Sort(got)
		wantFiles(t, "files", got, want...)
		if why, _ := b.finder.WaitReason("withdrawn"); why.Text != "" {
			t.Errorf("the withdrawn file %s", why.Text)
		}
		mustSucceed(t, b.finder.Close(), root.Close())
	})
}

// withdraw renames a file out of the inbox, as the node of a worker does.
func (w *fixture) withdraw(name string) {
	if err := os.Rename(filepath.Join(w.in, name), w.beside(name)); err != nil {
		w.t.Error(err)
	}
}

func TestUnreadFilesCanBeWithdrawn(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `touch "started-$RELAY_NAME"; until [ -e proceed ]; do sleep 0.01; done`)
	names := fileNames(50)
	for _, name := range names {
		w.track(name)
	}
	var workDirs atomic.Int64
	d := disktest.New(t)
	d.FailWhen(func(op disktest.Op) error {
		if op.Kind == "mkdir" && op.Dir == w.inJournal(tryDir, "1") {
			workDirs.Add(1)
		}
		if op.Kind == "rename" && op.Name == "f048" { // the last moment before the claim
			w.withdraw("f048")
		}
		return nil
	})
	w.cfg.Parallel, w.cfg.seams.open = 2, d.Open
	stop := w.start()
	nodetest.Eventually(t, "two commands", func() (bool, string) { return len(glob(w.beside("started-*"))) == 2, w.errorLog() })
	for _, name := range names[2:48] { // fails if the runner has taken a file in advance
		w.withdraw(name)
	}
	nodetest.MustWrite(t, w.beside("proceed"), "")
	w.await("f000 done", "f001 done", "f049 done")
	mustSucceed(t, stop())
	wantFiles(t, "journal", w.journalFiles())
	if w.errorLog() != "" || workDirs.Load() != 4 {
		t.Errorf("%d work directories, and the log %q", workDirs.Load(), w.errorLog())
	}
}

func TestWithdrawnRefillLeavesItsDeadLetter(t *testing.T) {
	t.Parallel()
	w := newTrackingFixture(t, `[ "$RELAY_NAME" = b ] || { echo x >>"$1"; exit 1; }`)
	d := disktest.New(t)
	w.cfg.seams.open = d.Open
	f := w.track("a")
	w.start()
	w.await("a set-aside")
	w.awaitRefillRequest(f)
	d.FailWhen(func(disktest.Op) error {
		_ = os.Rename(filepath.Join(w.in, "a"), w.beside("a")) // succeeds once
		return nil
	})
	w.track("a")
	w.track("b")
	w.await("a set-aside", "b done")
	if len(w.dead()) != 1 || w.errorLog() != "" {
		t.Errorf("dead letters %v, log %q", w.dead(), w.errorLog())
	}
}
