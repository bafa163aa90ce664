//go:build unix

package fetch

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestEachVersionIsFetchedOnceOldestFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("c", "1")
		w.put("empty", "")
		w.put("a", "2")
		w.mustOnce()
		w.wantReported(Fetched, "c", "empty", "a")
		if st, err := os.Stat(w.path("a")); err != nil || !st.ModTime().Equal(w.clock) {
			t.Errorf("a: got %v, %v; want the remote time %v", st, err, w.clock)
		}
		w.put("a", "3")
		w.putOld("old", "4", 24*time.Hour)
		w.mustOnce()
		w.wantReported(Fetched, "old", "a")
		w.wantOutbox("c", "1", "empty", "", "a", "2", "a~2", "3", "old", "4")
		w.deliver()
		w.listings, w.requests = 0, 0
		if s := w.mustOnce(); s != (Summary{}) || w.listings != 1 || w.requests != 0 {
			t.Errorf("an idle round: %+v after %d listings and %d other requests", s, w.listings, w.requests)
		}
		w.wantRemote("a", "c", "empty", "old")
	})
}

func TestGrowingFileWaitsAndHoldsUpNoOther(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("whole", "1")
		content := ""
		w.onList = func() error { content += "x"; w.put("growing", content); return nil }
		if s := w.mustOnce(); s.NotReady != 1 || w.mustFetcher().NotReady.Example != "growing" {
			t.Errorf("got %+v and %+v, want one file that is not ready", s, w.mustFetcher())
		}
		w.wantOutbox("whole", "1")
		w.onList = nil
		w.mustOnce()
		w.wantOutbox("whole", "1", "growing", content)
	})
}

func TestFileThatOneListingMissesKeepsItsPlace(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("first", "1")
		w.put("second", "2")
		w.omits = func(name string) bool { return name == "first" && w.listings == 1 }
		w.mustOnce()
		w.wantReported(Fetched, "first", "second")
	})
}

func TestVersionIsForgottenOnlyAfterTwoCompleteListings(t *testing.T) {
	for name, c := range map[string]struct {
		rounds    string // for each run: l lists the file, m misses it, p is partial, f fails, t omits subdirectories
		forgotten bool
	}{
		"missed once":            {"m", false},
		"missed twice":           {"mm", true},
		"listed in between":      {"mlm", false},
		"partial listings":       {"mppp", false},
		"failed listings":        {"mff", false},
		"without subdirectories": {"ttt", false},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.put("sub/a", "1")
				w.put("sub/b", "2")
				for _, kind := range "l" + c.rounds + "l" {
					w.cfg.Subdirectories = kind != 't'
					w.omits = func(name string) bool { return name == "sub/a" && kind != 'l' }
					w.onList = func() error { return map[rune]error{'p': remote.ErrPartial, 'f': errCut}[kind] }
					if _, err := Once(w.t.Context(), w.cfg); (err != nil) != (kind == 'f') {
						t.Fatal(err)
					}
				}
				if _, again := w.outbox()["sub/a~2"]; again != c.forgotten {
					t.Errorf("the outbox has %q", w.outbox())
				}
			})
		})
	}
}

func TestSelection(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Subdirectories, w.cfg.Match, w.cfg.Exclude = true, patterns("*.csv", "d*"), patterns("old", "x*")
		for _, name := range []string{"a.csv", "b.txt", ".c.csv", "d.part", "x.csv", "sub/e.csv", "old/f.csv", ".git/g.csv", "job.tmp/h.csv", "_temporary/i.csv"} {
			w.put(name, "1")
		}
		w.mustOnce()
		w.wantOutbox("a.csv", "1", "sub/e.csv", "1")
		w.wantReported(Failed)
	})
}

func TestSystemEntriesStayOnTheServer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Subdirectories = true
		for _, name := range []string{"a.xlsx", "~$a.xlsx", "Thumbs.db", "#recycle/b.xlsx", "sub/@eaDir/c"} {
			w.put(name, "1")
		}
		w.mustOnce()
		w.wantOutbox("a.xlsx", "1")
		w.cfg.Match = patterns("*.xlsx", "Thumbs.db")
		w.mustOnce()
		w.wantOutbox("a.xlsx", "1", "Thumbs.db", "1")
	})
}

