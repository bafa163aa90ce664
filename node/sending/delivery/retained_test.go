package delivery

import (
	"net/netip"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestFileIsRetainedUntilItIsProcessedOrDiscarded(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.archive = disktest.MemDir(t)
		wantArchived := func(want int) {
			t.Helper()
			if files, _ := filepath.Glob(filepath.Join(b.archive, "f?")); len(files) != want {
				t.Fatalf("the archive has %v, want %d files", files, want)
			}
		}
		b.start()
		b.deliver("f1", "f2", "f3")
		b.advance(time.Hour)
		b.wantRetained("a", 3, 0)
		wantArchived(0)
		s, stats := b.status("a"), b.ob.Stats()
		if !s.Condition.OK() || s.Late != 0 || s.Retained.Bytes != 39 || s.Retained.OldestS < 3600 || s.Holders.OfOldest != "a" {
			t.Errorf("status %+v", s)
		}
		if stats.Claimed != 0 || stats.Retained != 3 || !stats.Oldest.IsZero() {
			t.Errorf("outbox %+v, want 3 retained files and no backlog", stats)
		}

		b.consume("a", spool.ProcessingDone, "f2")
		b.consume("a", spool.ProcessingFailed, "f3")
		b.advance(30 * time.Second)
		b.wantRetained("a", 2, 0)
		wantArchived(1)
		if r := b.status("a").Retained; r.Failed != 1 || r.FailedName != "f3" || r.FailedReason != "exit code 65" {
			t.Errorf("retained files %+v", r)
		}
		if s := b.status("a"); s.Totals.Processed != 1 || s.Holders.LastFinished.IsZero() {
			t.Errorf("status %+v", s)
		}

		b.consume("a", spool.ProcessingDone, "f1")
		b.consume("a", spool.ProcessingDiscarded, "f3")
		b.advance(30 * time.Second)
		b.wantEmpty()
		wantArchived(3)
		if s := b.status("a"); s.Retained != (spool.Retained{}) || s.Totals.Processed != 2 || s.Totals.Discarded != 1 {
			t.Errorf("status %+v", s)
		}
		before := b.inbox("a")
		b.advance(24 * time.Hour)
		if after := b.inbox("a"); after.queries != before.queries || len(after.offered) != 3 {
			t.Errorf("%d queries without retained files and %d offers, want 0 and 3", after.queries-before.queries, len(after.offered))
		}
	})
}

func TestFinalReceiptCausesNoQuery(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.change("a", func(in *fakeInbox) { in.final = true })
		b.start()
		b.deliver("f1")
		b.wantEmpty()
		b.advance(time.Hour)
		if n, s := b.inbox("a").queries, b.status("a"); n != 0 || s.Retained != (spool.Retained{}) {
			t.Errorf("%d queries and status %+v", n, s.Retained)
		}
	})
}

func TestReplacedInboxIsRefilledWithFlaggedFiles(t *testing.T) {
	inBubble(t, fsm.ModeAll, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.limits = outbox.Limits{Names: 2, Items: 1, Chunk: 2, Read: 100} // the flag must survive an eviction
		b.start()
		b.deliver("f1", "f2", "f3", "f4", "f5")
		b.consume("a", spool.ProcessingDone, "f2")
		b.consume("b", spool.ProcessingDone)
		b.advance(time.Minute)
		b.wantRetained("b", 0, 0)
		if s := b.ob.Stats(); s.Claimed != 0 || s.Retained != 4 {
			t.Errorf("outbox %+v, want 4 retained files", s)
		}
		b.replace("a")
		b.advance(time.Minute)
		b.deliver("f6")
		b.wantPublished("a", "f1?", "f3?", "f4?", "f5?", "f6")
		b.wantPublished("b", "f1", "f2", "f3", "f4", "f5", "f6")
		b.consume("a", spool.ProcessingDone)
		b.consume("b", spool.ProcessingDone)
		b.advance(time.Minute)
		b.wantEmpty()
	})
}

