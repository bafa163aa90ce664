package delivery

import (
	"context"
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

// slowProbe is a link whose probes block until release is closed.
type slowProbe struct {
	link.Link
	release chan struct{}
}

func (s slowProbe) Probe(ctx context.Context) error {
	<-s.release
	return s.Link.Probe(ctx)
}

// A collector moves while its old address is asked whether it is there. The answer says
// nothing about the new address, but the files have waited for it.
func TestFilesGoOnWhenTheOldAddressAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.unreachable("a")
		release := make(chan struct{})
		b.startWith(func(to link.Endpoint) link.Link { return slowProbe{b.net.open(to), release} })
		b.drop("f")
		b.pass(10 * time.Second)
		moved := cluster("c", fsm.ModeAll, "a")
		moved.Collectors[0].Address = "a2"
		b.routes(to("c"), moved)
		b.pass(time.Second)
		close(release)
		b.pass(time.Minute)
		b.wantHas("a2", "f")
		b.stop()
	})
}

// What becomes due while the loop is at work is due when it goes to sleep.
func TestNothingDueIsSleptOver(t *testing.T) {
	begun := time.Now()
	meanwhile := begun.Add(time.Microsecond)
	for name, set := range map[string]func(q *queue){
		"the end of a pause":   func(q *queue) { q.schedule.Breaker.Suspect(meanwhile) },
		"another look at disk": func(q *queue) { q.loadAt = meanwhile },
	} {
		q := newIdleQueue()
		q.loaded = 1
		set(q)
		if q.sleepTime(begun) == 0 {
			t.Errorf("%s: the loop sleeps for ever", name)
		}
	}
}

// A failing collector is tried with one file, but not before the requests to it have ended.
// Otherwise that file would go to and fro between it and the others.
func TestFailingCollectorWithRequestsTakesNoFile(t *testing.T) {
	q := newIdleQueue()
	q.schedule.Breaker.Fail(time.Now().Add(-time.Minute), schedule.Failure{})
	if n, _ := q.capacity(time.Now(), false, false); n != 1 {
		t.Errorf("takes %d files, want one to try", n)
	}
	q.schedule.Borrow([]*file{{}}, 0)
	if n, _ := q.capacity(time.Now(), false, false); n != 0 {
		t.Errorf("takes %d files while a request is under way and others work", n)
	}
	if n, _ := q.capacity(time.Now(), false, true); n != 1 {
		t.Errorf("takes %d files although nobody else works", n)
	}
}

// The collector left when no other worked. Its files go to the first that does again.
func TestFilesOfOneThatLeftGoToTheFirstThatWorks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		dead := b.unreachable("b")
		b.net.hang = map[string]bool{"a": true}
		b.start()
		files := numbered("f", 10)
		b.drop(files...)
		b.pass(10 * time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "b"))
		b.pass(time.Minute)
		dead.Store(false)
		b.pass(time.Minute)
		if n := len(b.net.got("b")); n != len(files)-1 {
			t.Errorf("b has %d files, want all but the one that a is being sent", n)
		}
		b.stop()
	})
}

// Files that wait for whoever has room are handed out also when the cluster's mode became all.
func TestModeChangeStrandsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		dead := b.unreachable("a")
		b.start()
		files := numbered("f", 2000)
		b.drop(files...)
		b.pass(time.Minute)
		b.routes(to("c"), cluster("c", fsm.ModeAll, "a"))
		b.pass(time.Second)
		dead.Store(false)
		b.pass(10 * time.Minute)
		b.wantHas("a", files...)
		b.wantEmpty()
		b.stop()
	})
}

// After a restart a member that has enough of its own does not keep the cluster's files from
// being noticed.
func TestFilesOfAClusterOutliveARestart(t *testing.T) {
	for range 10 { // the loops begin in any order
		synctest.Test(t, func(t *testing.T) {
			b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
			dead := b.unreachable("a")
			b.start()
			files := numbered("f", 600)
			b.drop(files...)
			b.pass(time.Minute)
			b.stop()
			b.start()
			b.pass(time.Minute)
			dead.Store(false)
			b.pass(time.Minute)
			b.wantHas("a", files...)
			b.wantEmpty()
			b.stop()
		})
	}
}

