//go:build unix

package delivery

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// newFaultyFixture is newFixture on a disk that can be made to fail.
func newFaultyFixture(t *testing.T, rules ruleset, cs ...fsm.Cluster) (*fixture, *disktest.Disk) {
	t.Helper()
	d := disktest.New(t)
	b := newFixture(t, rules, cs...)
	b.openDir = d.Open
	return b, d
}

// Files move to a new queue, and the sync of the move fails. They are sent from that queue once the
// disk works.
func TestFilesAreSentAfterAMoveThatFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := newFaultyFixture(t, to("c"), cluster("c", fsm.ModeKey, "a"))
		b.unreachable("a")
		b.start()
		b.drop("f")
		b.advance(10 * time.Second)
		var fails atomic.Int32
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "dirsync" && filepath.Base(op.Dir) == "c@b" && fails.Add(1) == 1 {
				return syscall.EIO
			}
			return nil
		})
		b.routes(to("c"), cluster("c", fsm.ModeKey, "a", "b"))
		b.advance(time.Minute)
		if fails.Load() == 0 {
			t.Fatal("the disk never failed")
		}
		b.wantHas("b", "f")
		b.wantEmpty()
		b.stop()
	})
}

// The status reports a failing disk for as long as it fails. Logging it is left to the reader of the
// status.
func TestFailingDiskIsReported(t *testing.T) {
	for name, fails := range map[string]func(op disktest.Op) bool{
		"cannot remove delivered files": func(op disktest.Op) bool { return op.Kind == "remove" && strings.HasSuffix(op.Dir, "queues/c@a") },
		"cannot store dead letters":     func(op disktest.Op) bool { return op.Kind == "create" && strings.HasSuffix(op.Dir, "dead/c@a") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, d := newFaultyFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
				var log strings.Builder
				b.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
				b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
					if o.Name == "bad" {
						return failWith(link.Permanent, "too-large")
					}
					return nil
				})
				b.start()
				b.drop("first")
				b.advance(time.Second)
				d.FailWhen(func(op disktest.Op) error {
					if fails(op) {
						return syscall.EIO
					}
					return nil
				})
				b.drop("good", "bad")
				b.advance(time.Hour)
				if strings.Contains(log.String(), name) {
					t.Errorf("the fault is logged:\n%.2000s", log.String())
				}
				if st := b.status("a"); st.Condition.Status != spool.StatusStuck || !strings.Contains(st.Condition.Reason, name) || !strings.Contains(st.Condition.Remedy, b.dir) {
					t.Errorf("reported as %q (%s; %s)", st.Condition.Status, st.Condition.Reason, st.Condition.Remedy)
				}
				d.FailWhen(nil)
				b.advance(time.Minute)
				if st := b.status("a"); st.Condition.Status != spool.StatusOK {
					t.Errorf("after it works again reported as %q (%s)", st.Condition.Status, st.Condition.Reason)
				}
				b.stop()
			})
		})
	}
}

func TestUnassignedFilesThatCannotMoveAreReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := newFaultyFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		var log strings.Builder
		b.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		dead := b.unreachable("a")
		b.start()
		b.drop(numbered("f", 40)...)
		b.advance(time.Minute)
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "rename" && strings.HasSuffix(op.Dir, "queues/c@") {
				return syscall.EIO
			}
			return nil
		})
		dead.Store(false)
		b.advance(tier.Sample(t, 90*time.Second, 10*time.Minute))
		unassigned := func() QueueStatus { return b.queues()[0] }
		if q := unassigned(); q.Name != "c@" || q.Condition.Status != spool.StatusStuck || !strings.Contains(q.Condition.Reason, "cannot distribute") || !strings.Contains(q.Condition.Remedy, b.dir) {
			t.Errorf("reported as %+v", q)
		}
		if n := strings.Count(log.String(), "\n"); n > 5 {
			t.Errorf("%d lines in the log:\n%.2000s", n, log.String())
		}
		d.FailWhen(nil)
		b.advance(time.Minute)
		if q := unassigned(); q.Condition.Status != spool.StatusOK {
			t.Errorf("after it works again reported as %+v", q)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestDeadLetterIsLoggedOnlyAfterItIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := newFaultyFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.cfg.MaxAge = time.Hour
		var log strings.Builder
		b.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		b.drop(numbered("f", 20)...)
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "create" && strings.Contains(op.Dir, "/dead/") {
				return syscall.ENOSPC
			}
			return nil
		})
		b.advance(time.Hour + 10*time.Minute)
		if strings.Contains(log.String(), "dead letter") {
			t.Errorf("the log reports queued files as dead letters:\n%.1000s", log.String())
		}
		b.stop()
	})
}

func TestVanishedFilesAreLoggedInOneLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		var log strings.Builder
		b.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		b.drop(numbered("f", 300)...)
		b.advance(time.Second)
		queue := filepath.Join(b.dir, ".relay", "queues", "c@a")
		if err := errors.Join(os.RemoveAll(queue), os.Mkdir(queue, 0o750)); err != nil {
			t.Fatal(err)
		}
		b.net.setResponder(nil)
		b.advance(time.Minute)
		if n := strings.Count(log.String(), "vanished"); n != 1 || !strings.Contains(log.String(), "files=300") {
			t.Errorf("%d lines for 300 files:\n%.1000s", n, log.String())
		}
		b.stop()
	})
}

// The files of an unreachable collector cannot be moved to another one. The move is retried after a
// delay, not in a busy loop.
func TestFailedReassignmentIsRetriedAfterADelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, d := newFaultyFixture(t, to("c"), cluster("c", fsm.ModeKey, "a"))
		b.unreachable("a")
		b.start()
		b.drop("f")
		b.advance(10 * time.Second)
		const maxAttempts = 100 // ends a busy loop, which would stop the bubble's clock
		var attempts atomic.Int32
		d.FailWhen(func(op disktest.Op) error {
			if op.Kind == "rename" && strings.HasSuffix(op.Dir, "queues/c@a") && attempts.Add(1) < maxAttempts {
				return syscall.EIO
			}
			return nil
		})
		b.routes(to("c"), cluster("c", fsm.ModeKey, "a", "b"))
		b.advance(10 * time.Second)
		if n, c := attempts.Load(), b.status("a").Condition; n < 5 || n > 50 || c.Status != spool.StatusStuck {
			t.Errorf("%d attempts in 10 s and %+v, want 5 to 50 and a stuck queue", n, c)
		}
		d.FailWhen(nil)
		b.advance(5 * time.Second)
		b.wantHas("b", "f")
		b.wantEmpty()
	})
}
