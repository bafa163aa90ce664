package delivery

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// These tests follow the remedies for ordered outboxes and shared files, and check what arrives.

// withAudit returns rules that send every file to the cluster c, and names with "shared" to audit too.
func withAudit() ruleset {
	return ruleset{func(name string) []fsm.ClusterName {
		if strings.Contains(name, "shared") {
			return []fsm.ClusterName{"c", "audit"}
		}
		return []fsm.ClusterName{"c"}
	}, nil}
}

// newAuditFixture returns a fixture with an archive, the cluster cl and the collector z of cluster audit.
func newAuditFixture(t *testing.T, ordered bool, cl fsm.Cluster) *fixture {
	b := newFixture(t, withAudit(), cl, cluster("audit", fsm.ModeAll, "z"))
	b.archive, b.ordered, b.ready = disktest.MemDir(t), ordered, intake.Rename
	return b
}

// complete gives the outbox one file after the other.
func (b *fixture) complete(names ...string) {
	for _, name := range names {
		b.drop(name)
		b.advance(time.Second)
	}
}

// offline makes collectors unreachable while the result is true.
func (b *fixture) offline(collectors ...string) *atomic.Bool {
	var down atomic.Bool
	down.Store(true)
	b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
		if down.Load() && slices.Contains(collectors, to) {
			return failWith(link.Refused, link.CodeUnreachable)
		}
		return nil
	})
	return &down
}

// selectForResend selects files as the command does. An empty collector stands for the rules.
func (b *fixture) selectForResend(collector string) (*Resend, []outbox.Archived) {
	b.t.Helper()
	r, err := b.up.NewResend(collector, false)
	files, listErr := b.ob.Archived(b.t.Context(), time.Time{}, time.Time{}, func(string) bool { return true })
	if err := cmp.Or(err, listErr); err != nil {
		b.t.Fatal(err)
	}
	return r, slices.DeleteFunc(files, func(f outbox.Archived) bool { return r.IsPending(f) || r.Skips(f) != "" })
}

// loseInbox makes a collector forget its files.
func (b *fixture) loseInbox(collector string) {
	b.net.mu.Lock()
	defer b.net.mu.Unlock()
	delete(b.net.published, collector)
	b.net.arrivals = slices.DeleteFunc(b.net.arrivals, func(o offered) bool { return o.to == collector })
}

func (b *fixture) runResend(r *Resend, files []outbox.Archived) {
	b.t.Helper()
	if err := r.Run(b.t.Context(), files, failOnError{b.t}); err != nil {
		b.t.Fatal(err)
	}
	b.advance(time.Minute)
}

// refill loses the inbox of a collector, and resends all files to it.
func (b *fixture) refill(collector string) {
	b.t.Helper()
	b.loseInbox(collector)
	b.runResend(b.selectForResend(collector))
}

func (b *fixture) wantArchive(names ...string) {
	b.t.Helper()
	paths, err := filepath.Glob(filepath.Join(b.archive, "[^.]*"))
	for i := range paths {
		paths[i] = filepath.Base(paths[i])
	}
	if err != nil || !slices.Equal(paths, slices.Sorted(slices.Values(names))) {
		b.t.Errorf("the archive has %v, want %v (%v)", paths, names, err)
	}
}

func (b *fixture) move(queue string, want Changed) {
	b.t.Helper()
	if got, err := b.up.Move(b.t.Context(), queue, "", time.Now()); got != want || err != nil {
		b.t.Fatalf("moved %+v, want %+v (%v)", got, want, err)
	}
	b.advance(time.Minute)
}

// mixed are names of shared and other files. They descend, so that no sort by name gives their order.
var mixed = []string{"9-shared", "8", "7-shared", "6-shared", "5", "4", "3-shared"}

func onlyShared(names []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !strings.Contains(name, "shared") })
}

