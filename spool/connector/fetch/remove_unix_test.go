//go:build unix

package fetch

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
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

func TestStalledUploadIsFetchedAgainAndItsPartIsReported(t *testing.T) {
	for _, moveTo := range []string{"", "done"} {
		inWorld(t, func(w *world) {
			w.cfg.Delete, w.cfg.MoveTo, w.cfg.RemoveAfter = moveTo == "", moveTo, DefaultRemoveAfter
			fetchAndWait := func(content string) {
				w.wantOutbox("a", content)
				w.deliver()
				w.pass(DefaultRemoveAfter - time.Minute)
				if s := w.mustOnce(); s != (Summary{Recent: 1}) {
					t.Errorf("before the hour has passed: %+v", s)
				}
				w.wantRemote("a")
			}
			w.putOld("a", "half", 1000*time.Hour) // an old time proves nothing
			w.mustOnce()
			fetchAndWait("half")
			w.put("a", "half and half")
			w.mustOnce()
			w.wantReported(Partial, "a")
			if got := w.mustFetcher().Partial; got.Count != 1 || got.Example != "a" {
				t.Errorf("the status has %+v", got)
			}
			fetchAndWait("half and half")
			w.pass(time.Minute)
			if s := w.mustOnce(); s != (Summary{Removed: 1}) {
				t.Errorf("after the hour: %+v", s)
			}
		})
	}
}

func TestOnlyAFileThatMayBeUnfinishedStaysForAnHour(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world)
		removed int
	}{
		"S3":               {func(w *world) { w.etags = true }, 1},
		"a queued message": {func(w *world) { w.queued = 2 }, 1},
		"a done file":      {func(w *world) { w.cfg.DoneSuffix = ".done"; w.put("a.done", "") }, 1},
		"an older done file": {func(w *world) {
			w.cfg.DoneSuffix, w.cfg.AcceptOlderDoneFile = ".done", true
			w.putOld("a.done", "", time.Hour)
		}, 0},
	} {
		inWorld(t, func(w *world) {
			w.cfg.Delete, w.cfg.RemoveAfter = true, DefaultRemoveAfter
			w.put("a", "1")
			c.prepare(w)
			w.mustOnce()
			w.wantOutbox("a", "1")
			w.deliver()
			if s := w.mustOnce(); s.Removed != c.removed {
				t.Errorf("%s: %+v", name, s)
			}
		})
	}
}

// renamingPartner is a partner on which an interrupted removal has left the file "aside".
type renamingPartner struct{ *partner }

func (p renamingPartner) List(ctx context.Context, enter func(string) bool, page func([]remote.Entry) error) error {
	return p.partner.List(ctx, enter, func(entries []remote.Entry) error {
		for i, e := range entries {
			if e.Name == "aside" {
				entries[i] = remote.Entry{Version: remote.Version{Name: e.Name}, Kind: remote.SetAside, Former: "a", Problem: errDenied}
			}
		}
		return page(entries)
	})
}

func TestInterruptedRemovalIsFinishedWithoutADuplicate(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Source = renamingPartner{w.partner}
		w.put("a", "1")
		w.mustOnce()
		w.deliver()
		w.files["aside"] = w.files["a"]
		delete(w.files, "a")
		for range 3 {
			w.mustOnce()
			w.wantReported(Failed, "aside")
		}
		w.cfg.Delete = true
		w.mustOnce()
		w.wantRemote("a")
		w.mustOnce()
		w.wantRemote()
		w.wantOutbox()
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
