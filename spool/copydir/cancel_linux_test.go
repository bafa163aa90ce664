package copydir

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func (r *rig) cancel(want int, matches func(string) bool) {
	r.t.Helper()
	got, err := r.Cancel(r.t.Context(), Cancellation{Cluster: "c", Matches: matches, Before: time.Now()})
	if err != nil || got != want {
		r.t.Fatalf("cancelled %d files, %v; want %d", got, err, want)
	}
	synctest.Wait()
}

func TestCancelledFilesAreSentOnlyAfterAChangeOrAResend(t *testing.T) {
	run(t, func(r *rig) {
		r.startWithBuffer(1)
		r.write("first=0")
		r.scan()
		r.write("a=1", "b=2", "kept=3")
		r.scan()
		r.cancel(2, func(name string) bool { return name != "kept" })
		r.start()
		r.scan()
		r.want(first, "first=0", "kept=3")

		r.write("a=changed")
		r.scan()
		r.want(first, "a=changed")
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(f outbox.Archived) bool { return f.Name == "b" }}))
		r.settle()
		r.want(first, "b=2")
	})
}

func TestCancellationSparesOtherClusters(t *testing.T) {
	run(t, func(r *rig) {
		const other = "cc@other"
		r.startWithBuffer(1)
		routes := r.currentRoutes()
		routes.Targets["cc@"] = []string{other}
		routes.Listed["cc@"] = true
		routes.Listed[other] = true
		routes.Admit = func(intake.File) intake.File {
			return intake.File{To: []intake.Recipient{{Queue: "c@"}, {Queue: "cc@"}}}
		}
		r.SetRoutes(routes)
		r.write("first=0")
		r.scan()
		r.write("a=1")
		r.scan()
		r.cancel(1, func(string) bool { return true })
		r.want(first, "first=0")
		r.want(other, "first=0", "a=1")
	})
}

// cancelUnread cancels files that have no copy yet, because another file fills the buffer.
func (r *rig) cancelUnread(files ...string) {
	r.t.Helper()
	r.write("first=0")
	r.scan()
	r.write(files...)
	r.scan()
	r.cancel(len(files), func(string) bool { return true })
}

// changeCTime sets a mode until the ctime has changed too. That clock is real, and coarse.
func (r *rig) changeCTime(name string, mode os.FileMode) {
	dir, err := disk.Open(r.src)
	r.must(err)
	defer func() { r.must(dir.Close()) }()
	before, err := dir.Stat(name)
	r.must(err)
	for now := before; now.CTime.Equal(before.CTime); {
		r.must(os.Chmod(r.path(name), mode))
		now, err = dir.Stat(name)
		r.must(err)
	}
}

func TestCancelledFileIsKnownByItsContent(t *testing.T) {
	run(t, func(r *rig) {
		r.startWithBuffer(1)
		r.cancelUnread("mode=1", "touched=2", "edited=3")
		r.settle()
		r.stop()
		r.changeCTime("mode", 0o664)
		r.write("touched=2")
		before, err := os.Stat(r.path("edited"))
		r.must(err)
		r.write("edited=4")
		r.must(os.Chtimes(r.path("edited"), before.ModTime(), before.ModTime()))
		r.changeCTime("edited", 0o664)
		r.start()
		r.want(first, "first=0", "edited=4")
	})
}

func TestCancelledFileSurvivesAChmodBeforeItIsRead(t *testing.T) {
	run(t, func(r *rig) {
		r.startWithBuffer(1)
		r.onRead.Store(new(func(name string) error {
			if name == "first" {
				return nil
			}
			return syscall.EIO
		}))
		r.cancelUnread("mode=1", "edited=2")
		r.settle()
		r.stop()
		r.onRead.Store(nil)
		r.changeCTime("mode", 0o664)
		r.write("edited=3")
		r.start()
		r.want(first, "first=0", "edited=3")
	})
}

func TestCancelledFileOfATreeIsNotSentForItsExecutableBit(t *testing.T) {
	run(t, func(r *rig) {
		r.adjust = func(c *Config) {
			withTree(c)
			c.BufferBytes = minCost
		}
		r.start()
		r.accept(first, spool.AcceptsTree)
		r.cancelUnread("a=1")
		r.changeCTime("a", 0o755)
		r.scan()
		r.want(first, "first=0")
	})
}
