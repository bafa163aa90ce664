//go:build unix

package fetch

import (
	"strings"
	"testing"
	"time"
)

// wantWaiting checks that a run names one file as not ready, in its output and in its status.
func (w *world) wantWaiting(name, reason, remedy string) {
	w.t.Helper()
	w.mustOnce()
	w.wantReported(NotReady, name)
	if got := w.mustFetcher().NotReady; got.Count != 1 || got.Example != name || !strings.Contains(got.Reason, reason) || !strings.Contains(got.Remedy, remedy) {
		w.t.Errorf("got %+v, want %s with %q and %q", got, name, reason, remedy)
	}
}

func TestFileThatWaitsForItsNameIsReported(t *testing.T) {
	for name, reason := range map[string]string{
		"a.csv.writing": "a temporary name", "job.tmp/a.csv": "its directory", "x/_temporary/0/a.csv": "its directory", ".a.csv": "dot",
	} {
		inWorld(t, func(w *world) {
			w.cfg.Subdirectories, w.cfg.Delete, w.cfg.Match = true, true, patterns("*.csv", "*file")
			for _, name := range []string{name, ".profile", "other.txt.part", ".ssh/a.csv"} {
				w.put(name, "1")
			}
			w.wantWaiting(name, reason, "--exclude")
			if w.mustSkipExisting(); w.mustOnce() != (Summary{}) {
				t.Errorf("%s is still reported after it was skipped: %+v", name, w.results)
			}
			w.wantOutbox()
		})
	}
}

func TestMatchThatSpellsOutATemporaryEndingFetchesIt(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Match = patterns("ORD*")
		w.put("ORD1.TMP", "1")
		w.wantWaiting("ORD1.TMP", "temporary name", "--match")
		w.cfg.Match = patterns("*", "*.{csv,TMP}")
		w.put("ORD2.part", "2")
		w.wantWaiting("ORD2.part", "temporary name", "--match")
		w.wantOutbox("ORD1.TMP", "1")
	})
}

func TestServiceNamesAWaitingFileOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a.tmp", "1")
		stop := w.start()
		w.pass(10 * time.Minute)
		stop()
		w.wantReported(NotReady, "a.tmp")
	})
}

func TestOlderDoneFileCountsOnRequest(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.DoneSuffix = ".done"
		w.put("a", "1")
		w.wantWaiting("a", "missing", "done file")
		w.putOld("a.done", "", time.Hour)
		w.wantWaiting("a", "older", "--accept-older-done-file")
		w.cfg.AcceptOlderDoneFile = true
		w.onList = func() error { w.put("a", "1"); return nil }
		w.wantWaiting("a", "changing", "finish")
		w.onList = nil
		w.put("b", "2")
		w.wantWaiting("b", "missing", "done file")
		w.wantOutbox("a", "1")
	})
}

func TestPausedUploadIsNotRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Delete, w.cfg.Settle = true, DefaultRemovingSettle
		w.putOld("a", "half", 1000*time.Hour) // an old time proves nothing
		time.AfterFunc(40*time.Second, func() { w.put("a", "whole") })
		w.wantWaiting("a", "changing", "finish")
		w.mustOnce()
		w.wantOutbox("a", "whole")
	})
}

func TestLaterRunWaitsOnlyBrieflyForAKnownVersion(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Settle = DefaultRemovingSettle
		w.onRead = func(string, int64) error { return errDenied }
		for run, want := range []time.Duration{DefaultRemovingSettle, DefaultSettle, DefaultSettle, DefaultRemovingSettle} {
			if want == DefaultRemovingSettle {
				w.put("a", "1")
			}
			began := time.Now()
			if w.mustOnce(); time.Since(began) != want {
				t.Errorf("run %d took %v of simulated time, want %v", run, time.Since(began), want)
			}
		}
	})
}

func TestMoveTargetInOtherCaseIsLeftOutAndReported(t *testing.T) {
	for _, dir := range []string{"archive", "/OUT/Archive", "../Out/ARCHIVE"} {
		inWorld(t, func(w *world) {
			w.cfg.MoveTo, w.cfg.Subdirectories = dir, true
			w.put("Archive/a", "1")
			w.wantWaiting("Archive/", "only in case", "spelling")
			if w.cfg.MoveTo = "Archive"; w.mustOnce() != (Summary{}) {
				t.Errorf("with the server's spelling: %+v", w.results)
			}
			w.wantOutbox()
		})
	}
}

func TestMatchThatSelectsNothingIsPointedOut(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Match = patterns("*.csv")
		w.put("A.CSV", "1")
		w.mustOnce()
		w.put("b.csv", "2")
		if w.mustOnce(); len(w.errors) != 1 || !strings.Contains(w.errors[0].Error(), `"A.CSV"`) {
			t.Errorf("got %v, want one warning", w.errors)
		}
	})
}

func TestEmptyPrefixIsPointedOutOnce(t *testing.T) {
	inWorld(t, func(w *world) {
		w.etags = true
		w.mustOnce()
		if w.mustOnce(); len(w.errors) != 1 || !strings.Contains(w.errors[0].Error(), "has no files") {
			t.Errorf("got %v, want one warning", w.errors)
		}
	})
}

func TestBucketNeverIgnoresCase(t *testing.T) {
	inWorld(t, func(w *world) {
		w.etags, w.cfg.MoveTo, w.cfg.Subdirectories = true, "archive", true
		w.put("Archive/a", "1")
		w.put("archive/b", "2")
		w.mustOnce()
		w.wantOutbox("Archive/a", "1")
	})
}
