package delivery

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestAllGivesEveryCollectorACopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.pass(time.Second)
		b.wantHas("a", files...)
		b.wantHas("b", files...)
		b.wantEmpty()
		b.stop()
	})
}

// A dead collector of an all cluster holds up only what is for it, however
// much that is: beyond the window it is on disk only, and all of it arrives once the
// collector is back.
func TestDeadCollectorHoldsUpOnlyItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, byPrefix("other", "c"),
			cluster("c", fsm.ModeAll, "a", "b"), cluster("other", fsm.ModeAll, "o"))
		b.cfg.Window = 1 // the least: one batch per collector
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if to == "b" {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		files, others := numbered("f", 2000), numbered("x", 100)
		b.drop(files...)
		b.drop(others...)
		b.pass(20 * time.Second)
		b.wantHas("a", files...)
		b.wantHas("o", others...)
		if held := b.up.held("b"); held > 2*schedule.MaxBatchFiles {
			t.Errorf("%d items in memory for the dead collector, want at most %d", held, 2*schedule.MaxBatchFiles)
		}
		b.net.set(nil)
		b.pass(time.Minute)
		b.wantHas("b", files...)
		b.wantEmpty()
		if n := len(b.net.offersTo("a")); n != len(files) {
			t.Errorf("the healthy collector was offered %d items, want %d", n, len(files))
		}
		b.stop()
	})
}

// held counts the files in memory for a collector of cluster c.
func (u *Uploader) held(id fsm.CollectorID) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	q := u.queueLocked("c", id)
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.loaded
}

// A collector that takes files but hardly gets on holds up neither the files of
// other clusters behind its own in the directory, nor the memory.
func TestSlowCollectorHoldsUpOnlyItsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, byPrefix("other", "c"),
			cluster("c", fsm.ModeAll, "slow"), cluster("other", fsm.ModeAll, "o"))
		b.cfg.Window = 1 // the least: one batch per collector
		b.net.hang = map[string]bool{"slow": true}
		others := numbered("x", 700)
		b.drop(numbered("f", 2000)...)
		b.drop(others...)
		b.start()
		b.pass(3 * time.Second)
		b.wantHas("o", others...)
		if held := b.up.held("slow"); held > 2*schedule.MaxBatchFiles {
			t.Errorf("%d items in memory for the slow collector, want at most %d", held, 2*schedule.MaxBatchFiles)
		}
		b.stop()
	})
}

func TestRestartKeepsIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Unknown, link.CodeCut) })
		b.start()
		b.drop("one", "two")
		b.pass(time.Minute)
		ids := map[string]string{}
		for _, o := range b.net.offersTo("a") {
			ids[o.name] = o.id
		}
		b.stop()
		b.net.set(nil)
		b.start()
		b.pass(time.Minute)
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

func TestUnknownClusterStaysUntilItIsThere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		byEnding := ruleset{func(name string) []fsm.ClusterName {
			return map[string][]fsm.ClusterName{".a": {"none"}, ".b": {"empty"}, ".x": {"c"}}[filepath.Ext(name)]
		}, nil}
		b := newBench(t, byEnding, cluster("c", fsm.ModeAll, "a"), cluster("empty", fsm.ModeAll))
		b.start()
		b.drop("1.a", "2.b", "3.n", "4.x")
		b.pass(time.Second)
		b.wantHas("a", "4.x")
		for _, reason := range []string{"cluster none is unknown", "cluster empty has no collectors"} {
			if s := b.state(); !strings.Contains(s, reason) {
				t.Errorf("%q is not told:\n%s", reason, s)
			}
		}
		b.routes(byEnding, cluster("none", fsm.ModeAll, "n"), cluster("empty", fsm.ModeAll, "e"), cluster("c", fsm.ModeAll, "a"))
		b.pass(time.Second)
		b.wantHas("n", "1.a")
		b.wantHas("e", "2.b")
		if left := b.left(); len(left) != 1 || left[0] != "3.n" {
			t.Errorf("left %v, want only 3.n", left)
		}
		b.stop()
	})
}

// New rules hold for what is claimed from then on. What is in a queue stays there.
func TestNewRulesMoveNothingThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("old"), cluster("old", fsm.ModeAll, "a"), cluster("new", fsm.ModeAll, "n"))
		dead := b.unreachable("a")
		b.start()
		b.drop("before")
		b.pass(time.Second)
		b.up.SetRoutes(Routes{Rules: to("new"), Table: b.r.Table})
		b.drop("after")
		b.pass(time.Minute)
		b.wantHas("n", "after")
		dead.Store(false)
		b.pass(time.Second)
		b.wantHas("a", "before")
		b.wantEmpty()
		b.stop()
	})
}

