package delivery

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config/sendwindow"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// newWindowFixture returns a fixture with a send window, in which names that start with "urgent" have
// high priority. The clock of a bubble starts on Saturday, 2000-01-01, at 00:00 UTC.
func newWindowFixture(t *testing.T, window string, mode fsm.Mode) *fixture {
	t.Helper()
	b := newFixture(t, to("c"), cluster("c", mode, "a"))
	b.r.Urgent = func(name string) bool { return strings.HasPrefix(name, "urgent") }
	var err error
	if b.cfg.SendWindow, err = sendwindow.Parse(window); err != nil {
		t.Fatal(err)
	}
	return b
}

func TestOnlyUrgentFilesGoOutsideTheSendWindow(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne, fsm.ModeKey} {
		synctest.Test(t, func(t *testing.T) {
			b := newWindowFixture(t, "02:00-03:00 Europe/Berlin", mode)
			b.cfg.MaxLoaded = 16 // most files stay on disk
			b.start()
			files := numbered("f", 100)
			b.drop(files...)
			b.advance(time.Minute)
			b.drop("urgent")
			b.advance(58 * time.Minute)
			b.wantHas("a", "urgent")
			waiting := 0
			for _, q := range b.up.Status() {
				waiting += q.Depth.Files
				if c := q.Condition; q.Depth.Files > 0 && (c.Status != spool.StatusWaiting || !strings.HasSuffix(c.Reason, "until Sat 2000-01-01 02:00 CET") || q.Late != 0) {
					t.Errorf("%s: %+v", mode, q)
				}
			}
			if waiting != len(files) {
				t.Errorf("%s: %d files are counted", mode, waiting)
			}
			b.advance(2 * time.Minute)
			b.wantHas("a", append(files, "urgent")...)
			b.wantEmpty()
			b.stop()
		})
	}
}

// resumedLink counts the offers that ask to resume an upload.
type resumedLink struct {
	link.Link
	resumed *atomic.Int32
}

func (l resumedLink) Send(ctx context.Context, offers []link.Offer) []spool.Result {
	if offers[0].Resume {
		l.resumed.Add(1)
	}
	return l.Link.Send(ctx, offers)
}

func TestLargeUploadStopsAndResumesInTheNextWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWindowFixture(t, "00:00-00:10,00:30-00:40", fsm.ModeAll)
		gate, resumed := newGateNet(b.net), new(atomic.Int32)
		b.startWith(func(to link.Endpoint) link.Link { return resumedLink{gate.open(to), resumed} })
		for _, name := range []string{"large", "urgent"} {
			if err := os.WriteFile(filepath.Join(b.dir, name), make([]byte, 8<<20), 0o644); err != nil {
				t.Fatal(err)
			}
			b.ob.Rescan()
			b.advance(time.Minute)
		}
		b.advance(9 * time.Minute)
		if s := b.status("a"); gate.canceled.Load() != 1 || s.InFlight != 1 || s.State != StateOK || len(s.Totals.Failures) > 0 {
			t.Fatalf("%d uploads were stopped, want only the normal one, and no failure: %+v", gate.canceled.Load(), s)
		}
		close(gate.gate)
		b.advance(18 * time.Minute)
		if offers := b.net.offersTo("a"); len(offers) != 1 || offers[0].name != "urgent" {
			t.Fatalf("outside the window: %+v", offers)
		}
		b.advance(2 * time.Minute)
		if n := len(b.net.offersTo("a")); n != 2 || resumed.Load() != 1 {
			t.Errorf("%d offers, of which %d resumed", n, resumed.Load())
		}
		b.wantEmpty()
		b.stop()
	})
}

func TestOrderedQueueKeepsItsOrderAcrossAClosedWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWindowFixture(t, "00:00-00:10,00:30-00:40", fsm.ModeAll)
		b.ordered, b.ready = true, intake.Rename
		gate := newGateNet(b.net)
		if err := os.WriteFile(filepath.Join(b.dir, "1.bin"), make([]byte, 1<<20), 0o644); err != nil {
			t.Fatal(err)
		}
		b.drop("1.md5")
		b.startWith(gate.open)
		b.advance(11 * time.Minute)
		close(gate.gate)
		b.advance(18 * time.Minute)
		b.wantArrived("a")
		b.advance(2 * time.Minute)
		b.wantArrived("a", "1.bin", "1.md5")
	})
}