func TestRefillIncludesFilesThatOtherCollectorsLack(t *testing.T) {
	for _, when := range []string{"queued", "dead", "delivered after the listing", "dropped", "removed as dead letters"} {
		t.Run(when, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newAuditFixture(t, false, cluster("c", fsm.ModeAll, "a"))
				down := b.offline("z")
				if strings.Contains(when, "dead") {
					b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
						return map[string]error{"z": failWith(link.Permanent, "too-large")}[to]
					})
				}
				b.start()
				b.complete(mixed...)
				var err error
				switch when {
				case "dropped":
					_, err = b.up.Drop(t.Context(), "audit@z", time.Now())
				case "removed as dead letters":
					_, err = b.ob.DeadLetters().Remove(t.Context(), outbox.AllDead, func(outbox.Dead) bool { return true })
				}
				if err != nil {
					t.Fatal(err)
				}
				r, files := b.selectForResend("a")
				if when == "delivered after the listing" {
					down.Store(false)
					b.advance(time.Hour)
				}
				b.loseInbox("a")
				b.runResend(r, files)
				b.wantHas("a", mixed...)
				b.net.setResponder(nil)
				b.retry()
				b.advance(time.Hour)
				b.wantArchive(mixed...)
				b.wantEmpty()
			})
		})
	}
}

func TestFileThatNoCollectorHasReceivedIsNeitherResentNorArchived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeOne, "a", "b"))
		b.offline("a", "b", "z")
		b.start()
		b.complete("shared")
		for _, collector := range []string{"a", "b", "z", ""} {
			if _, files := b.selectForResend(collector); len(files) > 0 {
				t.Errorf("a resend to %q selects %+v", collector, files)
			}
		}
		for _, q := range b.queues() {
			if _, err := b.up.Drop(t.Context(), q.Name, time.Now()); err != nil {
				t.Fatal(err)
			}
		}
		b.wantArchive()
		b.wantEmpty()
	})
}

// The first resend leaves copies that wait for collector b. They must not count as files of their own.
func TestResendByTheRulesSkipsCollectorsThatWaitForTheOriginal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a", "b"))
		b.start()
		b.complete("2")
		down := b.offline("b")
		b.complete("1")
		b.runResend(b.selectForResend(""))
		b.wantArrived("a", "2", "1", "2", "1")
		b.refill("a")
		b.wantArrived("a", "2", "1")
		down.Store(false)
		b.advance(time.Hour)
		b.wantArrived("b", "2", "1", "2")
		b.wantArchive("1", "2")
	})
}

func TestRefillOfAnOrderedOutboxRepeatsTheOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
		down := b.offline("z")
		b.start()
		b.complete(mixed[:4]...)
		b.stop()
		b.start()
		b.complete(mixed[4:]...)
		for range 2 { // first the shared files wait, and then they have entered the archive last
			b.refill("a")
			b.wantArrived("a", mixed...)
			down.Store(false)
			b.advance(time.Hour)
		}
		b.wantArchive(mixed...)
	})
}

// lostCollector returns the collector of an ordered outbox in mode one that has queued files, and the other one.
func (b *fixture) lostCollector() (lost, other string) {
	if b.status("a").Depth.Files > 0 {
		return "a", "b"
	}
	return "b", "a"
}

func TestMoveKeepsTheOrderOfSharedAndOtherFiles(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newAuditFixture(t, true, cluster("c", fsm.ModeOne, "a", "b"))
			down := b.offline("a", "b", "z")
			b.start()
			b.complete(mixed...)
			lost, other := b.lostCollector()
			b.move("c@"+lost, Changed{Left: len(mixed)}) // the collector still has its routing key
			b.routes(withAudit(), cluster("c", fsm.ModeOne, other), cluster("audit", fsm.ModeAll, "z"))
			if n, err := b.up.CountMove(t.Context(), "c@"+lost, ""); n != (Changed{Files: len(mixed)}) || err != nil {
				t.Errorf("counted %+v, %v", n, err)
			}
			b.move("c@"+lost, Changed{Files: len(mixed)})
			if restart {
				b.stop()
				b.start()
			}
			down.Store(false)
			b.advance(time.Hour)
			b.wantArrived(other, mixed...)
			b.wantArrived("z", onlyShared(mixed)...)
			b.refill(other)
			b.wantArrived(other, mixed...)
			b.wantEmpty()
			if left, _ := os.ReadDir(filepath.Join(b.dir, ".relay", "positions")); len(left) > 0 {
				t.Errorf("position records remain: %v", left)
			}
		})
	}
}