// What waits for a collector that left the table stays, is shown, and is delivered when it
// returns, also after a restart. The others go on.
func TestFilesWaitForACollectorThatLeft(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
			b.cfg.Window = 1
			dead := b.unreachable("b")
			b.start()
			files := numbered("f", 700)
			b.drop(files...)
			b.pass(5 * time.Second)
			b.routes(to("c"), cluster("c", fsm.ModeAll, "a"))
			if restart {
				b.stop()
				b.start()
			}
			b.drop("new")
			b.pass(time.Hour)
			b.wantHas("a", append(files, "new")...)
			b.wantHas("b")
			qs := b.queues()
			i := slices.IndexFunc(qs, func(q QueueStatus) bool { return q.Collector == "b" })
			if i < 0 || qs[i].Condition.Status != spool.StatusStuck || qs[i].Depth.Files != len(files) || qs[i].Condition.Remedy == "" || qs[i].Condition.Since.IsZero() {
				t.Fatalf("queues %+v, want that of b with %d files, stuck", qs, len(files))
			}
			if age := time.Since(qs[i].Depth.Oldest).Seconds(); age < 3600 || age > 7200 {
				t.Errorf("the oldest waits for %f s", age)
			}
			dead.Store(false)
			b.routes(to("c"), cluster("c", fsm.ModeAll, "a", "b"))
			b.pass(time.Second)
			b.wantHas("b", files...)
			b.wantEmpty()
			b.stop()
		})
	}
}

// The collector of a one cluster leaves and there is no other: the file waits,
// although another cluster has it already, and goes to the next that comes.
func TestFileOutlivesTheOnlyCollectorOfItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := func(ids ...string) fsm.Table {
			return tableOf(cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeOne, ids...))
		}
		b := newBench(t, to("c1", "c2"), cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeOne, "x"))
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if to == "x" {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		b.drop("f1", "f2", "f3")
		b.pass(5 * time.Second)
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: one()})
		b.pass(time.Minute)
		if left := b.left(); len(left) != 3 {
			t.Fatalf("%d claims left, want 3: nobody of c2 has them", len(left))
		}
		if s := b.state(); !strings.Contains(s, string(spool.StatusStuck)) {
			t.Errorf("not told:\n%s", s)
		}
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: one("y")})
		b.pass(time.Minute)
		b.wantHas("y", "f1", "f2", "f3")
		b.wantHas("a", "f1", "f2", "f3")
		b.wantEmpty()
		b.stop()
	})
}

// A reload that changes nothing changes nothing for files that are on disk only.
func TestReloadKeepsWhatIsOnDiskOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c1", "c2"), cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeAll, "b"))
		b.cfg.Window = 1
		taken := 1 << 20
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if taken--; to == "b" && (taken > 1<<19 || taken < 0) {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		files := numbered("f", 1500)
		b.drop(files...)
		b.pass(10 * time.Second)
		b.wantHas("a", files...)
		b.net.mu.Lock()
		taken = 600 // b takes some, with some among them that were on disk only, and is gone again
		b.net.mu.Unlock()
		b.pass(time.Minute)
		b.up.SetRoutes(b.r)
		b.pass(time.Minute)
		b.net.set(nil)
		b.pass(2 * time.Minute)
		b.wantHas("a", files...)
		b.wantHas("b", files...)
		b.wantEmpty()
		b.stop()
	})
}

// Files that are in memory for one dead collector and on disk only for another: when
// the second is back it gets them at once, and none of them is forgotten.
func TestTwoCollectorsDieInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.cfg.Window = 1
		down := map[string]bool{"b": true}
		b.net.set(func(to string, _ link.Offer, _ bool) error {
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
		b.pass(20 * time.Second)
		b.wantHas("a", first...)
		turn("a", true)
		b.drop(second...)
		b.pass(20 * time.Second)
		turn("b", false)
		b.pass(2 * time.Minute)
		b.ob.Rescan()
		b.pass(2 * time.Minute)
		b.wantHas("b", append(first, second...)...)
		turn("a", false)
		b.pass(2 * time.Minute)
		b.wantHas("a", append(first, second...)...)
		b.wantEmpty()
		b.stop()
	})
}

func TestPermanentRefusalGoesToDeadWithReason(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.net.set(func(to string, o link.Offer, _ bool) error {
			if to == "b" && o.Name == "bad" {
				return failWith(link.Permanent, "too-large")
			}
			return nil
		})
		b.start()
		b.drop("bad", "good")
		b.pass(time.Second)
		b.wantHas("a", "bad", "good")
		b.wantHas("b", "good")
		dead := b.dead()
		if len(dead) != 1 {
			t.Fatalf("dead: %v", dead)
		}
		if why := dead[0].Reason; why.Code != "too-large" || why.Collector != "b" || !slices.Equal(why.Pending, []string{"b"}) {
			t.Errorf("reason %+v", why)
		}
		// A retry reaches only the one that lacks it, under a new id.
		b.net.set(nil)
		b.retry()
		b.pass(time.Second)
		b.wantHas("a", "bad", "good")
		b.wantHas("b", "bad", "good")
		b.wantEmpty()
		b.stop()
	})
}

func TestDigestMismatchIsTriedAgainThenDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "flipped" {
				return failWith(link.Transient, link.CodeDigestMismatch)
			}
			return nil
		})
		b.start()
		b.drop("flipped", "fine")
		b.pass(time.Minute)
		b.wantHas("a", "fine")
		if n := len(b.net.offersTo("a")); n != maxMismatches+1 {
			t.Errorf("%d offers, want %d", n, maxMismatches+1)
		}
		if left := b.left(); len(left) != 2 || !strings.Contains(left[0], "dead/") {
			t.Errorf("left %v, want the file and its reason in dead/", left)
		}
		b.stop()
	})
}

func TestSettledForAHeldFileIsKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Settled, link.CodeSettled) })
		b.start()
		b.drop("held")
		b.pass(time.Minute)
		dead := b.dead()
		if len(dead) != 1 || dead[0].Reason.Code != "settled" {
			t.Fatalf("dead: %+v", dead)
		}
		b.stop()
	})
}

// A file that a collector can't digest waits behind the others.
func TestPoisonedFileHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "poison" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		b.start()
		b.drop("poison")
		b.pass(time.Second)
		files := numbered("f", 500)
		b.drop(files...)
		b.pass(10 * time.Second)
		b.wantHas("a", files...)
		b.stop()
	})
}

// The original's collector gets bare PUTs, never a batch, and counts as
// at-least-once; a collector that was not spoken to yet gets one PUT first.
func TestOriginalCollectorGetsSinglePUTs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c", "d"), cluster("c", fsm.ModeAll, "old"), cluster("d", fsm.ModeAll, "new"))
		b.net.bare = map[string]bool{"old": true}
		b.start()
		files := numbered("f", 200)
		b.drop(files...)
		b.pass(time.Second)
		b.wantHas("old", files...)
		b.wantHas("new", files...)
		b.wantEmpty()
		for _, o := range b.net.offersTo("old") {
			if o.batch {
				t.Fatalf("%s went to the original's collector in a batch", o.name)
			}
		}
		offers := b.net.offersTo("new")
		if offers[0].batch || !slices.ContainsFunc(offers, func(o offered) bool { return o.batch }) {
			t.Errorf("first offer in a batch: %v; want one PUT, then batches", offers[0].batch)
		}
		if s := b.state(); !b.target("old").AtLeastOnce || b.target("new").AtLeastOnce {
			t.Errorf("not said:\n%s", s)
		}
		b.stop()
	})
}

func TestMaxAgeSetsAside(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.MaxAge = time.Hour
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Refused, "full") })
		b.start()
		b.drop("late")
		b.pass(50 * time.Minute)
		if dead := b.dead(); len(dead) != 0 {
			t.Fatalf("set aside too early: %+v", dead)
		}
		b.pass(20 * time.Minute)
		dead := b.dead()
		if len(dead) != 1 || dead[0].Reason.Code != "max-age" || !strings.Contains(dead[0].Reason.Reason, "full") {
			t.Fatalf("dead: %+v", dead)
		}
		b.stop()
	})
}

// A writer that still had the file open and wrote after it was delivered: the
// new content is sent as a new item, and the claim is not removed on the old
// receipt.
func TestFileChangedAfterDeliveryIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		var f *os.File
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if f != nil {
				_, err := f.WriteString(" and more")
				_ = f.Close()
				f = nil
				return err
			}
			return nil
		})
		b.start()
		b.drop("log")
		b.pass(20 * time.Millisecond)
		var err error
		if f, err = os.OpenFile(filepath.Join(b.dir, "log"), os.O_RDWR|os.O_APPEND, 0); err != nil {
			t.Fatal(err)
		}
		// The lease shows the writer, so take it by a claim that does not look.
		b.stop()
		b.ready = "rename"
		b.start()
		b.pass(time.Minute)
		got := b.net.got("a")
		if len(got) != 2 || got[1] != "log=content of log and more" {
			t.Fatalf("got %q", got)
		}
		b.wantEmpty()
		b.stop()
	})
}

// A collector is told that everything is over up to the first file that it still lacks.
func TestMarksFollowWhatIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "stuck" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		b.start()
		for _, n := range []string{"1", "2", "stuck", "4", "5", "6"} {
			b.drop(n)
			b.pass(time.Second)
		}
		b.pass(time.Minute)
		seq := map[string]uint64{}
		for _, o := range b.net.offersTo("a") {
			id, err := spool.ParseID(o.id)
			if err != nil {
				t.Fatal(err)
			}
			seq[o.name] = id.Seq
		}
		between := func(from, to string) {
			t.Helper()
			offers := b.net.offersTo("a")
			marks := offers[len(offers)-1].settled
			if len(marks) != 1 || marks[0].Seq < seq[from] || marks[0].Seq >= seq[to] {
				t.Fatalf("last marks %+v, want one from %d (%s) to before %d (%s)", marks, seq[from], from, seq[to], to)
			}
		}
		between("2", "stuck")
		b.net.set(nil)
		b.pass(time.Minute)
		b.drop("7")
		b.pass(time.Second)
		for _, o := range b.net.offersTo("a") {
			id, _ := spool.ParseID(o.id)
			seq[o.name] = id.Seq
		}
		between("6", "7")
		b.stop()
	})
}
