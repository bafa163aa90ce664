package delivery

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

// down returns an argument for SetDown.
func down(ids ...fsm.CollectorID) map[fsm.CollectorID]bool {
	out := map[fsm.CollectorID]bool{}
	for _, id := range ids {
		out[id] = true
	}
	return out
}

func TestDownCollectorGetsNothingUntilItResponds(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		t.Run(string(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", mode, "a", "b"))
				b.unreachable("a")
				b.start()
				b.up.SetDown(down("a"))
				files := numbered("f", 200)
				for some := range slices.Chunk(files, 25) {
					b.drop(some...)
					b.advance(time.Second)
				}
				b.wantHas("b", files...)
				if n := len(b.net.offersTo("a")); n != 0 {
					t.Errorf("%d files were offered to a, whose node is down", n)
				}
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

func TestDownCollectorThatRejectsAFileIsHealthy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Permanent, "too-large") })
		b.start()
		b.up.SetDown(down("a"))
		b.drop("one")
		b.advance(time.Second)
		if st := b.status("a"); st.State != StateOK {
			t.Errorf("a responds and is %s (%s)", st.State, st.Condition.Reason)
		}
		b.stop()
	})
}

func TestSetDownCopiesItsArgument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.start()
		ids := down("a")
		b.up.SetDown(ids)
		delete(ids, "a")
		b.up.SetDown(ids)
		if st := b.status("a"); st.State != StateOK {
			t.Errorf("a is %s (%s) after it was taken out of the set", st.State, st.Condition.Reason)
		}
		b.stop()
	})
}

func TestNewCollectorThatIsDownGetsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "b"))
		b.unreachable("a")
		b.start()
		b.up.SetDown(down("a"))
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: tableOf(cluster("c", fsm.ModeOne, "a", "b"))})
		files := numbered("f", 200)
		b.drop(files...)
		b.advance(time.Second)
		b.wantHas("b", files...)
		b.stop()
	})
}

// Files that were never offered move at once and are not flagged as duplicates. The file in flight
// stays, because the collector may have it.
func TestQueuedFilesLeaveADownCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.net.hang = map[string]bool{"a": true}
		b.start()
		files := numbered("f", 100)
		b.drop(files...)
		b.advance(100 * time.Millisecond)
		if n := b.status("a").Depth.Files - b.status("a").InFlight; n < 10 {
			t.Fatalf("%d files wait for a, want some", n)
		}
		b.up.SetDown(down("a"))
		b.advance(100 * time.Millisecond)
		if n := len(b.net.received("b")); n != len(files)-1 {
			t.Fatalf("b has %d files, want all but the one that a is being sent\n%s", n, b.dump())
		}
		for _, o := range b.net.offersTo("b") {
			if o.dup {
				t.Fatalf("%s is flagged as a possible duplicate, but was never offered", o.name)
			}
		}
		b.stop()
	})
}

// Delivery resumes as soon as gossip sees the node again, even after a long outage.
func TestFilesWaitForADownCollectorInModeAll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		dead := b.unreachable("a")
		b.start()
		b.up.SetDown(down("a"))
		files := numbered("f", 50)
		b.drop(files...)
		b.advance(10 * time.Minute)
		b.wantHas("b", files...)
		b.wantHas("a")
		dead.Store(false)
		b.up.SetDown(nil)
		b.advance(50 * time.Millisecond)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

// Gossip can be wrong, so the collector is probed and gets its share once it responds.
func TestDownCollectorThatRespondsIsUsed(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		t.Run(string(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", mode, "a", "b"))
				b.start()
				b.up.SetDown(down("a"))
				for range 20 { // in mode key, only some routing keys select collector a
					b.advance(time.Second)
					b.drop(numbered("probe"+time.Now().Format("0405")+"-", 4)...)
				}
				b.up.SetDown(down("a")) // repeating the same set has no effect
				b.advance(time.Second)
				before := len(b.net.received("a"))
				b.drop(numbered("f", 400)...)
				b.advance(time.Second)
				if n := len(b.net.received("a")) - before; n < 100 {
					t.Fatalf("a responds and got %d of 400 files\n%s", n, b.dump())
				}
				if st := b.status("a"); st.State != StateOK {
					t.Errorf("a responds and is %s (%s)", st.State, st.Condition.Reason)
				}
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

func TestDeliveryContinuesWhenGossipIsCutOff(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey} {
		t.Run(string(mode), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", mode, "a", "b"))
				b.start()
				b.up.SetDown(down("a", "b"))
				b.drop(numbered("f", 300)...)
				b.advance(time.Second)
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

// Files that wait for an unreachable collector move to one that only gossip considers failed, even if
// no new file arrives.
func TestWaitingFilesProbeADownCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.unreachable("b")
		b.start()
		b.up.SetDown(down("a"))
		files := numbered("f", 100)
		b.drop(files...)
		b.advance(2 * time.Minute)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

func TestNewCollectorThatGossipNeverSawIsProbed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "b"))
		b.start()
		b.up.SetDown(down("a"))
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.up.SetDown(down("a"))
		b.advance(10 * time.Second)
		b.drop(numbered("f", 400)...)
		b.advance(time.Second)
		if n := len(b.net.received("a")); n < 100 {
			t.Errorf("a has %d of 400 files", n)
		}
		b.stop()
	})
}

func TestStatusOfADownCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.unreachable("a")
		b.start()
		b.up.SetDown(down("a"))
		if st := b.status("a"); st.State != StateBackoff || !strings.Contains(st.Condition.Reason, "lost contact with its node") {
			t.Errorf("before the first probe: %s (%s)", st.State, st.Condition.Reason)
		}
		b.drop("one")
		b.advance(time.Second)
		if st := b.status("a"); st.State != StateBackoff || !strings.Contains(st.Condition.Reason, "injected by the test") {
			t.Errorf("after a failure: %s (%s), want the cause of the failure", st.State, st.Condition.Reason)
		}
		b.stop()
	})
}
