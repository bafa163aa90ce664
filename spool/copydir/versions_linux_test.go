package copydir

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func TestEachVersionIsSentOnce(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "sub/b=2", "empty=")
		r.start()
		r.want(first, "a=1", "sub/b=2", "empty=")
		r.start()
		r.want(first)
		for _, version := range []string{"a=2", "a=longer", "a=1"} {
			r.write(version)
			r.scan()
			r.want(first, version)
		}
	})
}

func TestSameContentSendsNothing(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "b=2")
		r.start()
		r.want(first, "a=1", "b=2")
		for _, change := range []func(){
			func() { r.must(os.Chtimes(r.path("a"), time.Now(), time.Now())) },
			func() { r.must(os.Chmod(r.path("a"), 0o600)) },
			func() { r.must(os.Remove(r.path("a"))) },
			func() { r.must(os.RemoveAll(r.src)); r.write("a=1", "b=2") },
		} {
			change()
			r.scan()
			r.want(first)
		}
	})
}

func TestDirectoryIsUntouched(t *testing.T) {
	run(t, func(r *rig) {
		describe := func() (entries []string) {
			r.must(filepath.WalkDir(r.src, func(path string, e fs.DirEntry, _ error) error {
				var st unix.Stat_t
				err := unix.Lstat(path, &st)
				if e.IsDir() {
					st.Atim = unix.Timespec{} // this walk changes it
				}
				entries = append(entries, fmt.Sprint(path, st))
				return err
			}))
			return entries
		}
		r.write(numbered(3)...)
		before := describe()
		r.targets = []string{first, second}
		r.start()
		r.want(first, numbered(3)...)
		if after := describe(); !slices.Equal(before, after) {
			t.Errorf("before: %v\nafter: %v", before, after)
		}
	})
}

func TestFileThatChangesDuringTheReadIsReadAgain(t *testing.T) {
	run(t, func(r *rig) {
		version := func(n int) string { return "a=" + strings.Repeat(fmt.Sprint(n), bufferSize+1) }
		r.write(version(1))
		rewrite := sync.OnceFunc(func() { r.write(version(2)) })
		r.onRead.Store(new(func(string) error { rewrite(); return nil }))
		r.start()
		r.want(first, version(2))
	})
}

func TestRestlessFilesAreReported(t *testing.T) {
	run(t, func(r *rig) {
		r.write("open=1", "changing=1")
		f, err := os.OpenFile(r.path("open"), os.O_WRONLY, 0)
		r.must(err)
		r.onRead.Store(new(func(string) error { r.write("changing=1"); return nil }))
		r.start()
		r.wantStatus("no report yet", func(s Status) bool { return s.Restless.N == 0 })
		time.Sleep(RestlessTime)
		r.scan()
		r.want(first)
		r.wantStatus("two restless files", func(s Status) bool { return s.Restless.N == 2 })
		r.must(f.Close())
		r.onRead.Store(nil)
		r.scan()
		r.want(first, "open=1", "changing=1")
		r.wantStatus("no report", func(s Status) bool { return s.Restless.N == 0 })
	})
}

func TestWorkingFilesAreSkipped(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a.xlsx=1", "~$a.xlsx=", "sub/5F3A.TMP=", ".~lock.a.ods#=", "#a#=", "a~=", "Thumbs.db=", "Orders.LDB=", "2026.ldb=", "000005.ldb=2")
		r.start()
		r.want(first, "a.xlsx=1", "000005.ldb=2")
		r.wantStatus("no problem", func(s Status) bool {
			return s.Waiting[intake.WorkingFile].N == 5 && s.LeftOut[intake.SystemEntry].N == 2
		})
	})
}

func TestDoneFileDeclaresOneVersion(t *testing.T) {
	run(t, func(r *rig) {
		r.adjust = func(c *Config) { c.Intake.Ready = intake.DoneFile }
		r.write("a=1", "a.done=")
		r.start()
		r.write("a=2")
		r.scan()
		r.want(first, "a=1")
		r.write("a.done=")
		r.scan()
		r.want(first, "a=2")
	})
}

