package delivery

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func deliveryOf(size int64) *delivery {
	return &delivery{item: outbox.Item{Size: size}}
}

func smallDelivery() *delivery { return deliveryOf(1) }
func largeDelivery() *delivery { return deliveryOf(smallFile + 1) }

func (r *request) large() bool { return r.batch[0].item.Size > smallFile }

// testQueue is a queue whose requests end when the test says so.
type testQueue struct {
	*queue
	maxConn  int
	underWay []*request
}

func newTestQueue(maxConn int) *testQueue {
	c := &testQueue{maxConn: maxConn, queue: newQueue(&Uploader{cfg: Config{MaxConn: maxConn, OpenFiles: NewOpenFiles(0)}}, "c", "a")}
	c.kind, c.limit, c.room = peerRelay, limiter{limit: maxConn}, 4096
	return c
}

// dispatch starts what may start, as start does, and returns the last request.
func (c *testQueue) dispatch() (last *request) {
	for {
		batch := c.takeLocked(time.Now(), c.maxConn)
		if batch == nil {
			return last
		}
		last = &request{batch: batch}
		c.count(batch, 1)
		c.underWay = append(c.underWay, last)
	}
}

// end ends the nth of the requests under way.
func (c *testQueue) end(n int) *request {
	r := c.underWay[n]
	c.underWay = append(c.underWay[:n], c.underWay[n+1:]...)
	c.count(r.batch, -1)
	return r
}

// backlog fills the queues again.
func (c *testQueue) backlog(small, large bool) {
	for small && c.small.len() < (c.maxConn+1)*batchFiles {
		c.push(smallDelivery())
	}
	for large && c.large.len() < 4 {
		c.push(largeDelivery())
	}
}

// Small files that never end hold every request when a large one comes. It gets
// the first that becomes free.
func TestLargeFileGetsItsTurnBesideSmallOnes(t *testing.T) {
	for _, maxConn := range []int{1, 2, 3, 8} {
		c := newTestQueue(maxConn)
		c.backlog(true, false)
		c.dispatch()
		if len(c.underWay) != maxConn {
			t.Fatalf("max_conn %d: %d requests under way", maxConn, len(c.underWay))
		}
		c.backlog(true, true)
		c.end(0)
		if r := c.dispatch(); !r.large() {
			t.Errorf("max_conn %d: small files took the request that became free", maxConn)
		}
	}
}

// While both kinds wait, at least one request of each is under way, whatever the
// limit does. Where there is only one request they take turns.
func TestNeitherKindWaitsForTheOtherToEnd(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newTestQueue(rapid.IntRange(1, 8).Draw(t, "max_conn"))
		c.backlog(true, true)
		last := c.dispatch()
		for range rapid.IntRange(1, 60).Draw(t, "requests") {
			c.limit.limit = rapid.IntRange(1, c.maxConn).Draw(t, "limit")
			before := c.end(rapid.IntRange(0, len(c.underWay)-1).Draw(t, "ends"))
			c.backlog(true, true)
			if r := c.dispatch(); r != nil {
				last = r
			}
			switch {
			case c.requests() > c.maxConn:
				t.Fatalf("%d requests under way, want at most %d", c.requests(), c.maxConn)
			case c.maxConn == 1 && last.large() == before.large():
				t.Fatalf("two requests in a row are large: %v", last.large())
			case c.maxConn > 1 && (c.smallSending == 0 || c.largeSending == 0):
				t.Fatalf("%d small and %d large under way of %d", c.smallSending, c.largeSending, c.maxConn)
			}
		}
	})
}
