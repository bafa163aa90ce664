package copydir

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
)

func TestDeletionOfAPostponedFileIsReported(t *testing.T) {
	run(t, func(r *rig) {
		r.write("unreadable=1", "sub/a=2")
		r.onRead.Store(new(func(string) error { return syscall.EIO }))
		r.start()
		r.must(os.Remove(r.path("unreadable")))
		r.scan()
		r.scan()
		r.wantStatus("a missed file", func(s Status) bool { return s.Missed.N == 1 })
		r.wantReason("unreadable", "deleted")
	})
}

func TestDeletionIsReportedWhileTheInboxIsOffline(t *testing.T) {
	run(t, func(r *rig) {
		var log bytes.Buffer
		r.adjust = func(c *Config) {
			c.BufferBytes, c.Intake.Subdirectories, c.Logger = minCost, false, slog.New(slog.NewTextHandler(&log, nil))
		}
		r.write("queued=1", "sub/a=1")
		r.start()
		r.write("lost=2", "restored=3")
		r.scan()
		for _, name := range []string{"queued", "lost", "restored"} {
			r.must(os.Remove(r.path(name)))
		}
		r.scan()
		r.scan()
		r.wantStatus("two missed files", func(s Status) bool { return s.Missed.N == 2 })
		r.write("restored=3")
		r.scan()
		r.want(first, "queued=1", "restored=3")
		r.wantStatus("one missed file", func(s Status) bool { return s.Missed.N == 1 })
		if r.stop(); strings.Count(log.String(), "name=lost") != 1 {
			t.Errorf("want the name once in the log:\n%s", &log)
		}
	})
}

func TestMissingMountBelowHoldsOnlyItsFiles(t *testing.T) {
	run(t, func(r *rig) {
		r.submounts.Store("nas .snapshot")
		r.write("nas/sent=1")
		r.startWithBuffer(1)
		r.write("nas/due=2")
		r.scan()

		r.submounts.Store("")
		r.must(os.RemoveAll(r.path("nas")))
		r.write("nas/sent=underneath the mount", "nas2/a=3")
		r.start()
		r.want(first, "nas/sent=1", "nas2/a=3")
		r.wantStatus("only a missing mount", func(s Status) bool { return slices.Equal(s.Unmounted, []string{"nas"}) && s.Missed.N == 0 })

		r.write("nas/sent=1", "nas/due=2")
		r.submounts.Store("nas")
		r.scan()
		r.want(first, "nas/due=2")
		r.wantStatus("no missing mount", func(s Status) bool { return len(s.Unmounted) == 0 })

		r.submounts.Store("")
		r.write("nas/local=4")
		r.scan()
		r.want(first)
		r.must(os.Remove(filepath.Join(r.out, SubmountsPath)))
		r.scan()
		r.want(first, "nas/local=4")
	})
}

func TestEmptyDirectoryKeepsItsBacklog(t *testing.T) {
	run(t, func(r *rig) {
		r.write("d/queued=1")
		r.startWithBuffer(1)
		r.write("d/due=2")
		r.scan()
		r.must(os.RemoveAll(r.path("d")))
		r.scan()
		r.scan()
		r.want(first, "d/queued=1")
		r.wantStatus("a backlog and no deletion", func(s Status) bool { return s.IsEmpty && s.Backlog.Files == 1 && s.Missed.N == 0 })
		r.write("d/queued=1", "d/due=2")
		r.scan()
		r.want(first, "d/due=2")
	})
}
