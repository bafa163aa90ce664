package delivery

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// meteredLink fails every attempt, and adds up the bytes that the attempts would cost.
type meteredLink struct {
	link.Link
	failure *link.Error
	cost    int // of an attempt that gets no response

	mu    sync.Mutex
	bytes int
	last  time.Time // of an attempt that has left its connection open
}

func (*meteredLink) Path() link.Path { return link.Path{RoundTrip: time.Second} }

func (l *meteredLink) Probe(context.Context) error {
	<-time.After(time.Second)
	l.mu.Lock()
	defer l.mu.Unlock()
	const idleTimeout, keepAlive = 10 * time.Minute, 2 * time.Minute
	if l.failure.Status == 0 {
		l.bytes += l.cost
		return l.failure
	}
	idle := min(time.Since(l.last), idleTimeout)
	if idle == idleTimeout {
		l.bytes += nodetest.HandshakeBytes
	}
	l.bytes, l.last = l.bytes+nodetest.RejectionBytes+int(idle/keepAlive)*nodetest.KeepAliveBytes, time.Now()
	return l.failure
}

func (l *meteredLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	results, err := make([]spool.Result, len(offers)), l.Probe(ctx)
	for i := range results {
		results[i].Err = err
	}
	return results
}

// The first day of an outage is the most expensive one. A site also contacts its servers, and may have
// several queues.
func TestDailyBytesOfAQueueThatCannotDeliver(t *testing.T) {
	for name, c := range map[string]struct {
		failure     link.Error
		cost, bytes int
	}{
		"no response":      {link.Error{Code: link.CodeUnreachable, Cost: link.CostDial}, nodetest.UnansweredBytes, 1_500_000},
		"rejected token":   {link.Error{Code: link.CodeNoToken, Status: http.StatusUnauthorized}, 0, 1_500_000},
		"failed handshake": {link.Error{Code: link.CodeUnreachable}, nodetest.FailedHandshakeBytes, 1_500_000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c.failure.Outcome = link.Refused
				b, l := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a")), &meteredLink{failure: &c.failure, cost: c.cost}
				b.startWith(func(to link.Endpoint) link.Link { l.Link = b.net.open(to); return l })
				b.drop("one", "two")
				b.advance(24 * time.Hour)
				b.stop()
				if t.Logf("%d bytes", l.bytes); l.bytes > c.bytes || l.bytes == 0 {
					t.Errorf("want attempts of at most %d bytes", c.bytes)
				}
			})
		})
	}
}

// failingLink fails every attempt at once, and records when.
type failingLink struct {
	link.Link
	path     link.Path
	failure  *link.Error
	attempts []time.Time // a failing collector gets one attempt at a time
}

func (l *failingLink) Path() link.Path { return l.path }

func (l *failingLink) Probe(context.Context) error {
	l.attempts = append(l.attempts, time.Now())
	return l.failure
}

func (l *failingLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	return slices.Repeat([]spool.Result{{Err: l.Probe(ctx)}}, len(offers))
}

// With -v, this test prints the longest delays of a queue.
func TestQueueDelaysFollowThePathAndTheFailure(t *testing.T) {
	near, distant := link.Path{Near: true}, link.Path{RoundTrip: time.Second}
	unreachable := func(cost link.Cost) link.Error { return link.Error{Code: link.CodeUnreachable, Cost: cost} }
	full := link.Error{Code: "full", Status: http.StatusInsufficientStorage}
	for name, c := range map[string]struct {
		path    link.Path
		failure link.Error
		want    retry.Policy
	}{
		"near and unreachable":       {near, unreachable(link.CostDial), retry.Poll},
		"near and not ready":         {near, link.Error{Code: "not-ready", Status: http.StatusServiceUnavailable}, retry.Poll},
		"near and full":              {near, full, retry.Work},
		"refused on the LAN at once": {link.Path{}, unreachable(link.CostNone), retry.Poll},
		"distant and offline":        {distant, unreachable(link.CostDial), retry.Offline},
		"distant, failed handshake":  {distant, unreachable(link.CostConnection), retry.Rejected},
		"distant and paused":         {distant, link.Error{Code: link.CodePaused, Status: http.StatusServiceUnavailable}, retry.Unavailable},
		"distant and full":           {distant, full, retry.Rejected},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.failure.Outcome = link.Refused
				b, l := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a")), &failingLink{path: c.path, failure: &c.failure}
				b.startWith(func(to link.Endpoint) link.Link { l.Link = b.net.open(to); return l })
				b.drop("one")
				limit := c.want.Limit()
				b.advance(250 * limit)
				b.stop()
				var longest time.Duration
				for i, at := range l.attempts[1:] {
					longest = max(longest, at.Sub(l.attempts[i]))
				}
				if t.Logf("longest delay %s", longest.Round(time.Millisecond)); longest < limit*3/4 || longest > limit {
					t.Errorf("want about %s", limit)
				}
			})
		})
	}
}
