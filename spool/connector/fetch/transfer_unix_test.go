//go:build unix

package fetch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

func TestParallelDownloadsArePublishedOldestFirst(t *testing.T) {
	inWorld(t, func(w *world) {
		var names []string
		for i := range 2 * maxAhead {
			names = append(names, strconv.Itoa(1000-i))
			w.put(names[i], "1")
		}
		w.onRead = func(name string, _ int64) error { // older files take longer
			n, _ := strconv.Atoi(name)
			await.Sleep(w.t.Context(), time.Duration(n%7)*time.Second)
			return nil
		}
		w.mustOnce()
		w.wantReported(Fetched, names...)
	})
}

// coarseDir has a clock that advances only with each fifth SetTimes, and records the change time of each renamed file.
type coarseDir struct {
	disk.Dir
	clock   *atomic.Int64
	changed map[string]int64
}

type coarseFile struct {
	disk.File
	clock *atomic.Int64
}

func (d coarseDir) Unwrap() disk.Dir { return d.Dir }

func (d coarseDir) Sub(name string, create bool) (disk.Dir, error) {
	sub, err := d.Dir.Sub(name, create)
	if err != nil {
		return nil, err
	}
	return coarseDir{sub, d.clock, d.changed}, nil
}

func (d coarseDir) Self() (disk.Stat, error) {
	st, err := d.Dir.Self()
	st.CTime = time.Unix(d.clock.Load()/5, 0)
	return st, err
}

func (d coarseDir) Open(name string) (disk.File, error) {
	f, err := d.Dir.Open(name)
	return coarseFile{f, d.clock}, err
}

func (d coarseDir) RenameNew(name string, to disk.Dir, as string) error {
	d.changed[as] = d.clock.Load() / 5
	return d.Dir.RenameNew(name, to, as)
}

func (f coarseFile) SetTimes(time.Time) error { f.clock.Add(1); return nil }

func (f coarseFile) Stat() (disk.Stat, error) {
	return disk.Stat{CTime: time.Unix(f.clock.Load()/5, 0)}, nil
}

// An ordered outbox that was stopped sorts its files by change time, and then by name.
func TestChangeTimesKeepTheOrder(t *testing.T) {
	inWorld(t, func(w *world) {
		coarse := coarseDir{clock: new(atomic.Int64), changed: map[string]int64{}}
		w.cfg.OpenDir = func(path string) (disk.Dir, error) {
			dir, err := disk.Open(path)
			return coarseDir{dir, coarse.clock, coarse.changed}, err
		}
		names := []string{"c", "d", "b", "e", "a"}
		for _, name := range names {
			w.put(name, "1")
		}
		w.mustOnce()
		if !slices.IsSortedFunc(names, func(a, b string) int {
			return cmp.Or(cmp.Compare(coarse.changed[a], coarse.changed[b]), cmp.Compare(a, b))
		}) {
			t.Errorf("the change times %v do not give the order %q", coarse.changed, names)
		}
	})
}

func TestOutageDoesNotChangeTheOrder(t *testing.T) {
	for _, failure := range []*remote.Failure{errCut, {Cause: remote.Busy}} {
		inWorld(t, func(w *world) {
			for _, name := range []string{"a", "b", "c"} {
				w.put(name, "1")
			}
			var tries atomic.Int64
			w.onRead = func(name string, _ int64) error {
				if name == "b" && tries.Add(1) < maxBlocks {
					return failure
				}
				return nil
			}
			w.mustOnce()
			w.wantReported(Fetched, "a", "b", "c")
		})
	}
}

func TestFailingFilesAreReportedOnceAndHoldUpNoOther(t *testing.T) {
	for name, failure := range map[string]error{
		"denied": errDenied, "breaks the connection": errCut, "listed but missing": remote.ErrGone, "damaged": &remote.Failure{Cause: remote.Damaged, Reason: "checksum"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				for _, name := range []string{"bad1", "bad2", "good"} {
					w.put(name, "1")
				}
				w.onRead = func(name string, _ int64) error { return map[bool]error{true: failure}[name != "good"] }
				if s := w.mustOnce(); s.Failed != 2 || s.Fetched != 1 {
					t.Errorf("got %+v, want two failed files and a fetched one", s)
				}
				w.results = nil
				w.start()
				w.pass(5*time.Minute + 30*time.Second)
				w.wantReported(Failed, "bad1", "bad2")
				if got := w.mustFetcher(); got.Failed.Count != 2 || got.Failed.Example != "bad1" || got.Blocked != (Problem{}) {
					t.Errorf("got %+v, want two failed files", got)
				}
				w.onRead = nil
				w.pass(retry.Rejected.Limit())
				if w.wantReported(Fetched, "bad1", "bad2"); w.mustFetcher().Failed.Count > 0 {
					t.Errorf("got %+v, want no failed file", w.mustFetcher())
				}
			})
		})
	}
}

func TestFileThatChangesDuringItsDownloadIsNotPublished(t *testing.T) {
	inWorld(t, func(w *world) {
		w.put("a", large(200))
		w.onRead = func(_ string, offset int64) error {
			if offset > 0 {
				w.put("a", "new")
			}
			return nil
		}
		if s := w.mustOnce(); s != (Summary{NotReady: 1}) {
			t.Errorf("got %+v", s)
		}
		w.onRead = nil
		w.mustOnce()
		w.wantOutbox("a", "new")
		if staged, _ := filepath.Glob(w.statePath("*.*")); len(staged) > 0 {
			t.Errorf("%q remain", staged)
		}
	})
}

