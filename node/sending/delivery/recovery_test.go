package delivery

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// resumingLink fails its first request. The second request reads a byte at every interval, and never ends.
type resumingLink struct {
	link.Link
	failure  string // the code
	interval time.Duration
	requests atomic.Int32
}

func (l *resumingLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	for resumed := l.requests.Add(1) > 1; resumed && ctx.Err() == nil; {
		_, _ = offers[0].Body.ReadAt(make([]byte, 1), 0)
		select {
		case <-ctx.Done():
		case <-time.After(l.interval):
		}
	}
	return []spool.Result{{Err: &link.Error{Outcome: link.Transient, Code: l.failure}}}
}

func TestResumedUploadEndsTheFailureOfItsCollector(t *testing.T) {
	for name, c := range map[string]struct {
		failure  string
		interval time.Duration
		want     State
	}{
		"progress after a stall":     {link.CodeStalled, time.Second, StateOK},
		"progress after a cut":       {link.CodeCut, 16 * time.Second, StateOK},
		"no progress":                {link.CodeStalled, time.Hour, StateBackoff},
		"progress after no response": {link.CodeNoAnswer, time.Second, StateBackoff},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, l := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a")), &resumingLink{failure: c.failure, interval: c.interval}
				b.startWith(func(to link.Endpoint) link.Link { l.Link = b.net.open(to); return l })
				b.dropSized("video", 1<<20)
				b.advance(time.Minute)
				if st := b.status("a"); st.State != c.want || st.InFlight != 1 || l.requests.Load() != 2 {
					t.Errorf("after %d requests: %+v, want the state %s during the second", l.requests.Load(), st, c.want)
				}
				b.stop()
			})
		})
	}
}
