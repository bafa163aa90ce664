package copydir

import (
	"bytes"
	"log/slog"
	"os"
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