func TestUnreachableHolderCausesNoRepeat(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.routesBeforeStart("a")
		b.start()
		b.deliver("f1")
		b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
		b.change("a", func(in *fakeInbox) { in.down = true })
		b.advance(10 * time.Second)
		if c := b.status("a").Condition; c.Status != spool.StatusWaiting || !strings.Contains(c.Reason, "cannot ask inbox a") {
			t.Errorf("condition %+v", c)
		}
		b.up.SetDown(map[fsm.CollectorID]bool{"a": true})
		b.deliver("f2")
		b.advance(10 * time.Minute)
		b.change("a", func(in *fakeInbox) { in.down = false })
		b.advance(time.Minute)
		b.wantPublished("b", "f2")
		if n, c := len(b.inbox("a").offered), b.status("a").Condition; n != 1 || !c.OK() {
			t.Errorf("%d offers and condition %+v, want 1 and ok", n, c)
		}
		b.wantRetained("a", 1, 0)
	})
}

// routesBeforeStart leaves only some collectors in the table.
func (b *retainFixture) routesBeforeStart(collectors ...string) {
	b.r.Table = tableOf(cluster("c", b.r.Table.Clusters["c"].Mode, collectors...))
}

func TestFailingQueriesAreReportedAndRepeatNothing(t *testing.T) {
	for code, want := range map[string]spool.Status{link.CodeQueryBlocked: spool.StatusStuck, link.CodeBadStates: spool.StatusWaiting} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.change("a", func(in *fakeInbox) { in.queryErr = failWith(link.Refused, code) })
			b.start()
			b.deliver("f1")
			b.advance(time.Hour)
			b.deliver("f2")
			if c, n := b.status("a").Condition, len(b.inbox("a").offered); c.Status != want || !strings.Contains(c.Reason, "injected by the test") || n != 2 {
				t.Errorf("%s: condition %+v and %d offers, want %s and 2", code, c, n, want)
			}
			b.wantRetained("a", 2, 0)
		})
	}
}

func TestCollectorThatStopsAcknowledgingRepeatsItsReceipts(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("f1", "f2")
		b.change("a", func(in *fakeInbox) { in.final = true })
		b.advance(time.Minute)
		b.wantEmpty()
		b.wantPublished("a", "f1", "f2")
	})
}

func TestCollectorThatKeepsLosingFilesCausesNoBusyLoop(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
			b.ordered = ordered
			b.change("a", func(in *fakeInbox) { in.forgetful = true })
			b.start()
			b.deliver("f1")
			b.drop(numbered("g", 40)...)
			b.advance(10 * time.Minute)
			repeats := strings.Count(strings.Join(b.published("a"), " "), "f1")
			if c := b.status("a").Condition; repeats > 40 || !strings.Contains(c.Reason, "repeatedly has no record") {
				t.Errorf("ordered %v: %d repeats and condition %+v", ordered, repeats, c)
			}
		})
	}
}

func TestRetainedFilesOfARemovedCollectorGoToTheOthers(t *testing.T) {
	for _, mode := range []fsm.Mode{fsm.ModeOne, fsm.ModeKey} {
		inBubble(t, mode, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
			b.routesBeforeStart("a")
			b.start()
			b.deliver("f1", "f2")
			b.routes(to("c"), cluster("c", mode, "b"))
			b.advance(fsm.DefaultFailoverAfter - time.Second)
			b.wantPublished("b")
			b.advance(time.Minute)
			b.wantPublished("b", "f1?", "f2?")
			b.wantRetained("a", 2, 0)
			if s := b.status("a"); s.Holders.OfOldest != "b" || !s.Condition.OK() {
				t.Errorf("status %+v", s)
			}
			b.consume("b", spool.ProcessingDone)
			b.advance(time.Minute)
			b.wantEmpty()
			if in := b.inbox("b"); !in.isSettled(in.published[0].key) {
				t.Error("the stand-in has not got the final watermark")
			}
		})
	}
}