// The first collector may have published the file whose upload the window has interrupted.
func TestInterruptedUploadFailsOverInTheNextWindowAsAPossibleDuplicate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWindowFixture(t, "00:00-00:10,03:00-03:10", fsm.ModeOne)
		if err := os.WriteFile(filepath.Join(b.dir, "large"), make([]byte, 1<<20), 0o644); err != nil {
			t.Fatal(err)
		}
		b.startWith(newGateNet(b.net).open)
		b.advance(11 * time.Minute)
		b.routes(to("c"), failingOver("c", fsm.ModeOne, "b"))
		b.advance(168 * time.Minute)
		if offers := b.net.offersTo("b"); len(offers) > 0 {
			t.Fatalf("outside the window: %+v", offers)
		}
		b.advance(2 * time.Minute)
		if offers := b.net.offersTo("b"); len(offers) != 1 || !offers[0].dup {
			t.Errorf("in the next window: %+v", offers)
		}
		b.wantEmpty()
	})
}

// No normal file may serve as a trial outside the window, and unassigned files need a healthy collector.
func TestUrgentFilesBeyondTheMemoryLimitNeedNoSendWindow(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeAll, fsm.ModeOne} {
		for _, restart := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				b := newWindowFixture(t, "12:00-13:00", mode)
				// The normal files fill the smallest window, so the queue stops reading its directory for them.
				b.cfg.MaxLoaded, b.limits = 1, outbox.Limits{Names: 8, Items: 4, Chunk: 8, Read: 16}
				down, normal, urgent := b.unreachable("a"), numbered("f", 300), numbered("urgent", 100)
				b.start()
				for _, names := range [][]string{normal, urgent} {
					b.drop(names...)
					b.advance(time.Minute)
				}
				if restart {
					b.stop()
					b.start()
				}
				down.Store(false)
				b.advance(time.Hour)
				b.wantHas("a", urgent...)
				b.advance(12 * time.Hour)
				b.wantHas("a", append(normal, urgent...)...)
				b.wantEmpty()
			})
		}
	}
}

func TestUrgentFileReachesACollectorThatFailedInTheLastWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWindowFixture(t, "00:00-00:10", fsm.ModeOne)
		b.net.setResponder(func(string, link.Offer, bool) error { return failWith(link.Unknown, link.CodeCut) })
		b.start()
		b.drop("normal")
		b.advance(10*time.Minute + time.Second)
		b.net.setResponder(nil)
		b.drop("urgent")
		b.advance(10 * time.Minute)
		b.wantHas("a", "urgent")
		b.stop()
	})
}

func TestLatenessExcludesClosedWindowsAndPauses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newWindowFixture(t, "00:10-00:20", fsm.ModeAll)
		b.unreachable("a").Store(true)
		b.start()
		wantLate := func(when string, want time.Duration) {
			t.Helper()
			if got := b.status("a").Late; got.Round(time.Minute) != want {
				t.Errorf("%s: late by %s, want %s", when, got, want)
			}
		}
		b.drop("normal")
		b.advance(9 * time.Minute)
		wantLate("before the window", 0)
		b.advance(21 * time.Minute)
		wantLate("after the window", 10*time.Minute)
		b.drop("urgent")
		b.advance(15 * time.Minute)
		wantLate("with an urgent file", 15*time.Minute)
		paused := b.r
		paused.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }
		b.up.SetRoutes(paused)
		b.advance(5 * time.Minute)
		wantLate("during a pause", 0)
		b.up.SetRoutes(b.r)
		b.advance(2 * time.Minute)
		wantLate("after a pause", 2*time.Minute)
		b.stop()
	})
}

func TestRemedyNamesTheOwnerOfTheSendWindow(t *testing.T) {
	for isCentral, want := range map[bool]string{false: "reload", true: "sites set"} {
		if got := new(sendPeriod).condition(&Config{HasCentralWindow: isCentral}).Remedy; !strings.Contains(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
