package delivery

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
)

// Files beyond MaxLoaded stay on disk, and all of them arrive when the collector returns.
func TestDeadCollectorDelaysOnlyItsOwnFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, byPrefix("other", "c"),
			cluster("c", fsm.ModeAll, "a", "b"), cluster("other", fsm.ModeAll, "o"))
		b.cfg.MaxLoaded = 1 // each collector gets the minimum
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if to == "b" {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		files, others := numbered("f", 2000), numbered("x", 100)
		b.drop(files...)
		b.drop(others...)
		b.advance(20 * time.Second)
		b.wantHas("a", files...)
		b.wantHas("o", others...)
		if held := b.up.loaded("b"); held > 2*schedule.MaxBatchFiles {
			t.Errorf("%d items in memory for the dead collector, want at most %d", held, 2*schedule.MaxBatchFiles)
		}
		b.net.setResponder(nil)
		b.advance(time.Minute)
		b.wantHas("b", files...)
		b.wantEmpty()
		if n := len(b.net.offersTo("a")); n != len(files) {
			t.Errorf("the healthy collector was offered %d items, want %d", n, len(files))
		}
		b.stop()
	})
}

// loaded returns the number of files in memory for a collector of cluster c.
func (u *Uploader) loaded(id fsm.CollectorID) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queueLocked("c", id)
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.loaded
}

// A collector that hangs neither delays later files for other clusters nor fills the memory.
func TestSlowCollectorDelaysOnlyItsOwnFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, byPrefix("other", "c"),
			cluster("c", fsm.ModeAll, "slow"), cluster("other", fsm.ModeAll, "o"))
		b.cfg.MaxLoaded = 1 // each collector gets the minimum
		b.net.hang = map[string]bool{"slow": true}
		others := numbered("x", 700)
		b.drop(numbered("f", 2000)...)
		b.drop(others...)
		b.start()
		b.advance(3 * time.Second)
		b.wantHas("o", others...)
		if held := b.up.loaded("slow"); held > 2*schedule.MaxBatchFiles {
			t.Errorf("%d items in memory for the slow collector, want at most %d", held, 2*schedule.MaxBatchFiles)
		}
		b.stop()
	})
}

// Some files are in memory for one dead collector and only on disk for the other. Each collector gets
// all files when it returns.
func TestTwoCollectorsDieInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.cfg.MaxLoaded = 1
		down := map[string]bool{"b": true}
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if down[to] {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		turn := func(id string, is bool) {
			b.net.mu.Lock()
			down[id] = is
			b.net.mu.Unlock()
		}
		b.start()
		first, second := numbered("f", 1200), numbered("g", 800)
		b.drop(first...)
		b.advance(20 * time.Second)
		b.wantHas("a", first...)
		turn("a", true)
		b.drop(second...)
		b.advance(20 * time.Second)
		turn("b", false)
		b.advance(2 * time.Minute)
		b.ob.Rescan()
		b.advance(2 * time.Minute)
		b.wantHas("b", append(first, second...)...)
		turn("a", false)
		b.advance(2 * time.Minute)
		b.wantHas("a", append(first, second...)...)
		b.wantEmpty()
		b.stop()
	})
}

func TestRestartKeepsIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Unknown, link.CodeCut) })
		b.start()
		b.drop("one", "two")
		b.advance(time.Minute)
		ids := map[string]string{}
		for _, o := range b.net.offersTo("a") {
			ids[o.name] = o.id
		}
		b.stop()
		b.net.setResponder(nil)
		b.start()
		b.advance(time.Minute)
		b.wantHas("a", "one", "two")
		b.wantEmpty()
		for _, o := range b.net.offersTo("a") {
			if ids[o.name] != o.id {
				t.Errorf("%s was offered as %s and as %s", o.name, ids[o.name], o.id)
			}
		}
		b.stop()
	})
}

