package delivery

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

func TestOneUsesEachCollectorAndEachFileOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.start()
		b.drop(numbered("f", 400)...)
		b.pass(time.Second)
		a, c := len(b.net.got("a")), len(b.net.got("b"))
		if a+c != 400 || a < 100 || c < 100 {
			t.Fatalf("a has %d, b has %d of 400", a, c)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestOneRefusedGoesToAnotherAtOnce(t *testing.T) {
	for _, code := range []string{link.CodeUnreachable, "unavailable", "full"} {
		t.Run(code, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
				b.net.set(func(to string, _ link.Offer, _ bool) error {
					if to == "a" {
						return failWith(link.Refused, code)
					}
					return nil
				})
				b.start()
				files := numbered("f", 300)
				b.drop(files...)
				b.pass(time.Second)
				b.wantHas("b", files...)
				b.wantEmpty()
				for _, o := range b.net.offersTo("b") {
					if o.dup {
						t.Fatalf("%s is marked as a possible duplicate, but was surely refused", o.name)
					}
				}
				b.stop()
			})
		})
	}
}

// A collector that takes other files but refuses this one for the moment keeps
// its good name; the file goes to another all the same.
func TestOneRefusesASingleFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.net.set(func(to string, o link.Offer, _ bool) error {
			if to == "a" && strings.HasSuffix(o.Name, "7") {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.pass(200 * time.Millisecond)
		if n := len(b.net.got("a")) + len(b.net.got("b")); n != len(files) {
			t.Errorf("%d of %d arrived at once", n, len(files))
		}
		b.stop()
	})
}

// Of three collectors only the last takes some files. They get there at once, although the
// other two take all others.
func TestRefusedFileTriesEachCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeKey, "a", "b", "d"))
		b.net.set(func(to string, o link.Offer, _ bool) error {
			if to != "d" && strings.HasPrefix(o.Name, "big") {
				return failWith(link.Refused, "full")
			}
			return nil
		})
		b.start()
		for i := range 20 {
			b.drop(append(numbered(fmt.Sprint("f", i, "-"), 50), fmt.Sprint("big", i))...)
			b.pass(time.Second)
		}
		b.wantEmpty()
		b.stop()
	})
}

// A file that every collector refuses for the moment is offered less and less often.
func TestFileThatAllRefuseBacksOff(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, to("c"), cluster("c", mode, "a", "b", "d"))
			b.net.set(func(_ string, o link.Offer, _ bool) error {
				if o.Name == "big" {
					return failWith(link.Refused, "full")
				}
				return nil
			})
			b.start()
			b.drop("big")
			for range 100 { // the collectors take others all the time
				b.drop(numbered("f", 20)...)
				b.pass(time.Second)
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

// Unknown outcome: the same collector again, also after a restart; another only
// after failover_after, and then marked.
func TestOneUnknownOutcomeStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		var first string
		b.net.set(func(to string, _ link.Offer, _ bool) error {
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
		b.pass(20 * time.Second)
		other := map[string]string{"a": "b", "b": "a"}[first]
		if n := len(b.net.offersTo(other)); n != 0 {
			t.Fatalf("offered to another after %d tries, before failover_after", n)
		}
		b.stop()
		// After the restart the collector is down, which says nothing about what
		// became of the item in the run before.
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if to == first {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		b.pass(20 * time.Second)
		if n := len(b.net.offersTo(other)); n != 0 {
			t.Fatal("offered to another too soon after a restart")
		}
		b.pass(40 * time.Second)
		b.wantHas(other, "f")
		offers := b.net.offersTo(other)
		if len(offers) != 1 || !offers[0].dup {
			t.Errorf("offers to the other: %+v, want one, marked", offers)
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestKeyKeepsFilesTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := cluster("c", fsm.ModeKey, "a", "b", "c3")
		cl.Key = regexp.MustCompile(`^([a-z]+)-`)
		b := newBench(t, to("c"), cl)
		b.start()
		for _, k := range []string{"ape", "bee", "cat", "dog", "eel", "fox", "gnu"} {
			b.drop(k+"-1", k+"-2", k+"-3")
		}
		b.pass(time.Second)
		home := map[string]string{}
		for _, c := range []string{"a", "b", "c3"} {
			for _, content := range b.net.got(c) {
				key, _, _ := strings.Cut(content, "-")
				if h := home[key]; h != "" && h != c {
					t.Fatalf("key %s is at %s and at %s", key, h, c)
				}
				home[key] = c
			}
		}
		if len(home) != 7 {
			t.Fatalf("%d keys arrived, want 7", len(home))
		}
		b.wantEmpty()
		b.stop()
	})
}

// Rendezvous hashing moves only the keys of the collector that went.
func TestKeyMovesOnlyWithItsCollector(t *testing.T) {
	all := []fsm.CollectorID{"a", "b", "c", "d"}
	moved, stayed := 0, 0
	for _, key := range numbered("k", 1000) {
		before, after := slices.MinFunc(all, routing.Prefer(key)), slices.MinFunc(all[:3], routing.Prefer(key))
		switch {
		case before == "d":
			moved++
		case before != after:
			t.Fatalf("key %s moved from %s to %s", key, before, after)
		default:
			stayed++
		}
	}
	if moved < 150 || moved > 350 {
		t.Errorf("%d of 1000 keys were at one of four collectors", moved)
	}
}

// All collectors of a one cluster down: nothing is lost, and nothing spins.
func TestOneWithAllDownWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		files := numbered("f", 600)
		b.drop(files...)
		b.pass(10 * time.Minute)
		if n := len(b.net.offersTo("a")) + len(b.net.offersTo("b")); n > 5000 {
			t.Errorf("%d offers in ten minutes to collectors that are down", n)
		}
		b.net.set(nil)
		b.pass(2 * time.Minute)
		if n := len(b.net.got("a")) + len(b.net.got("b")); n != len(files) {
			t.Fatalf("%d arrived, want %d\n%s", n, len(files), b.state())
		}
		b.wantEmpty()
		b.stop()
	})
}