// Nobody is left in the cluster, and the node restarts: what waits is told.
func TestFilesOfAnEmptyClusterAreToldAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.net.set(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
		b.start()
		b.drop(numbered("f", 100)...)
		b.pass(time.Minute)
		b.stop()
		b.r.Table = tableOf(cluster("c", fsm.ModeOne))
		b.start()
		b.pass(time.Minute)
		for _, q := range b.queues() {
			if q.Condition.Status != spool.StatusStuck || q.Depth.Files == 0 || q.Condition.Remedy == "" {
				t.Errorf("queue %+v, want it stuck", q)
			}
		}
		b.stop()
	})
}

// Gossip has never seen the node of a new collector, but it works: it gets its share.
func TestNewCollectorThatGossipNeverSawIsAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "b"))
		b.start()
		b.up.SetDown(down("a"))
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.up.SetDown(down("a"))
		b.pass(10 * time.Second)
		b.drop(numbered("f", 400)...)
		b.pass(time.Second)
		if n := len(b.net.got("a")); n < 100 {
			t.Errorf("a has %d of 400 files", n)
		}
		b.stop()
	})
}

// Some files can't be delivered although the collector works. They hold up no other.
func TestUndeliverableFilesLeaveRoomForOthers(t *testing.T) {
	for _, n := range []int{1, 20} {
		synctest.Test(t, func(t *testing.T) { undeliverable(t, n) })
	}
}

func undeliverable(t *testing.T, n int) {
	b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
	b.net.set(func(_ string, o link.Offer, _ bool) error {
		if strings.HasPrefix(o.Name, "bad") {
			return failWith(link.Unknown, link.CodeCut)
		}
		return nil
	})
	b.start()
	b.drop(numbered("bad", n)...)
	b.pass(time.Minute)
	files := numbered("f", 200)
	b.drop(files...)
	b.pass(30 * time.Minute)
	b.wantHas("a", files...)
	b.stop()
}

// A delivered file that a process has open can't be removed yet. It does not keep a person
// from moving the queue once the process is done.
func TestDropWaitsForARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "b"))
		b.ready = "rename"
		b.start()
		b.drop("f")
		f, err := os.OpenFile(filepath.Join(b.dir, "f"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		b.pass(10 * time.Second)
		b.wantHas("a", "f")
		if len(b.left()) == 0 {
			t.Skip("this file system does not tell who writes")
		}
		time.AfterFunc(5*time.Second, func() { _ = f.Close() })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := b.up.Drop(ctx, "c@a", time.Now()); err != nil {
			t.Error(err)
		}
		b.pass(time.Minute)
		b.wantEmpty()
		b.stop()
	})
}

// A collector is killed in the middle of a batch. Once it is back it gets the files in the
// order in which they were claimed.
func TestOrderOutlivesAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.start()
		b.drop("first")
		b.pass(time.Second)
		killed := false
		b.net.set(func(_ string, _ link.Offer, batch bool) error {
			if killed = killed || batch; killed && !batch {
				return failWith(link.Refused, link.CodeUnreachable)
			}
			return failWith(link.Unknown, link.CodeCut)
		})
		b.drop(numbered("f", 100)...)
		b.pass(10 * time.Second)
		var order []string
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			order = append(order, o.Key)
			return nil
		})
		b.pass(time.Minute)
		b.wantEmpty()
		if !slices.IsSorted(order) {
			t.Errorf("sent in the order %v", order)
		}
		b.stop()
	})
}

// More files than fit into memory can't be delivered. Those behind them are all the same.
func TestManyUndeliverableFilesHoldUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		b.cfg.Window = 1
		b.net.set(func(_ string, o link.Offer, _ bool) error {
			if strings.HasPrefix(o.Name, "bad") {
				return failWith(link.Transient, link.CodeUnderWay)
			}
			return nil
		})
		b.start()
		for i := range 10 {
			b.drop(numbered("bad"+string(rune('a'+i)), 60)...)
			b.drop("good" + string(rune('a'+i)))
			b.pass(time.Minute)
		}
		b.pass(10 * time.Minute)
		if n := len(b.net.got("a")); n != 10 {
			t.Errorf("a has %d files, want 10", n)
		}
		b.stop()
	})
}
