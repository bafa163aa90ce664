package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func (r *resident) awaitSpool(what string, holds func(httpapi.Spool) bool) {
	r.world.t.Helper()
	nodetest.Eventually(r.world.t, what, func() (bool, string) {
		s := r.Spools().Spools[0]
		return holds(s), fmt.Sprintf("%+v", s)
	})
}

func TestClosedDirectoryOfAnInboxConcernsOnlyItsFiles(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	t.Parallel()
	for key, settings := range map[string]string{"spool": "subdirectories: true", "copy": "subdirectories: true, copy_buffer: 1MiB"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			simnet.Test(t, func(t *testing.T) {
				r := newAccountRig(t, key, settings)
				in := r.inboxes[0]
				gallery := filepath.Join(in.dir, "in", "gallery")
				r.must(os.Mkdir(gallery, 0o555))
				r.write("gallery/large", 400_000) // it has a request of its own
				for i := range 24 {
					r.write(fmt.Sprint("gallery/2026/", i), 10)
				}
				r.wantOutcome(httpapi.WaitFailed, ignoreProgress)
				r.write("invoices/1", 1)
				in.awaitCopy("invoices/1", "x")

				r.sender.awaitSpool("the sender names the cause", func(s httpapi.Spool) bool {
					return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, `"gallery" (permission denied)`) &&
						strings.Contains(s.Remedy, "dead retry --all --code unwritable")
				})
				in.awaitSpool("the inbox names the cause", func(s httpapi.Spool) bool {
					return s.Status == httpapi.StatusStuck && strings.Contains(s.Reason, gallery+" (permission denied)")
				})

				r.must(os.Chmod(gallery, 0o755))
				r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
				in.awaitSpool("the inbox notices the repair", func(s httpapi.Spool) bool { return s.Status == httpapi.StatusOK })
			})
		})
	}
}

// withClosedDirectory runs a test for each kind of sender, after a distant inbox has rejected large files.
func withClosedDirectory(t *testing.T, test func(t *testing.T, r *accountRig, repair func())) {
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	t.Parallel()
	for key, settings := range map[string]string{"spool": "", "copy": "copy_buffer: 1MiB,"} {
		simnet.Run(t, key, func(t *testing.T) {
			r := newAccountRig(t, key, settings+" subdirectories: true, rate: 400KB/s, compress: never")
			gallery := filepath.Join(r.inboxes[0].dir, "in", "gallery")
			r.must(os.Mkdir(gallery, 0o555))
			r.Host(r.inboxes[0].name).SetDelay(100 * time.Millisecond)
			for i := range 8 {
				r.write(fmt.Sprint("gallery/", i), 400_000)
			}
			time.Sleep(2 * time.Minute)
			test(t, r, func() { r.must(os.Chmod(gallery, 0o755)) })
		})
	}
}

func TestRepairedDirectoryGetsItsFilesWithoutACommand(t *testing.T) {
	withClosedDirectory(t, func(t *testing.T, r *accountRig, repair func()) {
		r.sender.stop()
		r.sender.start()
		time.Sleep(time.Minute)
		host := r.Host(r.inboxes[0].name)
		host.TakeTraffic()
		before := r.outbox()
		for range 1200 {
			time.Sleep(150 * time.Millisecond) // less than a trial takes
			if s := r.outbox(); s.Status != httpapi.StatusStuck || s.Dead != before.Dead || s.Reason != before.Reason {
				t.Fatalf("got %+v, want %+v", s, before)
			}
		}
		if traffic := host.TakeTraffic(); traffic.Bytes >= 400_000 {
			t.Errorf("the trials have cost %+v", traffic)
		}
		repair()
		time.Sleep(80 * time.Second)
		if n, s := r.countArrived(r.files), r.outbox(); n < len(r.files) || s.Status != httpapi.StatusOK {
			t.Errorf("%d files have arrived; %+v", n, s)
		}
	})
}

func TestWaitTriesAClosedDirectory(t *testing.T) {
	withClosedDirectory(t, func(t *testing.T, r *accountRig, repair func()) {
		if state := r.wait(8*time.Second, ignoreProgress); state.Outcome() != httpapi.WaitFailed {
			t.Errorf("before the repair, got %+v", state)
		}
		repair()
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
	})
}

func TestWaitFailsForAClosedDirectoryOfAnUnreachableInbox(t *testing.T) {
	withClosedDirectory(t, func(t *testing.T, r *accountRig, _ func()) {
		r.Isolate(r.inboxes[0].name)
		if state := r.wait(12*time.Second, ignoreProgress); state.Outcome() != httpapi.WaitFailed {
			t.Errorf("got %+v", state)
		}
	})
}

func TestRetriedVersionDoesNotReplaceANewerVersion(t *testing.T) {
	withClosedDirectory(t, func(_ *testing.T, r *accountRig, repair func()) {
		repair()
		for name := range r.files {
			r.write(name, 1)
		}
		time.Sleep(2 * time.Minute)
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
	})
}

func TestFlushTriesAClosedDirectory(t *testing.T) {
	withClosedDirectory(t, func(t *testing.T, r *accountRig, repair func()) {
		repair()
		r.must(r.sender.flushInBackground(time.Minute)())
		if n := r.countArrived(r.files); n < len(r.files) {
			t.Errorf("%d files have arrived", n)
		}
	})
}

func TestLongTrialDelaysNoRepair(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root ignores permissions")
	}
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "subdirectories: true, rate: 20KB/s, compress: never")
		b, c := r.inboxes[0], r.inboxes[1]
		r.must(os.Mkdir(b.inboxPath("gallery"), 0o555))
		r.write("gallery/large", 2_000_000)
		r.write("lost", 1)
		time.Sleep(5 * time.Minute)
		r.must(os.Chmod(b.inboxPath("gallery"), 0o755))
		r.must(os.Remove(c.inboxPath("lost")))
		d := r.repairFor(time.Minute, ignoreProgress)
		if _, err := os.Stat(c.inboxPath("lost")); err != nil || d.Outcome != httpapi.WaitPending {
			t.Errorf("got %+v: %v", d, err)
		}
	})
}
