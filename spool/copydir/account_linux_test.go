package copydir

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func (r *rig) wantAccount(want Account) {
	r.t.Helper()
	if got := r.Status().Account; got != want {
		r.t.Fatalf("got the account %+v, want %+v", got, want)
	}
}

func (r *rig) dequeue(target string) (*outbox.Queue, []outbox.Item) {
	q, err := r.box.Queue(target)
	r.must(err)
	items, err := q.Dequeue(r.t.Context(), 1000)
	r.must(err)
	return q, items
}

func (r *rig) wantPassed(p *Checkpoint, want bool) {
	r.t.Helper()
	r.settle()
	s := p.State()
	if got := s.Barrier != nil && s.Barrier.IsPassed(); got != want {
		r.t.Fatalf("passed: %t, want %t; %+v", got, want, r.Status())
	}
}

func TestFileIsDeliveredOnlyWithEveryReceipt(t *testing.T) {
	run(t, func(r *rig) {
		r.targets = []string{first, second}
		r.write("a=1", "b=2", "c=3")
		r.startWithBuffer(2)
		r.want(first, "a=1", "b=2", "c=3")
		r.wantAccount(Account{ToGo: Amount{3, 3}})
		r.start()
		r.wantAccount(Account{ToGo: Amount{3, 3}})
		r.take(second)
		r.wantAccount(Account{Delivered: Amount{2, 2}, ToGo: Amount{1, 1}})
		r.settle()
		r.take(second)
		for _, version := range []string{"a=11", "a=111"} {
			r.write(version)
			r.scan()
		}
		r.must(os.Remove(r.path("b")))
		r.scan()
		r.wantAccount(Account{Delivered: Amount{1, 1}, ToGo: Amount{1, 3}})
	})
}

func TestRetainedCopyIsDeliveredUntilItIsReleased(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		q, items := r.dequeue(first)
		retained := q.Retain(items)
		r.wantAccount(Account{Delivered: Amount{1, 1}})
		q.Release([]*outbox.RetainedFile{&retained[0]})
		r.wantAccount(Account{ToGo: Amount{1, 1}})
	})
}

func TestRemovedDeadLetterNeverCountsAsDelivered(t *testing.T) {
	run(t, func(r *rig) {
		wantLasting := func(want Account) {
			r.t.Helper()
			r.wantAccount(want)
			r.settle()
			r.start()
			r.wantAccount(want)
		}
		r.write("a=1")
		r.start()
		q, items := r.dequeue(first)
		_, err := q.DeadLetter(r.t.Context(), items, make([]outbox.Reason, 1))
		r.must(err)
		wantLasting(Account{Failed: Amount{1, 1}})
		_, err = r.box.DeadLetters().Remove(r.t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true })
		r.must(err)
		wantLasting(Account{Discarded: Amount{1, 1}})
		r.wantReason("a", "was removed")
		r.must(r.Resend(r.t.Context(), Resend{Selects: func(outbox.Archived) bool { return true }}))
		r.settle()
		r.want(first, "a=1")
		wantLasting(Account{Delivered: Amount{1, 1}})
	})
}

func TestSkippedFilesAreLeftOut(t *testing.T) {
	run(t, func(r *rig) {
		r.write("old=1")
		r.skip(Existing{Dir: r.src})
		r.start()
		r.wantAccount(Account{Skipped: Amount{1, 1}})
		r.wantStatus("an example", func(s Status) bool { return s.LeftOut[reasonSkipped].Sample == "old" })
	})
}

func TestCheckpointFollowsAChangedFileButNoLaterFile(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startWithBuffer(1)
		r.write("b=1")
		p := r.NewCheckpoint()
		defer p.Close()
		r.wantPassed(p, false)
		for _, file := range []string{"b=22", "later=1"} {
			r.write(file)
			r.scan()
		}
		r.take(first)
		r.wantPassed(p, false)
		r.take(first)
		r.wantPassed(p, true)
		r.want(first, "later=1")
	})
}

