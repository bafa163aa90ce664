package delivery

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

func newOrderedFixture(t *testing.T, cl fsm.Cluster) *fixture {
	b := newFixture(t, to(cl.Name), cl)
	b.ordered, b.ready = true, intake.Rename
	return b
}

// arrived returns the names that a collector has published, in that order.
func (b *fixture) arrived(collector string) (names []string) {
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	for _, o := range b.net.arrivals {
		if o.to == collector {
			names = append(names, o.name)
		}
	}
	return names
}

func (b *fixture) wantArrived(collector string, names ...string) {
	b.t.Helper()
	if got := b.arrived(collector); !slices.Equal(got, names) {
		b.t.Fatalf("collector %s published %.400v, want %.400v\n%s", collector, got, names, b.dump())
	}
}

// rejects makes every collector reject one name permanently while the result is true.
func (b *fixture) rejects(name string) *atomic.Bool {
	var on atomic.Bool
	on.Store(true)
	b.net.setResponder(func(_ string, o link.Offer, _ bool) error {
		if o.Name == name && on.Load() {
			return failWith(link.Permanent, "too-large")
		}
		return nil
	})
	return &on
}

func TestCompanionFileDoesNotOvertakeItsLargeFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeAll, "a"))
		b.drop("1", "2")
		if err := os.WriteFile(filepath.Join(b.dir, "3.bin"), make([]byte, 1<<20), 0o644); err != nil {
			t.Fatal(err)
		}
		b.drop("3.md5", "4")
		b.start()
		b.advance(time.Second)
		b.wantArrived("a", "1", "2", "3.bin", "3.md5", "4")
		if offers := b.net.offersTo("a"); offers[2].batch || !offers[3].batch {
			t.Errorf("want the large file alone and the files after it in a batch, got %+v", offers)
		}
	})
}

func TestRejectedFileBlocksAnOrderedQueueUntilItIsAccepted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeAll, "a"))
		names, rejecting := numbered("f", 6), b.rejects("f0002")
		b.drop(names...)
		b.start()
		b.advance(time.Hour)
		b.wantArrived("a", names[:2]...)
		s := b.status("a")
		if c := s.Condition; c.Status != spool.StatusStuck || s.BlockedBy != "f0002" || !strings.Contains(c.Reason, "f0002 blocks") ||
			!strings.Contains(c.Reason, "injected by the test") || !strings.Contains(c.Remedy, "queue skip c@a") {
			t.Errorf("got %+v", s)
		}
		if c := b.up.FileStatus("c@a", spool.ID{Seq: 1}).Condition; !reflect.DeepEqual(c, s.Condition) {
			t.Errorf("a later file has the condition %+v", c)
		}
		if n := s.Totals.Failures[link.CodeBehind]; n > 0 || len(b.dead()) > 0 {
			t.Errorf("%d failures of later files, and the dead letters %v", n, b.dead())
		}
		rejecting.Store(false)
		b.advance(time.Hour)
		b.wantArrived("a", names...)
		b.wantEmpty()
	})
}

func TestSkipGivesUpOnlyTheFirstFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeAll, "a"))
		b.rejects("2")
		b.drop("1", "2", "3", "4")
		b.start()
		b.advance(time.Minute)
		if _, err := b.up.Skip(t.Context(), "c@a", "3", false); !errors.Is(err, ErrNotSkipped) {
			t.Errorf("skipping a later file: %v", err)
		}
		for _, dryRun := range []bool{true, false} {
			b.wantArrived("a", "1")
			if skipped, err := b.up.Skip(t.Context(), "c@a", "", dryRun); err != nil || skipped.Name != "2" {
				t.Fatalf("got %+v, %v", skipped, err)
			}
			b.advance(time.Minute)
		}
		b.wantArrived("a", "1", "3", "4")
		if dead := b.dead(); len(dead) != 1 || dead[0].Reason.Code != codeSkipped || !strings.Contains(dead[0].Reason.Reason, "injected by the test") {
			t.Errorf("got the dead letters %+v", dead)
		}

		b.unreachable("a")
		b.drop("5")
		b.advance(time.Minute)
		if _, err := b.up.Skip(t.Context(), "c@a", "", false); !errors.Is(err, ErrNotSkipped) {
			t.Errorf("skipping a file that only waits for its collector: %v", err)
		}
		if skipped, err := b.up.Skip(t.Context(), "c@a", "5", false); err != nil || skipped.Name != "5" {
			t.Errorf("skipping that file by name: %+v, %v", skipped, err)
		}
	})
}

