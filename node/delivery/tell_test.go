package delivery

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// While one collector of an all cluster is dead, the others are told marks that keep up with
// what they got: their ledgers need not remember it.
func TestMarksKeepUpWhileAnotherIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b", "dead"))
		b.unreachable("dead")
		b.start()
		for _, f := range numbered("f", 50) {
			b.drop(f)
			b.pass(time.Second)
		}
		for _, id := range []string{"a", "b"} {
			offers := b.net.offersTo(id)
			if len(offers) != 50 {
				t.Fatalf("%s was offered %d files, want 50", id, len(offers))
			}
			for i := 1; i < len(offers); i++ {
				before, err := spool.ParseID(offers[i-1].id)
				if err != nil {
					t.Fatal(err)
				}
				marks := offers[i].settled
				if len(marks) == 0 || marks[len(marks)-1].Epoch != before.Epoch || marks[len(marks)-1].Seq < before.Seq {
					t.Fatalf("%s got %s, and was then told %+v", id, offers[i-1].id, marks)
				}
			}
		}
		b.stop()
	})
}

// After a restart with files that wait for a dead collector, the others are offered nothing
// again, and are told that all is over of the run before.
func TestRestartOffersNothingAgainToTheLiving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b", "dead"))
		dead := b.unreachable("dead")
		b.start()
		files := numbered("f", 700)
		b.drop(files...)
		b.pass(10 * time.Second)
		b.stop()
		b.start()
		b.pass(time.Minute)
		for _, id := range []string{"a", "b"} {
			if n := len(b.net.offersTo(id)); n != len(files) {
				t.Errorf("%s was offered %d files, want each of %d once", id, n, len(files))
			}
		}
		b.drop("new")
		b.pass(time.Second)
		for _, id := range []string{"a", "b"} {
			offers := b.net.offersTo(id)
			marks := offers[len(offers)-1].settled
			if len(marks) == 0 || marks[0].Seq != spool.Closed {
				t.Errorf("%s was told %+v, want that the run before is closed", id, marks)
			}
		}
		dead.Store(false)
		b.pass(time.Minute)
		b.wantHas("dead", append(files, "new")...)
		b.wantEmpty()
		b.stop()
	})
}

// A person moves files of which nobody knows whether their collector took them. The next one
// is told that they may be duplicates.
func TestMoveTellsOfPossibleDuplicates(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"), cluster("d", fsm.ModeAll, "x"))
			b.net.set(func(to string, _ link.Offer, _ bool) error {
				if to == "a" {
					return failWith(link.Unknown, link.CodeCut)
				}
				return nil
			})
			b.start()
			b.drop("f")
			b.pass(time.Minute)
			if restart {
				b.stop()
				b.start()
			}
			if _, err := b.up.Move(t.Context(), "c@a", "d@x", time.Now()); err != nil {
				t.Fatal(err)
			}
			b.pass(time.Second)
			if offers := b.net.offersTo("x"); len(offers) != 1 || !offers[0].dup {
				t.Errorf("offers %+v, want one, marked", offers)
			}
			b.stop()
		})
	}
}

// SetDown may start the loop of a queue. Close waits for it, so that none outlives it.
func TestCloseWaitsForSetDown(t *testing.T) {
	b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
	b.start()
	closed := make(chan error, 1)
	b.up.mu.Lock() // as SetDown does
	go func() { closed <- b.up.Close(t.Context()) }()
	select {
	case err := <-closed:
		t.Error("Close returned while SetDown was at work", err)
		closed <- nil
	case <-time.After(100 * time.Millisecond):
	}
	b.up.mu.Unlock()
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// A file that waits for a reason of its own is told, although its collector works.
func TestReportTellsOfAFileThatFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "bad" {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		b.drop("bad")
		for _, f := range numbered("f", 60) {
			b.drop(f)
			b.pass(time.Second)
		}
		if st := b.target("a"); st.Condition.Status != spool.StatusWaiting || st.Condition.Reason == "" {
			t.Errorf("reported as %q (%s)", st.Condition.Status, st.Condition.Reason)
		}
		b.stop()
	})
}

// A file that can't be read waits for a person, also while its collector takes others.
func TestReportTellsOfAnUnreadableFile(t *testing.T) {
	q := newIdleQueue()
	q.dir = &directory{}
	q.schedule.Delay(&file{item: outbox.Item{Name: "secret"}, code: codeUnreadable, reason: "permission denied"}, time.Now())
	if c := (diagnosis{q, 1}).condition(); c.Status != spool.StatusStuck || !strings.Contains(c.Reason, "secret") || c.Remedy == "" {
		t.Errorf("reported as %+v", c)
	}
}
