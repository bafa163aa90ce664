package delivery

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestWatermarkStopsBeforeTheFirstUndeliveredFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
			if o.Name == "stuck" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		b.start()
		for _, n := range []string{"1", "2", "stuck", "4", "5", "6"} {
			b.drop(n)
			b.advance(time.Second)
		}
		b.advance(time.Minute)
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
		b.net.setResponder(nil)
		b.advance(time.Minute)
		b.drop("7")
		b.advance(time.Second)
		for _, o := range b.net.offersTo("a") {
			id, _ := spool.ParseID(o.id)
			seq[o.name] = id.Seq
		}
		between("6", "7")
		b.stop()
	})
}

// The healthy collectors can therefore drop the ledger rows of the files that they have received.
func TestWatermarksAdvanceWhileAnotherCollectorIsDead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b", "dead"))
		b.unreachable("dead")
		b.start()
		for _, f := range numbered("f", 50) {
			b.drop(f)
			b.advance(time.Second)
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
					t.Fatalf("%s got %s, and then the watermarks %+v", id, offers[i-1].id, marks)
				}
			}
		}
		b.stop()
	})
}

// Files still wait for a dead collector after a restart. The healthy collectors get the final
// watermark of the earlier run, and no file twice.
func TestRestartResendsNothingToHealthyCollectors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b", "dead"))
		dead := b.unreachable("dead")
		b.start()
		files := numbered("f", 700)
		b.drop(files...)
		b.advance(10 * time.Second)
		b.stop()
		b.start()
		b.advance(time.Minute)
		for _, id := range []string{"a", "b"} {
			if n := len(b.net.offersTo(id)); n != len(files) {
				t.Errorf("%s was offered %d files, want each of %d once", id, n, len(files))
			}
		}
		b.drop("new")
		b.advance(time.Second)
		for _, id := range []string{"a", "b"} {
			offers := b.net.offersTo(id)
			marks := offers[len(offers)-1].settled
			if len(marks) == 0 || marks[0].Seq != spool.Closed {
				t.Errorf("%s got the watermarks %+v, want the earlier run closed", id, marks)
			}
		}
		dead.Store(false)
		b.advance(time.Minute)
		b.wantHas("dead", append(files, "new")...)
		b.wantEmpty()
		b.stop()
	})
}

// settled reports whether a watermark without a file covers the last offer to a collector.
func (n *fakeNet) settled(collector string) bool {
	offers := n.offersTo(collector)
	id, _ := spool.ParseID(offers[len(offers)-1].id)
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.marks[collector], func(m spool.Watermark) bool { return m.Epoch == id.Epoch && m.Seq >= id.Seq })
}

func TestCloseSendsFinalWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "legacy", "picky"))
		b.net.legacy = map[string]bool{"legacy": true}
		b.net.setResponder(func(to string, o link.Offer, _ bool) error {
			if to == "picky" && o.Name == "last" {
				return failWith(link.Unknown, link.CodeUnderWay)
			}
			return nil
		})
		b.start()
		for _, name := range []string{"first", "last"} {
			b.drop(name)
			b.advance(time.Second)
		}
		b.stop()
		for collector, want := range map[string]bool{"a": true, "legacy": false, "picky": false} {
			if got := b.net.settled(collector); got != want {
				t.Errorf("last file at %s is settled: %t, want %t", collector, got, want)
			}
		}
	})
}

func TestStandInGetsFinalWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), failingOver("c", fsm.ModeOne, "a"))
		b.failing(map[string]error{"a": errLost})
		b.drop("f")
		b.start()
		b.advance(time.Second)
		b.routes(to("c"), failingOver("c", fsm.ModeOne, "a", "b"))
		b.advance(time.Minute)
		if !b.net.settled("b") {
			t.Error("the file is not settled at the stand-in")
		}
		b.stop()
	})
}
