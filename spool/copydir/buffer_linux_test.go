package copydir

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

const (
	poolTarget = "c@"
	filmBytes  = 2 * minCost
)

// farm fakes the workers of the cluster c. Each queued file takes a slot, unless it counts as failed.
type farm struct {
	*rig
	slots, failed atomic.Int64
	isPlain       atomic.Bool // the inboxes are no workers
}

// startFarm starts a copier with one slot, and six files that each exceed its buffer.
func (r *rig) startFarm() *farm {
	f := &farm{rig: r}
	f.slots.Store(1)
	r.targets = []string{poolTarget}
	r.adjust = func(c *Config) {
		c.BufferBytes = minCost
		c.FreeSlots = func(string) int {
			return max(0, int(f.slots.Load()+f.failed.Load())-c.Outbox.CountHeld()[poolTarget])
		}
		c.EachFailedAtWorkers = func(_ string, visit func(int64)) bool {
			for range f.failed.Load() {
				visit(filmBytes)
			}
			return !f.isPlain.Load()
		}
	}
	for i := range 6 {
		r.write(fmt.Sprint("film-", i, "=", strings.Repeat("x", filmBytes)))
	}
	r.start()
	f.wantStaged(1, HeldByWorkers)
	return f
}

func (f *farm) wantStaged(files int, hold Hold) {
	f.t.Helper()
	f.settle()
	if got, s := f.box.CountHeld()[poolTarget], f.Status(); got != files || s.Hold != hold {
		f.t.Fatalf("%d files are staged, with the hold %d; want %d and %d", got, s.Hold, files, hold)
	}
}

func TestEachFreeSlotGetsOneFileBeyondTheBuffer(t *testing.T) {
	run(t, func(r *rig) {
		f := r.startFarm()
		f.slots.Store(4)
		f.wantStaged(4, HeldByWorkers)
		f.slots.Store(9)
		f.wantStaged(6, notHeld)
	})
}

func TestFreeSlotWaitsForSpaceOnTheDisk(t *testing.T) {
	run(t, func(r *rig) {
		f := r.startFarm()
		r.setFree(filmBytes)
		f.slots.Store(2)
		f.wantStaged(1, HeldByDisk)
		r.wantStatus("no full buffer", func(s Status) bool { return !s.IsBufferFull() })
		r.setFree(1 << 40)
		f.wantStaged(2, HeldByWorkers)
	})
}

func TestFilesThatFailAtAWorkerLeaveTheBuffer(t *testing.T) {
	run(t, func(r *rig) {
		f := r.startFarm()
		f.slots.Store(0)
		f.failed.Store(1)
		f.wantStaged(2, HeldByWorkers)

		r.setFree(filmBytes) // only the disk bounds the failed files
		f.failed.Store(2)
		f.wantStaged(2, notHeld)
		r.wantStatus("four files without space", func(s Status) bool {
			for why, count := range s.Waiting {
				if why.Code == intake.CodeNoSpace {
					return count.N == 4
				}
			}
			return false
		})
	})
}

func TestDeadLettersLeaveOnlyTheBufferOfWorkers(t *testing.T) {
	run(t, func(r *rig) {
		f := r.startFarm()
		f.slots.Store(0)
		r.reject(poolTarget)
		f.wantStaged(2, HeldByWorkers)

		f.isPlain.Store(true)
		f.slots.Store(9)
		r.reject(poolTarget)
		f.wantStaged(2, HeldByBuffer)
	})
}

// The free slots of other workers are of no use to a file that is meant for one collector, as in mode `all`.
func TestQueueOfOneCollectorIsNoPoolOfWorkers(t *testing.T) {
	pools := workerPools{
		freeSlots:  func(string) int { return 3 },
		eachFailed: func(string, func(int64)) bool { return true },
	}
	pools.forget()
	for target, want := range map[string]bool{poolTarget: true, "c@a": false} {
		if _, got := pools.of(target); got != want {
			t.Errorf("%s: got %t, want %t", target, got, want)
		}
	}
}