func TestMoveGivesASharedFileOfAnUnorderedOutboxToItsOwnClusterOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, false, cluster("c", fsm.ModeKey, "a"))
		b.r.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition { // a paused queue does not fail over
			return map[fsm.CollectorID]spool.Condition{"a": spool.Waiting("", "paused", "")}[id]
		}
		b.start()
		b.complete(mixed...)
		b.r.Table = tableOf(cluster("c", fsm.ModeKey, "a", "b"), cluster("audit", fsm.ModeAll, "z"))
		b.up.SetRoutes(b.r)
		b.move("c@a", Changed{Files: len(mixed)})
		b.wantHas("b", mixed...)
		b.wantHas("z", onlyShared(mixed)...)
		b.wantEmpty()
	})
}

func TestMovePassesNoFileThatStays(t *testing.T) {
	for name, rules := range map[string]ruleset{
		"the rules send a shared file elsewhere": {func(name string) []fsm.ClusterName { return []fsm.ClusterName{"d"} }, nil},
		"no rule matches": {func(name string) []fsm.ClusterName {
			return map[string][]fsm.ClusterName{"3": {"d"}, "1": {"d"}}[name]
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newAuditFixture(t, true, cluster("c", fsm.ModeOne, "a"))
				b.offline("a")
				b.start()
				b.complete("3", "2-shared", "1")
				b.routes(rules, cluster("d", fsm.ModeAll, "b"))
				b.move("c@a", Changed{Files: 1, Left: 2})
				if _, err := b.up.Move(t.Context(), "c@a", "d@b", time.Now()); err != nil {
					t.Fatal(err)
				}
				b.advance(time.Minute)
				b.wantArrived("b", "3", "2-shared", "1")
			})
		})
	}
}

// The new rules give some files one queue and others two, so the move takes both of its paths.
func TestRepeatedMoveKeepsTheOrderAfterADiskErrorAtAnyStep(t *testing.T) {
	names := []string{"4-shared", "3", "2-shared", "1"}
	for step, reached := 1, true; reached; step++ {
		synctest.Test(t, func(t *testing.T) {
			b, sim := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a")), disktest.New(t)
			b.r.Rules, b.openDir = to("c"), sim.Open
			b.offline("a")
			b.start()
			b.complete(names...)
			b.r = Routes{Rules: withAudit(), Table: tableOf(cluster("c", fsm.ModeAll, "b"), cluster("audit", fsm.ModeAll, "z")),
				Paused: func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }}
			b.up.SetRoutes(b.r)
			b.advance(time.Second)
			sim.FailAt(step, syscall.EIO)
			_, _ = b.up.Move(t.Context(), "c@a", "", time.Now())
			reached = len(sim.Ops()) >= step
			sim.FailWhen(nil)
			_, err := b.up.Move(t.Context(), "c@a", "", time.Now())
			b.r.Paused = nil
			b.up.SetRoutes(b.r)
			b.advance(time.Minute)
			if got := b.arrived("b"); !slices.Equal(got, names) || !slices.Equal(b.arrived("z"), onlyShared(names)) {
				t.Fatalf("step %d: %v and %v arrived (%v)", step, got, b.arrived("z"), err)
			}
		})
	}
}

func TestSkippedFilesAreRetriedAndResentInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
		down := b.offline("a")
		b.start()
		b.complete(mixed...)
		for _, name := range mixed[:6] {
			if _, err := b.up.Skip(t.Context(), "c@a", name, false); err != nil {
				t.Fatal(err)
			}
			b.advance(time.Second)
		}
		b.retry()
		down.Store(false)
		b.advance(time.Hour)
		b.wantArrived("a", slices.Concat(mixed[6:], mixed[:6])...)
		b.refill("a")
		b.wantArrived("a", mixed...)
	})
}

