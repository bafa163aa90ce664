package delivery

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// gateNet is a fakeNet whose collector "a" answers only once the gate is open.
type gateNet struct {
	*fakeNet
	gate chan struct{}
	cut  atomic.Int32 // requests that were given up before
}

func newGateNet(n *fakeNet) *gateNet { return &gateNet{fakeNet: n, gate: make(chan struct{})} }

func (g *gateNet) open(to link.Endpoint) link.Link {
	if to.Address != "a:1" {
		return g.fakeNet.open(to)
	}
	return gateLink{g.fakeNet.open(to), g}
}

type gateLink struct {
	link.Link
	net *gateNet
}

func (l gateLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	select {
	case <-l.net.gate:
		return l.Link.Send(ctx, offers)
	case <-ctx.Done():
		l.net.cut.Add(1)
		return slices.Repeat([]spool.Result{{Err: failWith(link.Unknown, link.CodeCanceled)}}, len(offers))
	}
}

// An answer from an address that the collector left says nothing about what is at
// the new one. That may be one of the original's, which must not be asked.
func TestAnswerFromAnOldAddressProvesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		net := newGateNet(b.net)
		b.startWith(net.open)
		b.drop("f")
		b.pass(time.Second)
		moved := cluster("c", fsm.ModeAll, "a")
		moved.Collectors[0].Address = "elsewhere"
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: tableOf(moved)})
		close(net.gate)
		b.pass(time.Second)
		b.wantHas("a", "f")
		b.wantEmpty()
		b.drop(numbered("g", 10)...)
		b.pass(time.Second)
		if first := b.net.offersTo("elsewhere")[0]; first.batch {
			t.Error("the first request to the new address is a batch")
		}
		b.stop()
	})
}

// Close waits for a request to a collector that has left the table as well: cut
// off, the file might be there and be sent to another after the next start.
func TestCloseWaitsForACollectorThatLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		net := newGateNet(b.net)
		b.startWith(net.open)
		b.drop("f")
		b.pass(time.Second)
		b.up.SetRoutes(Routes{Rules: b.r.Rules, Table: tableOf(cluster("c", fsm.ModeAll, "b"))})
		b.pass(time.Second)
		time.AfterFunc(500*time.Millisecond, func() { close(net.gate) })
		b.stop() // waits for a second
		if n := net.cut.Load(); n != 0 {
			t.Errorf("%d requests were cut", n)
		}
	})
}

// What moves from a failing collector to another is sent from there. Nothing else would
// wake that one.
func TestWhatMovesOnIsSentAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, to("one", "all"), cluster("one", fsm.ModeOne, "x"), cluster("all", fsm.ModeAll, "z"))
		b.start()
		b.drop("first")
		b.pass(time.Second)
		b.wantHas("x", "first")
		b.net.set(func(to string, _ link.Offer, _ bool) error {
			if to == "x" {
				return failWith(link.Unknown, link.CodeCut)
			}
			return nil
		})
		files := numbered("f", 8)
		b.drop(files...)
		b.pass(5 * time.Second)
		b.routes(to("one", "all"), cluster("one", fsm.ModeOne, "x", "y"), cluster("all", fsm.ModeAll, "z"))
		b.pass(3 * fsm.DefaultFailoverAfter)
		b.wantHas("y", files...)
		b.wantEmpty()
		b.stop()
	})
}
