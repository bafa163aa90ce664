package delivery

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/history"
	"github.com/bucket-relay/bucket-relay/spool"
)

// outcomesIn describes each delivery by its queue and the event that is its outcome, as in "c@a: processed c@a".
func outcomesIn(t *testing.T, log *history.Log) string {
	t.Helper()
	page, err := log.Deliveries(t.Context(), history.Selection{Matches: func(history.Event) bool { return true }}, "", 100)
	if err != nil {
		t.Fatal(err)
	}
	var all []string
	for i, latest := range log.Outcomes(t.Context(), page.Events) {
		if e := page.Events[i]; latest == e {
			all = append(all, e.Queue+": pending")
		} else {
			all = append(all, fmt.Sprintf("%s: %s %s", e.Queue, latest.Kind, latest.Queue))
		}
	}
	return strings.Join(all, ", ")
}

// Each case begins with a file that collector a has published and that the queue retains.
func TestNoDeliveryStaysPendingAfterItsFileHasLeftTheCollector(t *testing.T) {
	only := func(b *retainFixture, collector string) {
		b.routes(to("c"), cluster("c", fsm.ModeOne, collector))
		b.advance(fsm.DefaultFailoverAfter + time.Minute)
	}
	restart := func(b *retainFixture, collectors ...string) {
		b.stop()
		b.routesBeforeStart(collectors...)
		b.start()
		b.advance(fsm.DefaultFailoverAfter + time.Minute)
	}
	check := func(b *retainFixture, changed Changed, err error) {
		if changed.Files != 1 || err != nil {
			b.t.Fatalf("got %+v, %v", changed, err)
		}
	}
	move := func(target string) func(*retainFixture) {
		return func(b *retainFixture) {
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
			b.advance(time.Minute)
			changed, err := b.up.Move(b.t.Context(), "c@a", target, time.Now())
			check(b, changed, err)
		}
	}
	drop := func(b *retainFixture) {
		changed, err := b.up.Drop(b.t.Context(), "c@a", time.Now())
		check(b, changed, err)
	}
	for _, c := range []struct {
		name string
		then func(*retainFixture)
		want string
	}{
		{"removed collector", func(b *retainFixture) { only(b, "b") }, "c@a: delivered c@b, c@b: processed c@b"},
		{"removed stand-in", func(b *retainFixture) { only(b, "b"); only(b, "d") }, "c@a: delivered c@b, c@b: delivered c@d, c@d: processed c@d"},
		{"restart", func(b *retainFixture) { restart(b, "a") }, "c@a: processed c@a, c@a: processed c@a"},
		{"restart without the collector", func(b *retainFixture) { restart(b, "b") }, "c@a: delivered c@b, c@b: processed c@b"},
		{"collector returns", func(b *retainFixture) { only(b, "b"); restart(b, "a", "b") }, "c@a: delivered c@b, c@b: delivered c@a, c@a: processed c@a"},
		{"move to a collector", move("c@b"), "c@a: moved c@a, c@b: processed c@b"},
		{"move to the unassigned queue", move("c@"), "c@a: moved c@a, c@b: processed c@b"},
		{"move by the rules", move(""), "c@a: moved c@a, c@b: processed c@b"},
		{"drop", drop, "c@a: removed c@a"},
		{"drop at a stand-in", func(b *retainFixture) { only(b, "b"); drop(b) }, "c@a: delivered c@b, c@b: removed c@a"},
		{"dead letter at the lost collector", func(b *retainFixture) {
			b.consume("a", spool.ProcessingFailed)
			b.advance(time.Minute)
			only(b, "b")
		}, "c@a: delivered c@b, c@b: processed c@b"},
		{"max_age, which spares a delivered file", func(b *retainFixture) {
			only(b, "b")
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.cfg.MaxAge = time.Second
			restart(b, "a")
		}, "c@a: delivered c@b, c@b: pending"},
	} {
		t.Run(c.name, func(t *testing.T) {
			collectors := []string{"a", "b", "d"}
			inBubble(t, fsm.ModeOne, collectors, func(t *testing.T, b *retainFixture) {
				log, err := history.Open(history.Config{Dir: t.TempDir(), LimitBytes: 1 << 20, FreeBytes: func() int64 { return 1 << 40 }, Logger: slog.New(slog.DiscardHandler)})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { b.stop(); _ = log.Close() }()
				b.cfg.History = log
				b.routesBeforeStart("a")
				b.start()
				if b.deliver("f1"); outcomesIn(t, log) != "c@a: pending" {
					t.Fatalf("at first: %s", outcomesIn(t, log))
				}
				c.then(b)
				b.advance(time.Minute)
				for _, id := range collectors {
					b.consume(id, spool.ProcessingDone)
				}
				if b.advance(time.Minute); outcomesIn(t, log) != c.want {
					t.Errorf("got %s, want %s", outcomesIn(t, log), c.want)
				}
			})
		})
	}
}
