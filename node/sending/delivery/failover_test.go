package delivery

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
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
		b := newFixture(t, to("c"), failingOver("c", fsm.ModeOne, "a", "b"))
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
		b := newFixture(t, to("one", "all"), failingOver("one", fsm.ModeOne, "x"), cluster("all", fsm.ModeAll, "z"))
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
		b.routes(to("one", "all"), failingOver("one", fsm.ModeOne, "x", "y"), cluster("all", fsm.ModeAll, "z"))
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

var (
	errLost        = failWith(link.Unknown, link.CodeCut)
	errUnreachable = failWith(link.Refused, link.CodeUnreachable)
)

// failing makes each listed collector fail every request with its error.
func (b *fixture) failing(errs map[string]error) {
	b.net.setResponder(func(to string, _ link.Offer, _ bool) error { return errs[to] })
}

// startInDoubt starts the uploader and leaves files in doubt at collector a, before the other
// collectors of the cluster join.
func (b *fixture) startInDoubt(cl fsm.Cluster, names ...string) {
	alone := cl
	alone.Collectors = cl.Collectors[:1]
	b.r.Table = tableOf(alone)
	b.failing(map[string]error{"a": errLost})
	b.drop(names...)
	b.start()
	b.advance(time.Second)
	b.routes(to("c"), cl)
}

// wantOneID checks that a collector was offered each file under one id only, and that no
// watermark had passed that id.
func (b *fixture) wantOneID(collector string) {
	b.t.Helper()
	ids, marks := map[string]string{}, map[uint64]uint64{}
	for _, o := range b.net.offersTo(collector) {
		if first, seen := ids[o.name]; seen && first != o.id {
			b.t.Fatalf("collector %s was offered %s as %s and as %s", collector, o.name, first, o.id)
		}
		ids[o.name] = o.id
		for _, m := range o.settled {
			marks[m.Epoch] = max(marks[m.Epoch], m.Seq)
		}
		if id, err := spool.ParseID(o.id); err != nil || id.Seq <= marks[id.Epoch] {
			b.t.Fatalf("collector %s was offered %s at or below its watermark (%v)", collector, o.id, err)
		}
	}
}

func TestFileKeepsItsIDAtEachCollector(t *testing.T) {
	for name, c := range map[string]struct {
		standIn error  // how b fails
		back    string // the collector that recovers
		restart bool
		flagged bool
	}{
		"back after the stand-in was unreachable": {errUnreachable, "a", false, false},
		"back after a restart":                    {errUnreachable, "a", true, false},
		"back from a stand-in in doubt":           {errLost, "a", false, true},
		"stand-in recovers":                       {errLost, "b", false, true},
		"stand-in recovers after a restart":       {errLost, "b", true, true},
	} {
		for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
			t.Run(name+"/"+string(mode), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := newFixture(t, to("c"))
					b.startInDoubt(failingOver("c", mode, "a", "b"), "f")
					errs := map[string]error{"a": errLost, "b": c.standIn}
					b.failing(errs)
					b.advance(2 * time.Minute)
					if len(b.net.offersTo("b")) == 0 {
						t.Fatal("the file did not fail over")
					}
					if c.restart {
						b.stop()
						b.start()
					}
					b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
						if to == c.back {
							return nil
						}
						return errs[to]
					})
					b.advance(2 * time.Minute)
					b.wantHas(c.back, "f")
					b.wantEmpty()
					b.wantOneID("a")
					b.wantOneID("b")
					if offers := b.net.offersTo(c.back); offers[len(offers)-1].dup != c.flagged {
						t.Errorf("possible duplicate is %t, want %t", !c.flagged, c.flagged)
					}
					b.stop()
				})
			})
		}
	}
}

// After a restart every queued file is in doubt. The backlog must still fail over in batches.
func TestBacklogInDoubtFailsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		cl := failingOver("c", fsm.ModeKey, "a", "b", "d")
		b.r.Table = tableOf(failingOver("c", fsm.ModeKey, "a"))
		b.failing(map[string]error{"a": errUnreachable})
		files := numbered("f", 300)
		b.drop(files...)
		if err := os.WriteFile(filepath.Join(b.dir, "large"), make([]byte, 2*schedule.MaxSmallSize), 0o644); err != nil {
			t.Fatal(err)
		}
		b.start()
		b.advance(time.Second)
		b.stop()
		b.r.Table = tableOf(cl)
		b.start()
		b.advance(fsm.DefaultFailoverAfter + 2*time.Second)
		b.wantEmpty()
		offers := slices.Concat(b.net.offersTo("b"), b.net.offersTo("d"))
		singles := 0
		for _, o := range offers {
			if !o.dup {
				t.Fatalf("%s is not flagged as a possible duplicate", o.name)
			}
			if !o.batch {
				singles++
			}
		}
		if len(offers) != len(files)+1 || singles > 3 {
			t.Errorf("%d offers, %d of them outside a batch, for %d files", len(offers), singles, len(files)+1)
		}
		b.stop()
	})
}

