package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestModeOneWaitsWhileAllCollectorsAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		files := numbered("f", 600)
		b.drop(files...)
		b.advance(10 * time.Minute)
		if n := len(b.net.offersTo("a")) + len(b.net.offersTo("b")); n > 5000 {
			t.Errorf("%d offers in ten minutes to collectors that are down", n)
		}
		b.net.setResponder(nil)
		b.advance(2 * time.Minute)
		if n := len(b.net.received("a")) + len(b.net.received("b")); n != len(files) {
			t.Fatalf("%d arrived, want %d\n%s", n, len(files), b.dump())
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestUnassignedFilesAreSentAfterAChangeToModeAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 2000)
		b.drop(files...)
		b.advance(time.Minute)
		b.routes(to("c"), cluster("c", fsm.ModeAll, "a"))
		b.advance(time.Second)
		dead.Store(false)
		b.advance(10 * time.Minute)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

// The unassigned files must be noticed even if the only collector's queue is already full.
func TestUnassignedFilesAreNoticedAfterARestart(t *testing.T) {
	for range tier.Sample(t, 2, 10) { // the loops start in any order
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
			dead := b.unreachable("a")
			b.start()
			files := numbered("f", 600)
			b.drop(files...)
			b.advance(time.Minute)
			b.stop()
			b.start()
			b.advance(time.Minute)
			dead.Store(false)
			b.advance(time.Minute)
			b.wantHas("a", files...)
			b.wantEmpty()
			b.stop()
		})
	}
}

func TestFilesOfAnEmptyClusterAreStuckAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		b.drop(numbered("f", 100)...)
		b.advance(time.Minute)
		b.stop()
		b.r.Table = tableOf(cluster("c", fsm.ModeOne))
		b.start()
		b.advance(time.Minute)
		for _, q := range b.queues() {
			if q.Condition.Status != spool.StatusStuck || q.Depth.Files == 0 || q.Condition.Remedy == "" {
				t.Errorf("queue %+v, want it stuck", q)
			}
		}
		b.stop()
	})
}

// After a restart, a collector's queue may be so full that it takes no file. The unassigned files
// must still be counted.
func TestUnassignedFilesAreCountedAndDeliveredAfterRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 500)
		b.drop(files...)
		for range 8 {
			b.advance(5 * time.Second)
			b.stop()
			b.start()
		}
		b.advance(5 * time.Second)
		waiting := 0
		for _, q := range b.queues() {
			waiting += q.Depth.Files
			if q.Depth.Files > 0 && q.Condition.Status != spool.StatusWaiting {
				t.Errorf("%+v", q)
			}
		}
		if waiting != len(files) {
			t.Errorf("%d files wait, want %d\n%s", waiting, len(files), b.dump())
		}
		dead.Store(false)
		b.advance(30 * time.Second)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

// Each file finds both collectors idle. A fair choice is outside these bounds once in a million runs.
func TestModeOneSharesFilesEvenlyBetweenIdleCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.start()
		for _, file := range numbered("f", 600) {
			b.drop(file)
			b.advance(time.Second)
		}
		if n := len(b.net.received("a")); n < 240 || n > 360 {
			t.Errorf("a got %d files, and b got %d", n, len(b.net.received("b")))
		}
		b.wantEmpty()
		b.stop()
	})
}