// A Node.js collector never gets a batch and is reported as at-least-once. Any new collector gets a
// single file first.
func TestLegacyCollectorGetsSingleFiles(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c", "d"), cluster("c", fsm.ModeAll, "old"), cluster("d", fsm.ModeAll, "new"))
		b.net.legacy = map[string]bool{"old": true}
		b.start()
		files := numbered("f", 200)
		b.drop(files...)
		b.advance(time.Second)
		b.wantHas("old", files...)
		b.wantHas("new", files...)
		b.wantEmpty()
		for _, o := range b.net.offersTo("old") {
			if o.batch {
				t.Fatalf("%s went to the Node.js collector in a batch", o.name)
			}
		}
		offers := b.net.offersTo("new")
		if offers[0].batch || !slices.ContainsFunc(offers, func(o offered) bool { return o.batch }) {
			t.Errorf("first offer in a batch: %v; want one PUT, then batches", offers[0].batch)
		}
		if s := b.dump(); !b.status("old").AtLeastOnce || b.status("new").AtLeastOnce {
			t.Errorf("only the Node.js collector should be at-least-once:\n%s", s)
		}
		b.stop()
	})
}

func TestMaxAgeCreatesDeadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.MaxAge = time.Hour
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, "full") })
		b.start()
		b.drop("late")
		b.advance(50 * time.Minute)
		if dead := b.dead(); len(dead) != 0 {
			t.Fatalf("dead letters before max_age: %+v", dead)
		}
		b.advance(20 * time.Minute)
		dead := b.dead()
		if len(dead) != 1 || dead[0].Reason.Code != "max-age" || !strings.Contains(dead[0].Reason.Reason, "last error: injected by the test") {
			t.Fatalf("dead: %+v", dead)
		}
		b.stop()
	})
}

// A collector is killed in the middle of a batch. When it returns, it gets the files in the order of
// their claims.
func TestOrderSurvivesAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.start()
		b.drop("first")
		b.advance(time.Second)
		killed := false
		b.net.setResponder(func(_ string, _ link.Offer, batch bool) error {
			if killed = killed || batch; killed && !batch {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return failWith(link.Unknown, link.CodeCut)
		})
		b.drop(numbered("f", 100)...)
		b.advance(10 * time.Second)
		var order []string
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			order = append(order, o.Key)
			return nil
		})
		b.advance(time.Minute)
		b.wantEmpty()
		if !slices.IsSorted(order) {
			t.Errorf("sent in the order %v", order)
		}
		b.stop()
	})
}

func TestLoopWakesForADeadlineThatPassedDuringWork(t *testing.T) {
	begun := time.Now()
	meanwhile := begun.Add(time.Microsecond)
	for name, set := range map[string]func(q *queue){
		"end of a backoff": func(q *queue) { q.schedule.Suspect(meanwhile) },
		"retry of a load":  func(q *queue) { q.loadAt = meanwhile },
	} {
		q := newIdleQueue()
		q.loaded = 1
		set(q)
		if q.sleepTime(begun) == 0 {
			t.Errorf("%s: the loop sleeps forever", name)
		}
	}
}

// A failing collector gets a file for a trial only after its requests have ended. Otherwise that file
// would bounce between it and the other collectors.
func TestFailingCollectorWithRequestsInFlightGetsNoFile(t *testing.T) {
	q := newIdleQueue()
	q.schedule.Fail(time.Now().Add(-time.Minute), schedule.Failure{})
	if n, _ := q.capacity(time.Now(), false, false); n != 1 {
		t.Errorf("capacity is %d, want 1 for a trial", n)
	}
	q.schedule.Borrow([]*file{{}}, 0)
	if n, _ := q.capacity(time.Now(), false, false); n != 0 {
		t.Errorf("capacity is %d, want 0 while a request is in flight", n)
	}
	if n, _ := q.capacity(time.Now(), false, true); n != 1 {
		t.Errorf("capacity is %d, want 1 because no other collector is available", n)
	}
}

// If Close canceled the request, the file would be in doubt and might go to another collector after
// the next start.
func TestCloseWaitsForACollectorThatLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		net := newGateNet(b.net)
		b.startWith(net.open)
		b.drop("f")
		b.advance(time.Second)
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: tableOf(cluster("c", fsm.ModeAll, "b"))})
		b.advance(time.Second)
		time.AfterFunc(500*time.Millisecond, func() { close(net.gate) })
		b.stop() // waits for a second
		if n := net.canceled.Load(); n != 0 {
			t.Errorf("%d requests were canceled", n)
		}
	})
}

// SetDown may start the loop of a queue. Close waits for SetDown, so that no loop outlives the
// uploader.
func TestCloseWaitsForSetDown(t *testing.T) {
	b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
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