func TestStandInInDoubtGetsFailoverAfterToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		b.startInDoubt(failingOver("c", fsm.ModeOne, "a", "b", "d"), "f")
		first := ""
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if first == "" && to != "a" {
				first = to
			}
			if to == "a" || to == first {
				return errLost
			}
			return nil
		})
		b.advance(55 * time.Second)
		second := map[string]string{"b": "d", "d": "b"}[first]
		b.wantHas(second)
		b.advance(time.Minute)
		b.wantHas(second, "f")
		b.stop()
	})
}

func TestPermanentRejectionByAStandIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		b.startInDoubt(failingOver("c", fsm.ModeOne, "a", "b"), "f")
		b.failing(map[string]error{"a": errLost, "b": failWith(link.Permanent, "too-large")})
		b.advance(time.Minute)
		if dead := b.dead(); len(dead) != 1 || !strings.Contains(dead[0].Reason.Reason, "delivery to inbox b failed") {
			t.Errorf("dead letters: %+v", dead)
		}
		b.stop()
	})
}

func TestFailoverNever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		cl := cluster("c", fsm.ModeOne, "a", "b")
		cl.FailoverAfter = fsm.FailoverNever
		b.startInDoubt(cl, "doubt")
		b.failing(map[string]error{"a": failWith(link.Refused, "full")})
		others := numbered("f", 20)
		b.drop(others...)
		b.advance(time.Minute)
		if got := b.status("a"); !strings.Contains(got.Condition.Reason, "failover_after: never") || !strings.Contains(got.Condition.Remedy, "queue move c@a") {
			t.Errorf("reason %q, remedy %q", got.Condition.Reason, got.Condition.Remedy)
		}
		b.routes(to("c"), fsm.Cluster{Name: "c", Mode: cl.Mode, FailoverAfter: cl.FailoverAfter, Collectors: cl.Collectors[1:]})
		b.advance(8 * 24 * time.Hour)
		b.wantHas("b", others...)
		b.failing(nil)
		b.routes(to("c"), cl)
		b.advance(time.Minute)
		b.wantHas("a", "doubt")
		b.stop()
	})
}

func TestFileInDoubtWaitsForAPausedInbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		b.startInDoubt(cluster("c", fsm.ModeOne, "a", "b"), "doubt")
		b.failing(map[string]error{"a": failWith(link.Refused, link.CodePaused)})
		b.drop("certain")
		b.advance(time.Hour)
		b.wantHas("b", "certain")
		b.failing(nil)
		b.advance(time.Minute)
		b.wantHas("a", "doubt")
		b.stop()
	})
}

func TestPossibleDuplicatesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"))
		b.startInDoubt(failingOver("c", fsm.ModeOne, "a", "b"), "doubt")
		b.advance(time.Minute)
		b.failing(nil)
		b.drop("certain")
		b.advance(time.Minute)
		b.wantEmpty()
		if n := b.up.Totals().PossibleDuplicates; n != 1 {
			t.Errorf("%d possible duplicates, want 1", n)
		}
		b.stop()
	})
}

// An operator's command gives a file a new id, so even its own collector cannot recognize it.
func TestOperatorCommandsFlagAFileInDoubt(t *testing.T) {
	for name, command := range map[string]func(*fixture){
		"dead retry": func(b *fixture) {
			b.advance(2 * time.Minute)
			b.retry()
		},
		"queue move by the rules": func(b *fixture) {
			if _, err := b.up.Move(b.t.Context(), "c@a", "", time.Now()); err != nil {
				b.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"))
				b.cfg.MaxAge = time.Minute
				b.startInDoubt(cluster("c", fsm.ModeOne, "a"), "f")
				command(b)
				b.failing(nil)
				b.advance(40 * time.Second)
				b.wantHas("a", "f")
				if offers := b.net.offersTo("a"); !offers[len(offers)-1].dup {
					t.Error("the file is not flagged as a possible duplicate")
				}
				b.stop()
			})
		})
	}
}

// Collectors store ids of this epoch, so a change would publish files twice after an upgrade.
func TestStandInEpochIsStable(t *testing.T) {
	if got, want := standInEpoch("c@a", 7), uint64(0xc5732ddb0d0a8cbc); got != want {
		t.Errorf("got %#x, want %#x", got, want)
	}
}

// An inbox publishes a file, and its machine reboots before the receipt leaves.
func TestByDefaultFileInDoubtWaitsForAnInboxWithoutProcessed(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"))
			b.startInDoubt(cluster("c", mode, "a", "b"), "doubt")
			b.unreachable("a")
			others := numbered("f", 20)
			b.drop(others...)
			b.advance(time.Second)
			b.wantHas("b", others...)
			b.advance(time.Hour)
			b.wantHas("b", others...)
			if got := b.status("a"); got.Depth.Files != 1 || !strings.Contains(got.Condition.Remedy, "queue move c@a") {
				t.Errorf("%d files wait, with the remedy %q", got.Depth.Files, got.Condition.Remedy)
			}
			b.failing(nil)
			b.advance(time.Minute)
			b.wantHas("a", "doubt")
			b.wantEmpty()
			b.stop()
		})
	}
}
