package delivery

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
)

// In mode all, its files are kept. In the other modes, new files go to other collectors.
func TestPausedCollectorGetsNothing(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", mode, "a", "b"))
			b.start()
			paused := b.r
			paused.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition {
				if id == "a" {
					return spool.Waiting("", "paused", "")
				}
				return spool.Condition{}
			}
			b.up.SetRoutes(paused)
			files := numbered("f", 50)
			b.drop(files...)
			b.advance(time.Minute)
			if n := len(b.net.offersTo("a")); n > 0 {
				t.Errorf("%s: the paused collector was offered %d files", mode, n)
			}
			b.wantHas("b", files...)
			paused.Paused = nil
			b.up.SetRoutes(paused)
			b.advance(time.Minute)
			if mode == fsm.ModeAll {
				b.wantHas("a", files...)
			}
			b.wantEmpty()
			b.stop()
		})
	}
}

// The files wait in the unassigned queue, which has a pause of its own.
func TestPausedClusterKeepsItsFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.start()
		paused := b.r
		paused.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }
		b.up.SetRoutes(paused)
		files := numbered("f", 50)
		b.drop(files...)
		b.advance(time.Minute)
		if n, qs := len(b.net.offersTo("a")), b.queues(); n > 0 || len(qs) == 0 || qs[0].Depth.Files != len(files) || qs[0].Condition.Reason != "paused" {
			t.Errorf("%d offers; %+v", n, qs)
		}
		paused.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition {
			if id == "" {
				return spool.Waiting("", "paused", "")
			}
			return spool.Condition{}
		}
		b.up.SetRoutes(paused)
		b.advance(time.Minute)
		if n := len(b.net.offersTo("a")); n > 0 {
			t.Errorf("%d offers from the paused queue of the cluster", n)
		}
		paused.Paused = nil
		b.up.SetRoutes(paused)
		b.advance(time.Minute)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

func TestPausedUnassignedQueueHoldsNewFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.start()
		paused := b.r
		paused.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition {
			if id == "" {
				return spool.Waiting("", "paused", "")
			}
			return spool.Condition{}
		}
		b.up.SetRoutes(paused)
		b.drop("one")
		b.advance(time.Minute)
		if n := len(b.net.offersTo("a")); n > 0 {
			t.Errorf("%d offers have bypassed the empty unassigned queue", n)
		}
		b.stop()
	})
}
