package copydir

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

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
