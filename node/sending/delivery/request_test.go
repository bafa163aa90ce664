package delivery

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/schedule"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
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

// dropResult is like drop for a result of a job. The uploader must not be running.
func (b *fixture) dropResult(name string, job spool.TrackingID) {
	b.t.Helper()
	dir, err := disk.Open(b.dir)
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = dir.Close() }()
	f, err := dir.Create(name, 0o644)
	if err != nil {
		b.t.Fatal(err)
	}
	defer func() { _ = f.Close() }()
	if _, err := f.Write([]byte("content of " + name)); err != nil {
		b.t.Fatal(err)
	}
	if err := f.SetTag(spool.TrackingTag + string(job)); err != nil || f.Tag() == "" {
		b.t.Skipf("the file system has no extended attributes: %v", err)
	}
}

func TestGatedResultDelaysOnlyItselfAndIsNoFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		old, fresh := spool.NewTrackingID([]byte("old")), spool.NewTrackingID([]byte("fresh"))
		var isConfirmed atomic.Bool
		b.cfg.MaySendResult = func(job spool.TrackingID) bool { return job == fresh || isConfirmed.Load() }
		b.dropResult("old", old)
		b.dropResult("fresh", fresh)
		b.drop("plain")
		b.start()
		b.advance(2 * time.Minute)
		b.wantHas("a", "fresh", "plain")
		if failures := b.up.Totals().Failures; len(failures) > 0 || b.status("a").Condition.Status == spool.StatusStuck {
			t.Errorf("failures %v:\n%s", failures, b.dump())
		}
		isConfirmed.Store(true)
		b.advance(2 * gatePause)
		b.wantHas("a", "fresh", "old", "plain")
		b.stop()
	})
}

// The queue would otherwise offer the result to the stand-in again and again, without any pause.
func TestGatedResultWaitsForAStandInToo(t *testing.T) {
	now := time.Now()
	f := newFile(outbox.Item{}, now)
	f.enterDoubt(now.Add(-time.Hour))
	tr := &triage{schedule: schedule.New[*file](schedule.Config{}), now: now}
	tr.delayGated(f)
	if f.isDueForStandIn(time.Minute, now) || !f.isDueForStandIn(time.Minute, now.Add(gatePause)) {
		t.Errorf("the result is due at %s", f.standIn.retryAt)
	}
}
