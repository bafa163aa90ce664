package delivery

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer"
	"github.com/bucket-relay/bucket-relay/spool"
)

// settlingNet is a fakeNet that also records watermarks that are sent without a file.
type settlingNet struct {
	*fakeNet
	marks map[string][]spool.Mark // by the collector's URL; guarded by mu
}

func (n *settlingNet) Settle(_ context.Context, to transfer.Peer, _ spool.SpoolID, marks []spool.Mark) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.marks[to.Base] = append(n.marks[to.Base], marks...)
	return nil
}

// settled reports whether a watermark without a file covers the last offer to a collector.
func (n *settlingNet) settled(collector string) bool {
	offers := n.offersTo(collector)
	id, _ := spool.ParseID(offers[len(offers)-1].id)
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.marks["http://"+collector+":1"], func(m spool.Mark) bool { return m.Epoch == id.Epoch && m.Seq >= id.Seq })
}

func TestCloseSendsFinalWatermarks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a", "legacy", "picky"))
		b.net.bare = map[string]bool{"legacy": true}
		b.net.set(func(to string, o transfer.Offer, _ bool) error {
			if to == "picky" && o.Name == "last" {
				return failWith(transfer.Unknown, codeUnderWay)
			}
			return nil
		})
		net := &settlingNet{b.net, map[string][]spool.Mark{}}
		b.startOver(net, 0)
		for _, name := range []string{"first", "last"} {
			b.drop(name)
			b.pass(time.Second)
		}
		b.stop()
		for collector, want := range map[string]bool{"a": true, "legacy": false, "picky": false} {
			if got := net.settled(collector); got != want {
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
		net := &settlingNet{b.net, map[string][]spool.Mark{}}
		b.startOver(net, 0)
		b.pass(time.Second)
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.pass(time.Minute)
		if !net.settled("b") {
			t.Error("the file is not settled at the stand-in")
		}
		b.stop()
	})
}