func TestCheckpointCountsAFileThatIsDeletedTooEarly(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.startWithBuffer(1)
		r.write("b=1")
		p := r.NewCheckpoint()
		defer p.Close()
		r.settle()
		r.must(os.Remove(r.path("b")))
		r.want(first, "a=1")
		if s := p.State(); s.Lost != 1 {
			r.t.Errorf("got %+v", s)
		}
	})
}

func TestCheckpointFollowsRenamesAndMoves(t *testing.T) {
	run(t, func(r *rig) {
		r.start()
		r.write("a=1")
		p := r.NewCheckpoint()
		defer p.Close()
		r.must(os.Rename(r.path("a"), r.path("b")))
		r.wantPassed(p, false)
		q, items := r.dequeue(first)
		other, err := r.box.Queue(second)
		r.must(err)
		moved, _, err := q.Move(r.t.Context(), items, other)
		r.must(err)
		_, err = other.Count(r.t.Context())
		r.must(err)
		other.Return(moved...)
		r.wantPassed(p, false)
		r.want(second, "b=1")
		r.wantPassed(p, true)
	})
}

func TestVanishedCopyNeverCountsAsDelivered(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.want(first, "a=1")
		r.write("b=1")
		r.scan()
		r.must(os.Rename(r.src, r.src+".away")) // the copier now waits, and records the loss when it stops
		r.scan()
		copies, err := filepath.Glob(filepath.Join(r.out, ".relay", "queues", first, "*.b"))
		r.must(errors.Join(err, os.Remove(copies[0])))
		r.want(first)
		r.stop()
		r.must(os.Rename(r.src+".away", r.src))
		r.start()
		r.wantAccount(Account{Delivered: Amount{1, 1}, Discarded: Amount{1, 1}})
	})
}

func TestCheckpointAwaitsTheFilesOfAMountThatReturns(t *testing.T) {
	run(t, func(r *rig) {
		r.start()
		p := r.NewCheckpoint()
		defer p.Close()
		r.wantPassed(p, true)
		r.write("disk/a=1")
		r.submounts.Store("disk")
		r.scan()
		r.wantPassed(p, false)
		r.want(first, "disk/a=1")
		r.wantPassed(p, true)
	})
}

func (r *rig) drop(target string) error {
	q, items := r.dequeue(target)
	errs, err := q.Drop(r.t.Context(), items)
	return errors.Join(append(errs, err)...)
}

func TestDroppedCopyIsNotDeliveredAfterACrash(t *testing.T) {
	run(t, func(r *rig) {
		r.write("a=1")
		r.start()
		r.must(os.Rename(r.src, r.src+".away")) // the copier now waits, and writes nothing before the crash
		r.scan()
		r.must(r.drop(first))
		r.faults.CutPower()
		r.must(os.Rename(r.src+".away", r.src))
		r.cutPower(nil)
		r.wantAccount(Account{Discarded: Amount{1, 1}})

		r.must(r.Resend(r.t.Context(), Resend{Selects: func(outbox.Archived) bool { return true }}))
		r.settle()
		r.want(first, "a=1")
		r.cutPower(nil)
		r.wantAccount(Account{Delivered: Amount{1, 1}})
	})
}

func TestOnlyAFullDiskAllowsADropWithoutANote(t *testing.T) {
	for fault, want := range map[error]Account{syscall.EIO: {ToGo: Amount{1, 1}}, syscall.ENOSPC: {Discarded: Amount{1, 1}}} {
		t.Run(fault.Error(), func(t *testing.T) {
			run(t, func(r *rig) {
				r.write("a=1")
				r.start()
				r.faults.FailWhen(func(op disktest.Op) error {
					if op.Kind == "create" {
						return fault
					}
					return nil
				})
				if err := r.drop(first); (err != nil) != (want.ToGo.Files > 0) {
					r.t.Errorf("got %v", err)
				}
				r.settle()
				r.wantAccount(want)
			})
		})
	}
}