func TestBadNamesAreReportedAndNeverLeaveTheOutbox(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Subdirectories = true
		outside := disktest.MemDir(t)
		w.must(os.Symlink(outside, w.path("link")))
		bad := []string{"/etc/a", "a\nb", "a\x1b[2J", "\xff", strings.Repeat("n", 256), "sub//b"}
		for _, name := range append(bad, "link/a", "good") {
			w.put(name, "1")
		}
		if s := w.mustOnce(); s.Failed != len(bad) {
			t.Errorf("got %+v, want %d failed files", s, len(bad))
		}
		w.wantReported(Failed, bad...)
		w.must(os.Remove(w.path("link")))
		w.wantOutbox("link~2/a", "1", "good", "1")
		w.must(os.Remove(outside)) // it is still empty

		_, err := SkipExisting(w.t.Context(), w.cfg) // the ledger stores any name
		w.must(err)
		if s := w.mustOnce(); s != (Summary{}) {
			t.Errorf("after skipping them: %+v", s)
		}
	})
}

func TestDoneFile(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.DoneSuffix, w.cfg.Match = ".done", patterns("*.csv")
		w.put("a.csv", "1")
		w.put("a.csv.done", "")
		w.put("b.csv", "half")
		w.mustOnce()
		w.wantOutbox("a.csv", "1")
		w.deliver()
		w.put("a.csv", "half") // the old done file is still there
		w.mustOnce()
		w.wantOutbox()
		w.put("a.csv", "2")
		w.put("a.csv.done", "")
		w.cfg.Delete = true
		w.mustOnce()
		w.wantOutbox("a.csv", "2")
		w.deliver()
		w.mustOnce()
		w.wantRemote("b.csv")
	})
}

func TestSkippedFilesAreNeitherFetchedNorRemoved(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Delete = true
		w.put("old", "1")
		w.put("changed", "2")
		if s, err := SkipExisting(w.t.Context(), w.cfg); err != nil || s.Skipped != 2 {
			t.Fatal(s, err)
		}
		w.put("changed", "3")
		w.mustOnce()
		w.wantOutbox("changed", "3")
		w.wantRemote("changed", "old")
	})
}

func TestDryRunChangesNothing(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("delivered", "1")
		w.mustOnce()
		w.deliver()
		w.put("new", "22")
		w.put("slow.part", "3")
		w.cfg.Delete, w.requests = true, 0
		w.disk.Reset()
		s, err := DryRun(w.t.Context(), w.cfg)
		if want := (Summary{Fetched: 1, Bytes: 2, Removed: 1, NotReady: 1}); err != nil || s != want || w.requests > 0 || len(w.disk.Ops()) > 0 {
			t.Errorf("got %+v, %v after %d requests and %v; want %+v", s, err, w.requests, w.disk.Ops(), want)
		}
		w.wantReported(WouldFetch, "new")
		w.wantReported(WouldRemove, "delivered")
		w.wantReported(NotReady, "slow.part")
	})
}

// BenchmarkPoll measures a run that finds 100,000 recorded files, and the heap that it keeps.
func BenchmarkPoll(b *testing.B) {
	p := &partner{files: map[string]remoteFile{}, etags: true}
	for i := range 100_000 {
		p.put(fmt.Sprintf("orders-2026-12-27-%07d.json", i), "{}")
	}
	cfg := Config{Source: p, Out: b.TempDir(), Parallel: 1}
	if _, err := SkipExisting(b.Context(), cfg); err != nil {
		b.Fatal(err)
	}
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc) / (1 << 20)
	}
	before := heap()
	p.onList = func() error { b.ReportMetric(heap()-before, "MiB"); return nil }
	for b.Loop() {
		if _, err := Once(b.Context(), cfg); err != nil || p.requests > 0 {
			b.Fatal(p.requests, err)
		}
	}
}
