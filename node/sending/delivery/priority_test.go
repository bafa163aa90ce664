package delivery

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

// backlog exceeds MaxLoaded, so its end is only in the queue's directory or in the unassigned queue.
const backlog = 700

// newSlowFixture returns a fixture whose two collectors each accept about ten files a second.
func newSlowFixture(t *testing.T, mode fsm.Mode) *fixture {
	b := newFixture(t, to("c"), cluster("c", mode, "a", "b"))
	b.cfg.MaxLoaded, b.cfg.Rate, b.net.delay = 256, 1000, time.Second
	b.r.Urgent = func(name string) bool { return strings.HasPrefix(name, "alarm") }
	return b
}

// wantAlarmSoon checks that the alarm arrives at one of the collectors while most files still wait.
func (b *fixture) wantAlarmSoon(collectors ...string) {
	b.t.Helper()
	b.advance(5 * time.Second)
	var got []string
	for _, c := range collectors {
		got = append(got, b.net.received(c)...)
	}
	if has := slices.Contains(got, "alarm=content of alarm"); !has || len(got) > backlog/2 {
		b.t.Errorf("collectors %v have %d files; alarm among them: %t", collectors, len(got), has)
	}
}

func TestUrgentFileOvertakesABacklog(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey} {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newSlowFixture(t, mode)
				b.drop(numbered("f", backlog)...)
				b.start()
				b.advance(3 * time.Second)
				b.drop("alarm")
				b.wantAlarmSoon("a", "b")
			})
		})
		t.Run(string(mode)+" after an outage and a restart", func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newSlowFixture(t, mode)
				b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Refused, link.CodeUnreachable) })
				b.drop(numbered("f", backlog)...)
				b.start()
				b.advance(5 * time.Second)
				b.drop("alarm")
				b.advance(5 * time.Second)
				b.stop()
				b.net.setResponder(nil)
				b.start()
				b.wantAlarmSoon("a", "b")
			})
		})
	}
}

func TestUrgentFileOvertakesAfterAFailover(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newSlowFixture(t, mode)
			both := b.r
			b.r.Table = tableOf(cluster("c", mode, "a"))
			b.unreachable("a")
			b.drop(numbered("f", backlog)...)
			b.start()
			b.advance(5 * time.Second)
			b.drop("alarm")
			b.advance(5 * time.Second)
			b.up.SetRoutes(both)
			b.wantAlarmSoon("b")
		})
	}
}

// A small file shares the rate equally with the large file, so each of its copies may take twice its
// own time. It also waits for one burst of each upload, which takes up to a second.
func TestSmallFileWaitsBrieflyAtALowRate(t *testing.T) {
	for _, c := range []struct{ rate, large, small, collectors int }{
		{1000, 1 << 20, 100, 1},
		{1000, 50_000, 100, 1}, // the large file would fit into a batch on a fast link
		{1000, 1 << 20, 100, 4},
		{1000, 1 << 20, 1500, 1}, // the small file exceeds the budget
		{1000, 50_000, 4000, 1},
		{10_000, 1 << 20, 100, 1},
		{10_000, 1 << 20, 16 << 10, 1},
		{100_000, 4 << 20, 100, 1},
	} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				collectors := numbered("c", c.collectors)
				b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, collectors...))
				limit := link.NewRateLimit(int64(c.rate))
				b.cfg.Rate, b.cfg.MaxConn = int64(c.rate), limit.MaxRequests(30)
				b.startWith(limit.Wrap(b.net.open))
				b.dropSized("large-1", c.large)
				b.dropSized("large-2", c.large)
				allowed := time.Duration(1+c.collectors)*time.Second + time.Duration(2*c.small*c.collectors)*time.Second/time.Duration(c.rate)
				for i := range 3 { // the first file meets collectors that have not responded yet
					b.advance(1300 * time.Millisecond)
					b.dropSized(fmt.Sprint("small-", i), c.small)
					b.advance(allowed)
					for _, id := range collectors {
						if got := b.net.offersTo(id); len(got) != i+1 || got[i].name != fmt.Sprint("small-", i) {
							t.Fatalf("%s after small-%d was dropped, collector %s has %v", allowed, i, id, got)
						}
					}
				}
			})
		})
	}
}

// dropSized is like drop for one file of the given size.
func (b *fixture) dropSized(name string, size int) {
	b.t.Helper()
	if err := os.WriteFile(filepath.Join(b.dir, name), make([]byte, size), 0o644); err != nil {
		b.t.Fatal(err)
	}
	b.ob.Rescan()
}

// distantLink is a link whose probes take a round trip, and whose requests can be cut.
type distantLink struct {
	link.Link
	probes, cuts *atomic.Int32 // probes so far; requests that are still to be cut after 40 s
}

func (l distantLink) Probe(ctx context.Context) error {
	l.probes.Add(1)
	time.Sleep(100 * time.Millisecond)
	return l.Link.Probe(ctx)
}

func (distantLink) Path() link.Path { return link.Path{RoundTrip: 100 * time.Millisecond} }

func (l distantLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	if l.cuts.Add(-1) < 0 {
		return l.Link.Send(ctx, offers)
	}
	time.Sleep(40 * time.Second)
	return slices.Repeat([]spool.Result{{Err: failWith(link.Unknown, link.CodeStalled)}}, len(offers))
}

func (b *fixture) startDistant() (probes, cuts *atomic.Int32) {
	probes, cuts = new(atomic.Int32), new(atomic.Int32)
	b.startWith(func(to link.Endpoint) link.Link { return distantLink{b.net.open(to), probes, cuts} })
	return probes, cuts
}

func TestDistantCollectorIsProbedRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		down := b.unreachable("a")
		probes, _ := b.startDistant()
		b.drop("f")
		b.advance(time.Hour)
		if n := probes.Load(); n > 300 {
			t.Errorf("%d probes in an hour, want at most 300", n)
		}
		down.Store(false)
		b.up.EndBackoff()
		b.advance(time.Second)
		b.wantHas("a", "f")
	})
}

func TestInterruptedUploadContinuesWithoutBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeAll, "a"))
		_, cuts := b.startDistant()
		cuts.Store(20)
		b.drop("f")
		b.advance(20*40*time.Second + 10*time.Second)
		b.wantHas("a", "f")
	})
}
