//go:build unix

package fetch

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
)

func TestRemoteFileStaysUntilItsCopyHasLeftTheOutbox(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Delete = true
		w.must(os.WriteFile(w.path("a"), []byte("another producer's file"), 0o644))
		w.put("a", "1")
		w.mustOnce()
		w.must(os.Remove(w.path("a")))
		at, entry := w.path("a~2"), spool.ID{Epoch: 1, Seq: 2}.FileName("a~2")
		for _, next := range []string{at, w.path(".relay", "queues", "c@1", entry), w.path(".relay", "dead", "c@1", entry)} {
			w.must(errors.Join(os.MkdirAll(filepath.Dir(next), 0o755), os.Rename(at, next)))
			if at = next; w.mustOnce() != (Summary{Kept: 1}) {
				t.Errorf("while the file is %s: %+v", at, w.results)
			}
		}
		w.must(os.Remove(at))
		w.mustOnce()
		w.wantReported(Deleted, "a")
		w.wantRemote()
	})
}

func TestNothingIsRemovedIfTheOutboxCannotBeSearched(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.mustOnce()
		w.deliver()
		w.cfg.Delete = true
		w.must(os.Symlink("elsewhere", w.path(".relay")))
		if _, err := Once(w.t.Context(), w.cfg); err == nil {
			t.Error("got no error")
		}
		w.wantRemote("a")
	})
}

func TestOnceWaitsBrieflyForTheNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Delete = true
		w.put("a", "1")
		time.AfterFunc(w.cfg.Settle+lingerStep*3/2, func() { w.deliver() })
		w.mustOnce()
		w.wantRemote()
	})
}

func TestNewVersionIsNotRemovedInPlaceOfTheOldOne(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.mustOnce()
		w.deliver()
		w.cfg.Delete = true
		w.onRemove = func(string) error { w.put("a", "2"); return nil }
		w.mustOnce()
		w.wantReported(Failed)
		w.onRemove = nil
		w.mustOnce()
		w.wantOutbox("a", "2")
	})
}

func TestSameContentIsANewFileIfItWouldBeRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.etags = true
		w.put("a", "1")
		w.mustOnce()
		w.deliver()
		w.put("a", "1")
		w.mustOnce()
		w.wantOutbox()
		w.cfg.Delete = true
		for range 2 { // before and after the removal of the earlier object
			w.mustOnce()
			w.wantOutbox("a", "1")
			w.deliver()
			w.mustOnce()
			w.wantRemote()
			w.put("a", "1")
		}
	})
}

func TestFailedRemovalIsReportedAndRetried(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", "1")
		w.put("b", "2")
		w.mustOnce()
		w.deliver()
		w.cfg.Delete = true
		w.onRemove = func(name string) error { return map[bool]error{true: errDenied}[name == "a"] }
		w.mustOnce()
		w.wantReported(Failed, "a")
		w.wantRemote("a")
		w.onRemove = nil
		w.mustOnce()
		w.wantRemote()
		w.wantOutbox()
	})
}

func TestMovedFilesAreNotFetchedAgain(t *testing.T) {
	for _, dir := range []string{"done", "./done/", "/out/done"} {
		inWorld(t, func(w *world) {
			w.cfg.MoveTo, w.cfg.Subdirectories = dir, true
			w.put("sub/a", "1")
			w.mustOnce()
			w.deliver()
			w.mustOnce()
			w.wantRemote("done/sub/a")
			if s := w.mustOnce(); s != (Summary{}) {
				t.Errorf("--move-to %s: %+v", dir, s)
			}
		})
	}
	for _, dir := range []string{".", "/out/", "../out", "/OUT"} {
		if cfg := (Config{Source: &partner{}, Out: "out", Parallel: 1, MoveTo: dir}); cfg.Validate() == nil {
			t.Errorf("--move-to %s is accepted", dir)
		}
	}
}

func TestFileThatReturnsUnchangedIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.putOld("a", "1", time.Hour)
		w.mustOnce()
		w.deliver()
		w.cfg.Delete = true
		w.mustOnce()
		w.wantReported(Failed)
		w.putOld("a", "2", time.Hour)
		if s, err := DryRun(w.t.Context(), w.cfg); s.Failed != 1 {
			t.Errorf("a dry run: got %+v, %v", s, err)
		}
		w.mustOnce()
		w.wantReported(Failed, "a")
		w.wantRemote("a")
	})
}