// keyed returns one file for each of 20 routing keys, whose names sort by round.
func keyed(round int) (names []string) {
	for key := range 20 {
		names = append(names, fmt.Sprintf("%d-key%02d", round, key))
	}
	return names
}

func keyCluster(ids ...string) fsm.Cluster {
	cl := cluster("c", fsm.ModeKey, ids...)
	cl.Key = regexp.MustCompile(`-(key\d+)`)
	return cl
}

func TestRoutingKeysOfAFailedCollectorWaitUntilItsQueueIsMoved(t *testing.T) {
	for _, leave := range []func(*fsm.Cluster){
		func(cl *fsm.Cluster) { cl.Collectors[0].State = fsm.StateDraining },
		func(cl *fsm.Cluster) { cl.Collectors = cl.Collectors[1:] },
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newOrderedFixture(t, keyCluster("a", "b"))
			b.unreachable("a")
			b.start()
			b.drop(keyed(1)...)
			b.advance(time.Hour)
			b.drop(keyed(2)...)
			b.advance(time.Hour)
			own := len(b.arrived("b")) / 2
			if c := b.status("a").Condition; own == 0 || own == 20 || !strings.Contains(c.Reason, "waits with 1-key") || !strings.Contains(c.Remedy, "do not fail over") {
				t.Fatalf("collector b has %d of 20 keys, and a has the condition %+v", own, c)
			}
			cl := keyCluster("a", "b")
			leave(&cl)
			b.routes(to("c"), cl)
			b.drop(keyed(3)...)
			b.advance(time.Hour)
			if n := len(b.arrived("b")); n != 3*own {
				t.Fatalf("collector b has %d files, want %d", n, 3*own)
			}
			if _, err := b.up.Move(t.Context(), "c@a", "c@", time.Now()); !errors.Is(err, ErrTarget) {
				t.Errorf("a move to the unassigned queue: %v", err)
			}
			if moved, err := b.up.Move(t.Context(), "c@a", "", time.Now()); err != nil || moved != (Changed{Files: 3 * (20 - own)}) {
				t.Fatalf("got %+v, %v", moved, err)
			}
			b.drop(keyed(4)...)
			b.advance(time.Hour)
			rounds := map[string]string{}
			for _, name := range b.arrived("b") {
				round, key, _ := strings.Cut(name, "-")
				rounds[key] += round
			}
			for key, got := range rounds {
				if got != "1234" {
					t.Errorf("%s arrived in the order %s", key, got)
				}
			}
			b.wantEmpty()
		})
	}
}

func TestOrderedOutboxUsesOneCollectorInModeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newOrderedFixture(t, cluster("c", fsm.ModeOne, "a", "b", "c"))
		names := numbered("f", 100)
		b.drop(names[:50]...)
		b.start()
		b.advance(time.Second)
		chosen := b.net.arrivals[0].to
		down := b.unreachable(chosen)
		b.stop()
		b.drop(names[50:]...)
		b.start()
		b.advance(time.Hour)
		down.Store(false)
		b.advance(time.Hour)
		b.wantArrived(chosen, names...)
	})
}

func TestFileForAnUnknownClusterHoldsBackAnOrderedOutbox(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, x := cluster("c", fsm.ModeAll, "a"), cluster("x", fsm.ModeAll, "b")
		b := newOrderedFixture(t, c)
		b.r.Rules = byPrefix("x", "c")
		b.drop("1", "x2", "y3")
		b.start()
		b.advance(time.Minute)
		b.wantArrived("a", "1")
		if reason, _ := b.ob.WaitReason("y3"); !strings.Contains(reason.Text, "x2 (cluster x is unknown)") {
			t.Errorf("y3 has the reason %v", reason)
		}
		b.routes(byPrefix("x", "c"), c, x)
		b.advance(time.Minute)
		b.wantArrived("a", "1", "y3")
		b.wantArrived("b", "x2")
	})
}