func TestNewFileNeedsNoScan(t *testing.T) {
	run(t, func(r *rig) {
		r.adjust = func(c *Config) { c.Intake.Watch, c.Intake.Poller = true, simnet.Poll }
		r.write("sub/old=1")
		r.start()
		r.lists.Store(0)
		r.write("sub/new=2")
		time.Sleep(1500 * time.Millisecond)
		r.want(first, "sub/old=1", "sub/new=2")
		if n := r.lists.Load(); n > 0 {
			t.Errorf("the directory was listed %d times", n)
		}
	})
}

func TestIdleScanNeitherReadsNorWrites(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.faults.Reset()
		r.onRead.Store(new(func(name string) error { t.Error("read", name); return nil }))
		r.ScanOnSchedule()
		synctest.Wait()
		lists := r.lists.Load()
		r.ScanOnSchedule() // too soon
		if r.settle(); len(r.faults.Ops()) > 0 || r.lists.Load() != lists {
			t.Errorf("writes %v, and %d further listings", r.faults.Ops(), r.lists.Load()-lists)
		}
	})
}

func TestSkippedFilesAreSentOnlyAfterAChange(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1", "b=2", "sub/c=3", "~$a=x")
		existing := Existing{Dir: r.src, Selection: intake.Selection{Subdirectories: true}}
		if files, size, err := Survey(r.t.Context(), existing); files != 3 || size != 3 || err != nil {
			t.Errorf("found %d files with %d bytes: %v", files, size, err)
		}
		r.skip(existing)
		r.write("new=4")
		r.start()
		r.SetInbox(first, Inbox{ID: "disk"})
		r.write("a=1", "b=5")
		r.scan()
		r.want(first, "new=4", "b=5")
		r.wantReason("a", "skipped")
	})
}

func TestLongNamesAreSent(t *testing.T) {
	run(t, func(r *rig) {
		files := []string{strings.Repeat("n", 255) + "=1", strings.Repeat(strings.Repeat("d", 100)+"/", 3) + "a=2"}
		r.write(files...)
		r.start()
		r.cutPower(nil)
		r.want(first, files...)
	})
}

func TestExistingFilesFollowTheSettings(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a.csv=1", "final.tmp=2", "final.part=3", "other.tmp=4", "filtered.txt=5", strings.Repeat("deep/", spool.MaxDepth+2)+"b.csv=6")
		existing := Existing{
			Dir: r.src,
			Selection: intake.Selection{
				Subdirectories: true, Ignore: regexp.MustCompile("deep"), Final: regexp.MustCompile("final"), Filter: regexp.MustCompile("csv|tmp|part"),
			},
		}
		if files, _, err := Survey(r.t.Context(), existing); files != 3 || err != nil {
			t.Errorf("found %d files: %v", files, err)
		}
		var log bytes.Buffer
		r.must(SkipExisting(r.t.Context(), existing, &log))
		for name, want := range map[string]bool{"final.tmp": true, "final.part": true, "filtered.txt": true, "other.tmp": false} {
			if got := strings.Contains(log.String(), name); got != want {
				t.Errorf("%s is skipped: %t, want %t", name, got, want)
			}
		}
	})
}

func TestSurveyContinuesAfterAnUnreadableDirectory(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a/1=1", strings.Repeat("d/", spool.MaxDepth+2)+"2=2", "z/3=3")
		existing := Existing{Dir: r.src, Selection: intake.Selection{Subdirectories: true}}
		if files, _, err := Survey(r.t.Context(), existing); files != 2 || !errors.Is(err, ErrUnreadableDir) {
			t.Errorf("found %d files: %v", files, err)
		}
		if err := SkipExisting(r.t.Context(), existing, new(bytes.Buffer)); !errors.Is(err, ErrUnreadableDir) {
			t.Errorf("skipped only some files: %v", err)
		}
	})
}

// A write through a memory map may leave the times unchanged, so an open file is not trusted.
func TestFileThatIsOpenedDuringTheReadWaitsForItsWriter(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		open := sync.OnceValues(func() (*os.File, error) { return os.OpenFile(r.path("a"), os.O_WRONLY, 0) })
		r.onRead.Store(new(func(string) error { _, err := open(); return err }))
		r.start()
		r.want(first)
		f, err := open()
		r.must(errors.Join(err, f.Close()))
		r.scan()
		r.want(first, "a=1")
	})
}