func TestStandInIsDestroyedAfterItsReceipt(t *testing.T) {
	for name, c := range map[string]struct {
		destroy func(*retainFixture)
		next    string
	}{
		"replaced": {func(b *retainFixture) { b.replace("b") }, "b"},
		"removed":  {func(b *retainFixture) { b.routes(to("c"), failingOver("c", fsm.ModeOne, "a", "d")) }, "d"},
		"replaced after the collector has returned": {func(b *retainFixture) { b.replace("a"); b.advance(time.Minute); b.replace("b") }, "a"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, fsm.ModeOne, []string{"a", "b", "d"}, func(t *testing.T, b *retainFixture) {
				b.routesBeforeStart("a")
				b.change("a", func(in *fakeInbox) { in.loseReply = true })
				b.start()
				b.deliver("f1")
				b.change("a", func(in *fakeInbox) { in.down = true })
				b.routes(to("c"), failingOver("c", fsm.ModeOne, "a", "b"))
				b.advance(fsm.DefaultFailoverAfter + time.Minute)
				b.wantPublished("b", "f1?")
				b.wantRetained("a", 1, 0)

				c.destroy(b)
				b.advance(fsm.DefaultFailoverAfter + time.Minute)
				b.wantPublished(c.next, "f1?")
				b.consume(c.next, spool.ProcessingDone)
				b.advance(time.Minute)
				b.wantEmpty()
			})
		})
	}
}

func TestRestartKeepsRetainedFilesAndDuplicatesNothing(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("f1", "f2")
		for _, next := range []string{"f3", "f4"} {
			b.stop()
			b.consume("a", spool.ProcessingDone, "f2")
			b.start()
			b.deliver(next) // carries the watermarks of the earlier runs
			b.advance(time.Minute)
		}
		b.wantRetained("a", 3, 0)
		b.wantPublished("a", "f1", "f2", "f3", "f4")
		if dead := b.dead(); len(dead) > 0 {
			t.Errorf("a watermark has passed a retained file: %+v", dead)
		}
	})
}

func TestOrderedInboxGetsAnUnbrokenSequenceAfterItsReplacement(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.ordered = true
		b.start()
		b.deliver("f1", "f2", "f3", "f4")
		b.consume("a", spool.ProcessingDone, "f1", "f3")
		b.advance(time.Hour)
		if s := b.status("a"); s.Retained.Files != 3 || s.Holders.Behind != 1 || s.Totals.Processed != 2 {
			t.Fatalf("status %+v, want f3 behind f2", s)
		}
		b.replace("a")
		b.change("a", func(in *fakeInbox) { in.queryErr = failWith(link.Refused, link.CodeBadStates) }) // only Relay-After can tell
		b.deliver("f5", "f6")
		b.wantPublished("a", "f2?", "f3?", "f4?", "f5", "f6")
		if s := b.status("a"); s.State != StateOK {
			t.Errorf("state %s, want ok", s.State)
		}
	})
}

func TestFullQueueStopsAndResumes(t *testing.T) {
	inBubble(t, fsm.ModeAll, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.setLimit(3)
		b.deliver(numbered("f", 8)...)
		b.advance(time.Minute)
		b.wantRetained("a", 3, 5)
		if c := b.status("a").Condition; c.Status != spool.StatusStuck || c.Code != spool.CodeRetained || !strings.Contains(c.Remedy, "consumer of inbox a") {
			t.Errorf("condition %+v", c)
		}
		b.consume("a", spool.ProcessingDone, "f0000")
		b.advance(time.Minute)
		b.wantRetained("a", 3, 4)
		if c := b.status("a").Condition; c.Status != spool.StatusWaiting {
			t.Errorf("condition %+v while files finish, want waiting", c)
		}
		b.consume("a", spool.ProcessingFailed)
		b.advance(time.Hour)
		if c := b.status("a").Condition; c.Status != spool.StatusStuck || !strings.Contains(c.Remedy, "dead retry") {
			t.Errorf("condition %+v", c)
		}
		b.replace("a")
		b.change("a", func(in *fakeInbox) { in.consumes = true })
		b.advance(time.Minute)
		b.wantEmpty()
	})
}

