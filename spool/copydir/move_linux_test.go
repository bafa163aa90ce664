package copydir

import (
	"errors"
	"math"
	"os"
	"testing"
	"testing/synctest"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestInterruptedMoveLosesAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	for step := range disktest.Steps(t, math.MaxInt, 23, 0) {
		var isComplete bool
		synctest.Test(t, func(t *testing.T) {
			t.Log("step", step)
			r := newRig(t)
			r.openOutbox = disk.Open
			r.targets = []string{first, second}
			r.write("sent=1")
			r.start()
			r.want(first, "sent=1")
			for _, version := range []string{"log=1", "log=12"} {
				r.write(version)
				r.scan()
			}
			former := []string{r.out}
			r.out = disktest.MemDir(t)
			if err := MoveOutbox(t.Context(), disk.Open, r.out, former); !errors.Is(err, spool.ErrLocked) {
				t.Fatalf("moving an open outbox: %v", err)
			}
			if r.cfg.Copies.withheld.Load() != 1 {
				t.Fatal("no copy is withheld")
			}
			r.stop()
			r.must(os.Remove(r.path("log")))
			r.faults.FailAt(step, disktest.ErrPowerCut)
			isComplete = MoveOutbox(t.Context(), r.faults.Open, r.out, former) == nil
			r.must(MoveOutbox(t.Context(), disk.Open, r.out, former))
			r.start()
			r.want(first, "log=1", "log=12")
			r.want(second, "sent=1", "log=1", "log=12")
			r.stop()
			if left, err := os.ReadDir(former[0]); len(left) > 0 || err != nil {
				t.Errorf("the former outbox has %v, %v", left, err)
			}
		})
		if isComplete || t.Failed() {
			break
		}
	}
}
