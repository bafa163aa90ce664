package delivery

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// draining returns cl with the given collectors in the draining state.
func draining(cl fsm.Cluster, ids ...fsm.CollectorID) fsm.Cluster {
	cl.Collectors = slices.Clone(cl.Collectors)
	for i, c := range cl.Collectors {
		if slices.Contains(ids, c.ID) {
			cl.Collectors[i].State = fsm.StateDraining
		}
	}
	return cl
}

// A draining collector gets the files that were claimed before the drain, also after a restart.
func TestDrainingCollectorGetsOnlyEarlierFiles(t *testing.T) {
	for _, after := range []string{"the drain alone", "another member", "a restart", "a restart without a table"} {
		t.Run(after, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
				b.cfg.MaxLoaded = 1
				dead := b.unreachable("a")
				b.start()
				old := numbered("f", 400)
				b.drop(old...)
				b.advance(10 * time.Second)
				b.routes(to("c"), draining(cluster("c", fsm.ModeAll, "a", "b"), "a"))
				b.advance(time.Second)
				switch after {
				case "another member":
					b.routes(to("c"), draining(cluster("c", fsm.ModeAll, "a", "b", "d"), "a"))
				case "a restart":
					b.stop()
					b.start()
				case "a restart without a table":
					table := b.r.Table
					b.stop()
					b.r.Table = fsm.Table{}
					b.start()
					b.advance(time.Second)
					b.r.Table = table
					b.up.SetRoutes(b.r)
				}
				fresh := numbered("new", 50)
				b.drop(fresh...)
				b.advance(10 * time.Second)
				dead.Store(false)
				b.advance(time.Minute)
				b.wantHas("a", old...)
				b.wantHas("b", append(slices.Clone(old), fresh...)...)
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

// In modes one and key, queued files are delivered even if all collectors are draining. A new file
// stays in the outbox.
func TestDrainingCollectorEmptiesItsQueue(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		for _, after := range []string{"the drain alone", "a reload", "a restart"} {
			t.Run(string(mode)+" "+after, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newFixture(t, to("c"), cluster("c", mode, "a"))
					dead := b.unreachable("a")
					b.start()
					b.drop("old")
					b.advance(10 * time.Second)
					b.routes(to("c"), draining(cluster("c", mode, "a"), "a"))
					b.advance(10 * time.Second)
					switch after {
					case "a reload":
						b.up.SetRoutes(Routes{Rules: to("c"), Table: b.r.Table})
					case "a restart":
						b.stop()
						b.start()
					}
					b.drop("new")
					b.advance(10 * time.Second)
					dead.Store(false)
					b.advance(time.Minute)
					b.wantHas("a", "old")
					if left := b.remaining(); !slices.Equal(left, []string{"new"}) {
						t.Errorf("left in the outbox: %v, want the new file", left)
					}
					b.stop()
				})
			})
		}
	}
}

func TestRefusedFileDoesNotMoveToADrainingCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), draining(cluster("c", fsm.ModeOne, "a", "b"), "a"))
		dead := b.unreachable("b")
		b.start()
		b.drop(numbered("f", 20)...)
		b.advance(time.Minute)
		dead.Store(false)
		b.advance(time.Minute)
		b.wantHas("a")
		b.wantHas("b", numbered("f", 20)...)
		b.stop()
	})
}

func TestFilesWaitForTheEndOfDraining(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), draining(cluster("c", fsm.ModeOne, "a"), "a"))
		b.start()
		b.drop("new")
		b.advance(time.Minute)
		b.wantHas("a")
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a"))
		b.advance(time.Second)
		b.wantHas("a", "new")
		b.wantEmpty()
		b.stop()
	})
}
