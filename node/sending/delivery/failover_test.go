package delivery

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
)

func TestRefusedFilesMoveAtOnce(t *testing.T) {
	for _, code := range []string{link.CodeUnreachable, "unavailable", "full"} {
		t.Run(code, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
				b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
					if to == "a" {
						return failWith(link.Refused, code)
					}
					return nil
				})
				b.start()
				files := numbered("f", 300)
				b.drop(files...)
				b.advance(time.Second)
				b.wantHas("b", files...)
				b.wantEmpty()
				for _, o := range b.net.offersTo("b") {
					if o.dup {
						t.Fatalf("%s is flagged as a possible duplicate, but was refused", o.name)
					}
				}
				b.stop()
			})
		})
	}
}

// A collector that temporarily refuses one file stays healthy, but that file goes to another
// collector.
func TestIndividuallyRefusedFileMovesAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.net.setResponder(func(to string, o link.Offer, _ bool) error {
			if to == "a" && strings.HasSuffix(o.Name, "7") {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.advance(200 * time.Millisecond)
		if n := len(b.net.received("a")) + len(b.net.received("b")); n != len(files) {
			t.Errorf("%d of %d arrived at once", n, len(files))
		}
		b.stop()
	})
}

// Only the last of three healthy collectors accepts certain files. They reach it at once.
func TestRefusedFileTriesEachCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeKey, "a", "b", "d"))
		b.net.setResponder(func(to string, o link.Offer, _ bool) error {
			if to != "d" && strings.HasPrefix(o.Name, "big") {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		for i := range 20 {
			b.drop(append(numbered(fmt.Sprint("f", i, "-"), 50), fmt.Sprint("big", i))...)
			b.advance(time.Second)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestFileThatAllRefuseBacksOff(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", mode, "a", "b", "d"))
			b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
				if o.Name == "big" {
					return failWith(link.Refused, "full")
				}
				return nil
			})
			b.start()
			b.drop("big")
			for range 100 { // other files keep the collectors healthy
				b.drop(numbered("f", 20)...)
				b.advance(time.Second)
			}
			n := 0
			for _, id := range []string{"a", "b", "d"} {
				for _, o := range b.net.offersTo(id) {
					if o.name == "big" {
						n++
					}
				}
			}
			if n > 50 {
				t.Errorf("%s: offered %d times in 100 s", mode, n)
			}
			b.stop()
		})
	}
}

// After an unknown outcome, the file is retried at the same collector, also after a restart. It goes
// to another collector only after failover_after, flagged as a possible duplicate.
func TestFileInDoubtWaitsForFailoverAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		var first string
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if first == "" {
				first = to
			}
			if to == first {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		b.start()
		b.drop("f")
		b.advance(20 * time.Second)
		other := map[string]string{"a": "b", "b": "a"}[first]
		if n := len(b.net.offersTo(other)); n != 0 {
			t.Fatalf("offered to another after %d tries, before failover_after", n)
		}
		b.stop()
		// After the restart the collector is unreachable, which does not resolve the doubt
		// from the earlier run.
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if to == first {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		b.advance(20 * time.Second)
		if n := len(b.net.offersTo(other)); n != 0 {
			t.Fatal("offered to another too soon after a restart")
		}
		b.advance(40 * time.Second)
		b.wantHas(other, "f")
		offers := b.net.offersTo(other)
		if len(offers) != 1 || !offers[0].dup {
			t.Errorf("offers to the other: %+v, want one, flagged as a possible duplicate", offers)
		}
		b.wantEmpty()
		b.stop()
	})
}

// No new file wakes the new collector's queue, so the fail-over alone must get the files there.
func TestFilesFailOverToACollectorWithAnIdleQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("one", "all"), cluster("one", fsm.ModeOne, "x"), cluster("all", fsm.ModeAll, "z"))
		b.start()
		b.drop("first")
		b.advance(time.Second)
		b.wantHas("x", "first")
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if to == "x" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		files := numbered("f", 8)
		b.drop(files...)
		b.advance(5 * time.Second)
		b.routes(to("one", "all"), cluster("one", fsm.ModeOne, "x", "y"), cluster("all", fsm.ModeAll, "z"))
		b.advance(3 * fsm.DefaultFailoverAfter)
		b.wantHas("y", files...)
		b.wantEmpty()
		b.stop()
	})
}

func TestFilesOfABroadcastNeedNoSubstitutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.unreachable("a")
		b.start()
		b.drop("f")
		b.advance(time.Minute)
		h, err := b.up.find("c@a")
		if err != nil {
			t.Fatal(err)
		}
		if _, others := h.queue.failover.substitutes(time.Now()); len(others) > 0 || b.status("a").Depth.Files != 1 {
			t.Errorf("got the substitutes %v for %+v", others, b.status("a").Depth)
		}
		b.stop()
	})
}