func TestFileThatTheOutboxRejectsHoldsUpNoOther(t *testing.T) {
	inWorld(t, func(w *world) {
		w.cfg.Delete = true
		w.put("bad", "1")
		w.put("good", "2")
		staged := stagedFile{id: stagedID(w.versionLocked("bad")), isWhole: true}.name()
		w.disk.FailWhen(func(op disktest.Op) error {
			return map[bool]error{true: syscall.EACCES}[op.Kind == "rename" && op.Name == staged]
		})
		w.mustOnce()
		w.wantReported(Failed, "bad")
		w.wantRemote("bad", "good")
		if got := w.origins(); len(got) != 1 || got[0] != "good" {
			t.Errorf("got the origins %q", got)
		}
		w.disk.Restore(nil, w.cfg.Out)
		w.mustOnce()
		w.wantOutbox("bad", "1", "good", "2")
	})
}

func TestFullDiskPausesFetching(t *testing.T) {
	inWorld(t, func(w *world) {
		var free atomic.Int64
		w.disk.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: free.Load(), TotalBytes: 10_000} })
		free.Store(100)
		w.put("huge", large(5000))
		w.put("small", "1")
		w.start()
		w.pass(10 * time.Minute)
		if got := w.mustFetcher(); got.Blocked.Cause != remote.Full || w.sent > 0 || len(w.errors) != 1 {
			t.Errorf("got %+v and %v after %d bytes, want one report of a full disk", got, w.errors, w.sent)
		}
		free.Store(1000)
		w.pass(time.Minute)
		w.wantReported(Fetched, "small")
		w.wantReported(Failed, "huge")
		free.Store(6000)
		w.pass(time.Minute)
		w.wantReported(Fetched, "small", "huge")
	})
}

func TestOtherUsersCanUseTheFiles(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	inWorld(t, func(w *world) {
		w.must(errors.Join(os.Chown(w.cfg.Out, 1234, 5678), os.Chmod(w.cfg.Out, 0o770)))
		w.cfg.Subdirectories, w.cfg.OpenDir = true, nil
		w.put("sub/dir/a", "1")
		w.mustOnce()
		w.must(filepath.Walk(w.cfg.Out, func(path string, info fs.FileInfo, err error) error {
			if err != nil {
				return err
			}
			if st := info.Sys().(*syscall.Stat_t); st.Uid != 1234 || st.Gid != 5678 || info.Mode()&0o667 != 0o660 {
				t.Errorf("%s has the owner %d:%d and the mode %v", path, st.Uid, st.Gid, info.Mode())
			}
			return nil
		}))
	})
}

func TestOrderedHoldsBackLaterFiles(t *testing.T) {
	for name, hinder := range map[string]func(w *world){
		"denied": func(w *world) {
			w.onRead = func(name string, _ int64) error { return map[bool]error{true: errDenied}[name == "b"] }
		},
		"changed": func(w *world) {
			w.onRead = func(name string, _ int64) error { return map[bool]error{true: remote.ErrChanged}[name == "b"] }
		},
		"too large": func(w *world) {
			w.disk.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: 3000, TotalBytes: 10_000} })
		},
		"no done file": func(w *world) {
			w.cfg.DoneSuffix = ".done"
			w.put("a.done", "")
			w.put("c.done", "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.cfg.Ordered = true
				w.put("a", "1")
				w.put("b", large(5000))
				w.put("c", "3")
				hinder(w)
				_, _ = Once(w.t.Context(), w.cfg)
				w.wantOutbox("a", "1")
				if got := w.mustFetcher(); !strings.Contains(got.Blocked.Reason, `"b"`) && got.Failed.Example != "b" && got.NotReady.Example != "b" {
					t.Errorf("the status does not name the file: %+v", got)
				}
				w.onRead, w.cfg.DoneSuffix, w.cfg.Exclude = nil, "", patterns("*.done")
				w.disk.SetSpace(nil)
				w.mustOnce()
				w.wantReported(Fetched, "b", "c")
			})
		})
	}
}

func TestSuggestedPatternExcludesABadName(t *testing.T) {
	for _, name := range []string{"bad\xff", "new\nline", "sub/it's [é]*\\\x1b"} {
		if p := patternFor(name); !patterns(p)[0].Matches(name) || strings.ContainsAny(p, "'\n\\") {
			t.Errorf("%q: got the pattern %q", name, p)
		}
	}
}

func TestOnlyLargeFilesReportProgress(t *testing.T) {
	inWorld(t, func(w *world) {
		var got []string
		w.cfg.Parallel = 1
		w.cfg.Progress = func(v remote.Version, bytes int64) { got = append(got, fmt.Sprint(v.Name, " ", bytes)) }
		w.put("small", "1")
		w.put("large", large(2*chunkBytes+1))
		w.mustOnce()
		if want := "large 32, large 64, large 65"; strings.Join(got, ", ") != want {
			t.Errorf("got %q, want %s", got, want)
		}
	})
}