func TestRetainedFilesDoNotFillAQueueInModeOne(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.setLimit(100)
		b.change("b", func(in *fakeInbox) { in.consumes = true })
		b.drop(numbered("f", 400)...)
		b.advance(time.Minute)
		b.wantRetained("a", 100, 0)
		if n := len(b.published("b")); n != 300 {
			t.Errorf("collector b has got %d files, want all 300 that a cannot take", n)
		}
	})
}

func TestQueriesObeyPauses(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("f1")
		paused := b.r
		paused.Paused = func(fsm.ClusterName, fsm.CollectorID) spool.Condition { return spool.Waiting("", "paused", "") }
		b.up.SetRoutes(paused)
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Hour)
		b.wantRetained("a", 1, 0)
		b.up.SetRoutes(b.r)
		b.advance(time.Second)
		b.wantEmpty()
	})
}

func TestMoveAndDropIncludeRetainedFiles(t *testing.T) {
	for _, drop := range []bool{false, true} {
		inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
			b.routesBeforeStart("a")
			b.limits = outbox.Limits{Names: 1, Items: 1, Chunk: 2, Read: 100}
			b.ordered = true
			b.start()
			b.deliver("f1", "f2")
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.deliver("f3")
			b.routes(to("c"), cluster("c", fsm.ModeOne, "a", "b"))
			want := Changed{Files: 3, Delivered: 2}
			if got, err := b.up.Count(t.Context(), "c@a"); got != want || err != nil {
				t.Errorf("Count = %+v, %v, want %+v", got, err, want)
			}
			change := func() (Changed, error) { return b.up.Move(t.Context(), "c@a", "c@b", time.Now()) }
			if drop {
				change = func() (Changed, error) { return b.up.Drop(t.Context(), "c@a", time.Now()) }
			}
			if got, err := change(); got != want || err != nil {
				t.Errorf("drop %v: got %+v, %v, want %+v", drop, got, err, want)
			}
			b.advance(time.Minute)
			b.wantRetained("a", 0, 0)
			if drop {
				b.wantEmpty()
			} else {
				b.wantPublished("b", "f1?", "f2?", "f3")
			}
		})
	}
}

func TestModeOnePrefersACollectorOnAnotherNode(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.r.RetainingHere = map[fsm.CollectorID]bool{"a": true}
		b.start()
		b.setLimit(120)
		b.drop(numbered("f", 100)...)
		b.advance(time.Minute)
		b.wantPublished("a")

		b.change("b", func(in *fakeInbox) { in.down = true })
		b.deliver("while-b-is-down")
		b.wantPublished("a", "while-b-is-down")
		if text := b.status("a").Holders.Unprotected.String(); !strings.Contains(text, "runs on this node") {
			t.Errorf("unprotected: %q", text)
		}

		b.change("b", func(in *fakeInbox) { in.down = false })
		b.advance(time.Minute)
		b.drop(numbered("g", 50)...)
		b.advance(time.Minute)
		b.wantRetained("b", 120, 0)
		b.wantRetained("a", 31, 0)
	})
}

func TestUnprotectedFilesAreExplained(t *testing.T) {
	for want, prepare := range map[string]func(*retainFixture){
		"":                     func(*retainFixture) {},
		"unlike other inboxes": func(b *retainFixture) { b.change("192.0.2.1", func(in *fakeInbox) { in.final = true }) },
		"on this machine": func(b *retainFixture) {
			b.cfg.OwnAddrs = func() []netip.Addr { return []netip.Addr{netip.MustParseAddr("192.0.2.1")} }
		},
	} {
		inBubble(t, fsm.ModeAll, []string{"192.0.2.1", "b"}, func(t *testing.T, b *retainFixture) {
			prepare(b)
			b.start()
			b.deliver("f1")
			if got := b.status("192.0.2.1").Holders.Unprotected.String(); !strings.Contains(got, want) || want == "" && got != "" {
				t.Errorf("unprotected: %q, want %q", got, want)
			}
		})
	}
}
