package delivery

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// settled reports whether a watermark without a file covers the last offer to a collector.
func (n *fakeNet) settled(collector string) bool {
	offers := n.offersTo(collector)
	id, _ := spool.ParseID(offers[len(offers)-1].id)
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.marks[collector], func(m spool.Mark) bool { return m.Epoch == id.Epoch && m.Seq >= id.Seq })
}

func TestCloseSendsFinalWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "legacy", "picky"))
		b.net.bare = map[string]bool{"legacy": true}
		b.net.set(func(to string, o link.Offer, _ bool) error {
			if to == "picky" && o.Name == "last" {
				return failWith(link.Unknown, link.CodeUnderWay)
			}
			return nil
		})
		b.start()
		for _, name := range []string{"first", "last"} {
			b.drop(name)
			b.pass(time.Second)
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
		b := newBench(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.failing(map[string]error{"a": errLost})
		b.drop("f")
		b.start()
		b.pass(time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.pass(time.Minute)
		if !b.net.settled("b") {
			t.Error("the file is not settled at the stand-in")
		}
		b.stop()
	})
}
