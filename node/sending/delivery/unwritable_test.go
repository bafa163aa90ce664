package delivery

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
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
		b.startInDoubt(failingOver("c", fsm.ModeOne, "a", "b"), "bad")
		b.failing(map[string]error{"a": errLost, "b": errObstructed})
		for i := 0; i < 1200 && len(b.dead()) == 0; i++ { // a trial soon returns the file to its queue
			b.advance(100 * time.Millisecond)
		}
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

func TestDiskErrorOfAnInboxIsNotBlamedOnTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Transient, codeIO) })
		b.drop("file")
		b.start()
		b.advance(time.Minute)
		b.wantOnlyWaiting("on the node of inbox a and follow the remedy")
	})
}

// retryUnwritable does what the start of a wait does.
func (b *fixture) retryUnwritable() {
	b.t.Helper()
	isDone := b.up.RetryUnwritable()
	b.advance(2 * time.Second)
	if !isDone() {
		b.t.Fatalf("the retry has no result\n%s", b.dump())
	}
}

// describeFailures returns what a failed trial must not change.
func (b *fixture) describeFailures() string {
	var letters []string
	for _, d := range b.dead() {
		letters = append(letters, fmt.Sprint(d.ID, d.Queue, d.Reason))
	}
	slices.Sort(letters)
	totals := b.up.Totals()
	return fmt.Sprint(letters, b.ob.Stats().Dead, b.ob.DeadLetters().Obstacles(), totals.DeadLetters, totals.Failures)
}

func TestFailedTrialsChangeNothingAndARepairNeedsNoCommand(t *testing.T) {
	for _, cl := range []fsm.Cluster{cluster("c", fsm.ModeAll, "a"), cluster("c", fsm.ModeOne, "a", "b"), cluster("c", fsm.ModeKey, "a", "b")} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cl)
			b.net.delay = 0 // no trial is in flight when the test looks
			names := numbered("bad", 20)
			b.obstructs("ab")
			b.drop(names...)
			b.start()
			b.advance(time.Second)
			b.stop()
			var log strings.Builder
			b.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
			b.start()
			before, offers := b.describeFailures(), len(b.net.offersTo("a"))
			b.advance(30 * time.Minute)
			if after := b.describeFailures(); after != before || log.Len() > 0 {
				t.Errorf("got %s, want %s; the log has %s", after, before, &log)
			}
			if n := len(b.net.offersTo("a")) - offers; n < 30 || n > 40*len(cl.Collectors) {
				t.Errorf("got %d trials in half an hour", n)
			}
			b.obstructs("b")
			b.advance(time.Minute)
			b.wantHas("a", names...)
			b.wantEmpty()
			if n := b.ob.Stats().Dead + len(b.ob.DeadLetters().Obstacles()); n > 0 {
				t.Errorf("dead letters are still counted\n%s", b.dump())
			}
		})
	}
}

// startObstructed returns a fixture whose collector has rejected the file "bad".
func startObstructed(t *testing.T, prepare func(*fixture)) *fixture {
	b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
	b.obstructs("a")
	b.drop("bad")
	prepare(b)
	b.start()
	b.advance(time.Second)
	return b
}

func TestDeadLetterStaysWhileItMayNotBeSent(t *testing.T) {
	for name, prevent := range map[string]func(*fixture){
		"unreachable": func(b *fixture) { b.unreachable("a") },
		"gone":        func(b *fixture) { b.routes(to("c"), cluster("c", fsm.ModeAll, "b")) },
		"paused": func(b *fixture) {
			b.r.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }
			b.up.SetRoutes(b.r)
		},
		"ordered": func(b *fixture) {
			b.stop()
			b.ordered = true
			b.start()
		},
		"too old": func(b *fixture) {
			b.stop()
			b.cfg.MaxAge = time.Second
			b.start()
			b.advance(time.Second)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := startObstructed(t, func(*fixture) {})
			b.obstructs("")
			prevent(b)
			b.retryUnwritable()
			b.advance(10 * time.Minute)
			if len(b.dead()) != 1 || len(b.net.offersTo("a")) != 1 {
				t.Errorf("%s: the file was retried\n%s", name, b.dump())
			}
		})
	}
}

func TestTrialsRarelyUploadALargeFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startObstructed(t, func(b *fixture) {
			if err := os.Truncate(filepath.Join(b.dir, "bad"), 1<<20); err != nil {
				t.Fatal(err)
			}
		})
		b.advance(6 * time.Hour)
		if uploads, reads := len(b.net.offersTo("a")), b.up.reader.hashed.Load(); uploads > 7 || reads > 2 {
			t.Errorf("the file was uploaded %d times and hashed %d times", uploads, reads)
		}
		b.obstructs("")
		b.retryUnwritable()
		b.wantEmpty()
	})
}

func TestTrialsKeepThePositionOfAFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		positions := map[spool.Position]int{}
		b := startObstructed(t, func(b *fixture) {
			b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
				if o.Name != "" {
					positions[o.Position]++
				}
				return errObstructed
			})
		})
		for range 3 {
			b.retryUnwritable()
			b.retryUnwritable()
			b.retry()
			b.advance(time.Second)
			b.stop()
			b.start()
		}
		if len(positions) != 1 || len(b.net.offersTo("a")) != 10 {
			t.Errorf("got the positions %v", positions)
		}
	})
}

func TestPartialRepairRevealsManyObstacles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := numbered("bad", maxTrials+20)
		b := startObstructed(t, func(b *fixture) { b.drop(names...) })
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			own := *errObstructed
			own.Obstacle = o.Name
			return &own
		})
		b.retryUnwritable()
		if slices.ContainsFunc(b.dead(), func(d outbox.Dead) bool { return d.Reason.Obstacle != d.Name }) {
			t.Error("a dead letter names the repaired obstacle")
		}
		b.obstructs("")
		b.retryUnwritable()
		b.wantHas("a", append(names, "bad")...)
	})
}

func TestRetryUnwritableEndsTheBackoffOfAnOrderedQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeOne, "a"))
		obstructed := b.obstructs("a")
		b.drop("bad", "c")
		b.start()
		b.advance(time.Hour)
		b.retryUnwritable()
		obstructed.Store(false)
		b.retryUnwritable()
		b.wantArrived("a", "bad", "c")
	})
}
