package delivery

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/link"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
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

// The first day of an outage is the most expensive one. Package network has the test for the server.
func TestDailyBytesOfAQueueThatCannotDeliver(t *testing.T) {
	for name, c := range map[string]struct {
		failure     link.Error
		cost, bytes int
	}{
		"no response":      {link.Error{Code: link.CodeUnreachable, Err: &net.OpError{Op: "dial", Err: os.ErrDeadlineExceeded}}, nodetest.UnansweredBytes, 300_000},
		"rejected token":   {link.Error{Code: link.CodeNoToken, Status: http.StatusUnauthorized}, 0, 400_000},
		"failed handshake": {link.Error{Code: link.CodeUnreachable, Err: x509.UnknownAuthorityError{}}, nodetest.FailedHandshakeBytes, 450_000},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c.failure.Outcome = link.Refused
				b, l := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a")), &meteredLink{failure: &c.failure, cost: c.cost}
				b.cfg.Near = func(string) bool { return false }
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
