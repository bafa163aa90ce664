package delivery

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestTableChangesDoNotResendFiles(t *testing.T) {
	moved, slowFailover := cluster("c", fsm.ModeAll, "a", "b"), cluster("c", fsm.ModeAll, "a", "b")
	moved.Collectors[0].Address = "a2"
	slowFailover.FailoverAfter = time.Hour
	for name, other := range map[string]fsm.Cluster{
		"address": moved, "failover": slowFailover, "spelling": cluster("c", "", "a", "b"),
		"draining":       draining(cluster("c", fsm.ModeAll, "a", "b"), "b"),
		"another member": cluster("c", fsm.ModeAll, "a", "b", "d"),
		"none left":      cluster("c", fsm.ModeAll),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				home := cluster("c", fsm.ModeAll, "a", "b")
				b := newFixture(t, to("c"), home)
				b.cfg.MaxLoaded = 1
				dead := b.unreachable("a")
				b.start()
				b.drop(numbered("f", 600)...)
				b.advance(10 * time.Second)
				for range 5 {
					b.routes(to("c"), other)
					b.advance(10 * time.Second)
					b.routes(to("c"), home)
					b.advance(10 * time.Second)
				}
				if n := len(b.net.offersTo("b")); n != 600 {
					t.Errorf("b was offered %d files, want each once", n)
				}
				dead.Store(false)
				b.advance(time.Minute)
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

func TestQueuedFilesFollowAnAddressChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.unreachable("a")
		b.start()
		files := numbered("f", 456)
		b.drop(files...)
		b.advance(time.Minute)
		c := cluster("c", fsm.ModeAll, "a")
		c.Collectors[0].Address = "a2"
		b.routes(to("c"), c)
		b.advance(time.Second)
		b.wantHas("a2", files...)
		b.wantEmpty()
		b.stop()
	})
}

// A collector that lacks a file still gets it after the table has temporarily lost the cluster or its
// collectors.
func TestEmptyTableDiscardsNothing(t *testing.T) {
	for name, lost := range map[string]fsm.Table{
		"no table":   {},
		"no cluster": tableOf(cluster("o", fsm.ModeAll, "x")),
		"no member":  tableOf(cluster("c", fsm.ModeAll)),
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
				dead := b.unreachable("a")
				b.start()
				b.drop("f")
				b.advance(10 * time.Second)
				b.wantHas("b", "f")
				b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: lost})
				b.advance(time.Minute)
				dead.Store(false)
				b.up.SetRoutes(b.r)
				b.advance(time.Second)
				b.wantHas("a", "f")
				b.wantEmpty()
				b.stop()
			})
		})
	}
}

// Files for a collector that has left the table are kept and reported, also across a restart. They are
// delivered when it returns, and other collectors are not affected.
func TestFilesWaitForACollectorThatLeft(t *testing.T) {
	for _, restart := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
			b.cfg.MaxLoaded = 1
			dead := b.unreachable("b")
			b.start()
			files := numbered("f", 700)
			b.drop(files...)
			b.advance(5 * time.Second)
			b.routes(to("c"), cluster("c", fsm.ModeAll, "a"))
			if restart {
				b.stop()
				b.start()
			}
			b.drop("new")
			b.advance(time.Hour)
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
			b.advance(time.Second)
			b.wantHas("b", files...)
			b.wantEmpty()
			b.stop()
		})
	}
}

