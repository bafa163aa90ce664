package delivery

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
)

// unreachable makes one collector unreachable while the result is true.
func (b *bench) unreachable(collector string) *atomic.Bool {
	var dead atomic.Bool
	dead.Store(true)
	b.net.set(refusesAt(collector, &dead))
	return &dead
}

// refusesAt makes one collector unreachable while down is true.
func refusesAt(collector string, down *atomic.Bool) func(string, link.Offer, bool) error {
	return func(to string, _ link.Offer, _ bool) error {
		if to == collector && down.Load() {
			return failWith(link.Refused, link.CodeUnreachable)
		}
		return nil
	}
}

// The sole collector of an all cluster leaves and another comes. Nobody has the files, but
// nobody says that the new one is to have them: they wait for a person.
func TestFilesOutliveTheirCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.Window = 1
		b.unreachable("a")
		b.start()
		files := numbered("f", 456)
		b.drop(files...)
		b.pass(40 * time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeAll, "d"))
		b.pass(2 * time.Minute)
		b.wantHas("d")
		if n, err := b.up.Count(t.Context(), "c@a"); n.Files != len(files) || err != nil {
			t.Fatalf("%+v wait, want %d (%v)", n, len(files), err)
		}
		got, err := b.up.Move(t.Context(), "c@a", "c@d", time.Now())
		if got.Files != len(files) || got.Left != 0 || err != nil {
			t.Fatalf("moved %+v (%v), want %d", got, err, len(files))
		}
		b.pass(time.Second)
		b.wantHas("d", files...)
		b.wantEmpty()
		b.stop()
	})
}

// A collector that moves to another cluster takes nothing of its old one along.
func TestFilesStayInTheirCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"), cluster("o", fsm.ModeOne, "x"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.pass(time.Minute)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "x"), cluster("o", fsm.ModeOne, "a"))
		b.pass(time.Minute)
		dead.Store(false)
		b.pass(time.Minute)
		b.wantHas("x", files...)
		b.wantHas("a")
		b.wantEmpty()
		b.stop()
	})
}

// A retried dead letter is for the collector that lacks it, whatever is reloaded
// meanwhile: the others published it under its old id.
func TestReloadLeavesARetryToItsCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if to == "a" {
				return failWith(link.Permanent, "too-large")
			}
			return nil
		})
		b.start()
		b.drop("one")
		b.pass(time.Minute)
		dead := b.unreachable("a")
		b.retry()
		b.pass(time.Minute)
		b.up.SetRoutes(b.r)
		b.pass(time.Minute)
		dead.Store(false)
		b.pass(time.Minute)
		b.wantHas("b", "one")
		b.wantHas("a", "one")
		b.wantEmpty()
		b.stop()
	})
}