// Unpacking would change the order, so the remedy must not suggest it.
func TestOrderedQueueIsNotUnpackedForANodeJSCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeAll, "a"))
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeLegacyName) })
		b.start()
		b.complete("1")
		b.advance(time.Minute)
		if remedy := b.status("a").Condition.Remedy; !strings.Contains(remedy, "replace inbox a") || strings.Contains(remedy, "unpack") {
			t.Errorf("got the remedy %q", remedy)
		}
	})
}

func TestMoveGivesACopyToItsOwnClusterOnly(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		for _, lacking := range []string{"symlink", "link"} {
			t.Run(fmt.Sprint("ordered ", ordered, " without ", lacking), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b, sim := newAuditFixture(t, ordered, cluster("c", fsm.ModeKey, "a")), disktest.New(t)
					sim.FailWhen(func(op disktest.Op) error { return map[string]error{lacking: syscall.EOPNOTSUPP}[op.Kind] })
					b.openDir = sim.Open
					b.r.Paused = func(_ fsm.ClusterName, id fsm.CollectorID) spool.Condition {
						return map[fsm.CollectorID]spool.Condition{"a": spool.Waiting("", "paused", "")}[id]
					}
					b.start()
					b.complete(mixed...)
					b.stop()
					b.r.Table = tableOf(cluster("c", fsm.ModeKey, "b"), cluster("audit", fsm.ModeAll, "z"))
					b.start()
					b.advance(time.Second)
					b.move("c@a", Changed{Files: len(mixed)})
					b.wantHas("b", mixed...)
					b.wantHas("z", onlyShared(mixed)...)
					if ordered {
						b.wantArrived("b", mixed...)
					}
					b.wantEmpty()
				})
			})
		}
	}
}

// The collector that is being refilled fails for good.
func TestMoveGivesAResentFileToItsOwnClusterOnly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeOne, "a"))
		b.start()
		b.complete(mixed...)
		b.offline("a")
		b.refill("a")
		b.routes(withAudit(), cluster("c", fsm.ModeOne, "b"), cluster("audit", fsm.ModeAll, "z"))
		b.move("c@a", Changed{Files: len(mixed)})
		b.wantArrived("b", mixed...)
		b.wantArrived("z", onlyShared(mixed)...)
		b.wantEmpty()
	})
}

// Two collectors are lost. A file arrives during the move of the first queue, and stays there.
func TestMoveDoesNotReturnFilesBehindNewerOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newAuditFixture(t, true, cluster("c", fsm.ModeOne, "a", "b", "d"))
		down := b.offline("a", "b", "d")
		b.start()
		ids := []string{"a", "b", "d"}
		slices.SortFunc(ids, func(x, y string) int {
			return cmp.Compare(routing.Score(fsm.CollectorID(y), b.up.router.outboxKey), routing.Score(fsm.CollectorID(x), b.up.router.outboxKey))
		})
		b.complete("1")
		counted := time.Now()
		b.advance(time.Second)
		b.complete("2")
		b.routes(withAudit(), cluster("c", fsm.ModeOne, ids[1:]...))
		if c, err := b.up.Move(t.Context(), "c@"+ids[0], "", counted); c.Files != 1 || err != nil {
			t.Fatal(c, err)
		}
		b.advance(time.Second)
		b.routes(withAudit(), cluster("c", fsm.ModeOne, ids[2]))
		b.move("c@"+ids[1], Changed{Files: 1})
		if _, err := b.up.Move(t.Context(), "c@"+ids[0], "", time.Now()); err != nil {
			t.Fatal(err)
		}
		down.Store(false)
		b.advance(time.Hour)
		b.wantArrived(ids[2], "1", "2")
	})
}
