package delivery

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

var errObstructed = &link.Error{Outcome: link.Permanent, Status: 422, Code: link.CodeUnwritable, Obstacle: "gallery", Detail: "cannot write to gallery"}

// obstructs makes some collectors reject the names that begin with "bad" while the result is true.
func (b *fixture) obstructs(collectors string) *atomic.Bool {
	var on atomic.Bool
	on.Store(true)
	b.net.setResponder(func(to string, o link.Offer, _ bool) error {
		if strings.HasPrefix(o.Name, "bad") && strings.Contains(collectors, to) && on.Load() {
			return errObstructed
		}
		return nil
	})
	return &on
}

func TestUnwritableFilesDelayNoOthers(t *testing.T) {
	for _, cl := range []fsm.Cluster{cluster("c", fsm.ModeAll, "a"), cluster("c", fsm.ModeOne, "a"), cluster("c", fsm.ModeOne, "a", "b")} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cl)
			obstructed, names := b.obstructs("ab"), numbered("bad", 40)
			countReceived := func() int { return len(b.net.received("a")) + len(b.net.received("b")) }
			b.drop(names...)
			b.drop("good")
			b.start()
			b.advance(time.Second)
			dead := b.dead()
			if countReceived() != 1 || len(dead) != len(names) || dead[0].Reason.Obstacle != "gallery" || !b.status("a").Condition.OK() {
				t.Fatalf("got %d files and the dead letters %+v\n%s", countReceived(), dead, b.dump())
			}
			obstructed.Store(false)
			b.retry()
			b.advance(time.Second)
			if countReceived() != len(names)+1 {
				t.Errorf("got %d files after the retry", countReceived())
			}
			b.wantEmpty()
		})
	}
}

func TestUnwritableFilesGoToAnotherCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.obstructs("a")
		names := numbered("bad", 40)
		b.drop(names...)
		b.start()
		b.advance(time.Second)
		b.wantHas("b", names...)
		if len(b.net.offersTo("a")) == 0 {
			t.Error("the obstructed collector got no offer")
		}
	})
}

func TestDeadLetterNamesTheObstacleOfAStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		b.startInDoubt(cluster("c", fsm.ModeOne, "a", "b"), "bad")
		b.failing(map[string]error{"a": errLost, "b": errObstructed})
		b.advance(2 * time.Minute)
		if dead := b.dead(); len(dead) != 1 || dead[0].Reason.Obstacle != "gallery" {
			t.Errorf("got the dead letters %+v", dead)
		}
	})
}

func TestUnwritableFileKeepsItsPlaceInAnOrderedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeOne, "a"))
		obstructed := b.obstructs("a")
		b.drop("a", "bad", "c")
		b.start()
		b.advance(time.Hour)
		b.wantArrived("a", "a")
		if c := b.status("a").Condition; c.Code != spool.CodeBlocked || !strings.Contains(c.Reason, "gallery") {
			t.Errorf("got %+v", c)
		}
		obstructed.Store(false)
		b.advance(time.Hour)
		b.wantArrived("a", "a", "bad", "c")
	})
}

// An inbox of version 0.8.0 reports an obstacle as a disk error.
func TestDiskErrorOfAnInboxIsNotBlamedOnTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Transient, codeIO) })
		b.drop("file")
		b.start()
		b.advance(time.Minute)
		b.wantOnlyWaiting("only one of its directories")
	})
}