// The only collector of a cluster in mode one leaves. Its files wait for the next collector, although
// another cluster already has them.
func TestFileOutlivesTheOnlyCollectorOfItsCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		one := func(ids ...string) fsm.Table {
			return tableOf(cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeOne, ids...))
		}
		b := newFixture(t, to("c1", "c2"), cluster("c1", fsm.ModeAll, "a"), cluster("c2", fsm.ModeOne, "x"))
		b.net.setResponder(func(to string, _ link.Offer, _ bool) error {
			if to == "x" {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return nil
		})
		b.start()
		b.drop("f1", "f2", "f3")
		b.advance(5 * time.Second)
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: one()})
		b.advance(time.Minute)
		if left := b.remaining(); len(left) != 3 {
			t.Fatalf("%d claims left, want 3: no collector of c2 has them", len(left))
		}
		if s := b.dump(); !strings.Contains(s, string(spool.StatusStuck)) {
			t.Errorf("no queue is stuck:\n%s", s)
		}
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: one("y")})
		b.advance(time.Minute)
		b.wantHas("y", "f1", "f2", "f3")
		b.wantHas("a", "f1", "f2", "f3")
		b.wantEmpty()
		b.stop()
	})
}

// A collector that moves to another cluster gets no files of its old cluster.
func TestFilesStayInTheirCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"), cluster("o", fsm.ModeOne, "x"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 300)
		b.drop(files...)
		b.advance(time.Minute)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "x"), cluster("o", fsm.ModeOne, "a"))
		b.advance(time.Minute)
		dead.Store(false)
		b.advance(time.Minute)
		b.wantHas("x", files...)
		b.wantHas("a")
		b.wantEmpty()
		b.stop()
	})
}

func TestFilesOfARemovedCollectorGoToTheFirstThatRecovers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		dead := b.unreachable("b")
		b.net.hang = map[string]bool{"a": true}
		b.start()
		files := numbered("f", 10)
		b.drop(files...)
		b.advance(10 * time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "b"))
		b.advance(time.Minute)
		dead.Store(false)
		b.advance(time.Minute)
		if n := len(b.net.received("b")); n != len(files)-1 {
			t.Errorf("b has %d files, want all but the one that a is being sent", n)
		}
		b.stop()
	})
}

// A collector moves while its old address is being probed. The result says nothing about the new
// address, but the probe has blocked all requests, so its end must wake the queue.
func TestSendingResumesAfterAProbeOfTheOldAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.unreachable("a")
		release := make(chan struct{})
		b.startWith(func(to link.Endpoint) link.Link { return slowProbe{b.net.open(to), release} })
		b.drop("f")
		b.advance(10 * time.Second)
		moved := cluster("c", fsm.ModeAll, "a")
		moved.Collectors[0].Address = "a2"
		b.routes(to("c"), moved)
		b.advance(time.Second)
		close(release)
		b.advance(time.Minute)
		b.wantHas("a2", "f")
		b.stop()
	})
}

// The new address may belong to a Node.js collector, which must not get a batch.
func TestResponseFromAnOldAddressIsNotAppliedToTheNewOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		net := newGateNet(b.net)
		b.startWith(net.open)
		b.drop("f")
		b.advance(time.Second)
		moved := cluster("c", fsm.ModeAll, "a")
		moved.Collectors[0].Address = "elsewhere"
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: tableOf(moved)})
		close(net.gate)
		b.advance(time.Second)
		b.wantHas("a", "f")
		b.wantEmpty()
		b.drop(numbered("g", 10)...)
		b.advance(time.Second)
		if first := b.net.offersTo("elsewhere")[0]; first.batch {
			t.Error("the first request to the new address is a batch")
		}
		b.stop()
	})
}

// slowProbe is a link whose probes block until release is closed.
type slowProbe struct {
	link.Link
	release chan struct{}
}

func (s slowProbe) Probe(ctx context.Context) error {
	<-s.release
	return s.Link.Probe(ctx)
}

func TestNewTokenOfACollectorEndsTheBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		down := b.unreachable("a")
		b.start()
		b.drop("f")
		b.advance(time.Minute)
		down.Store(false)
		renewed := cluster("c", fsm.ModeAll, "a")
		renewed.Collectors[0].Token = "t2"
		b.routes(to("c"), renewed)
		b.advance(time.Millisecond)
		b.wantHas("a", "f")
		b.stop()
	})
}
