package delivery

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// This file tests retained files together with restarts and with the commands of an operator.

func TestRefillAfterARestartIsFlagged(t *testing.T) {
	for _, ordered := range []bool{false, true} {
		inBubble(t, fsm.ModeAll, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
			b.ordered = ordered
			b.change("b", func(in *fakeInbox) { in.down = true })
			b.start()
			b.deliver("f1", "f2")
			b.advance(time.Minute)
			b.deliver("f3")
			b.change("a", func(in *fakeInbox) { in.down = true })
			b.advance(time.Minute)
			b.deliver("unsent")
			for range 2 {
				b.stop()
				b.start()
				b.advance(time.Second)
			}
			b.replace("a")
			b.replace("b")
			b.advance(time.Minute)
			b.wantPublished("a", "f1?", "f2?", "f3?", "unsent")
			b.wantPublished("b", "f1", "f2", "f3", "unsent")
		})
	}
}

func TestConfirmationAfterARestartIsNoPossibleDuplicate(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("f1")
		b.stop()
		b.start()
		b.advance(time.Minute)
		b.wantRetained("a", 1, 0)
		if n := b.up.Totals().PossibleDuplicates; n != 0 {
			t.Errorf("%d possible duplicates, want 0", n)
		}
	})
}

// failOverFromRemovedCollector leaves f1 and f2 in the queue of the removed collector a, and at its stand-in b.
func (b *retainFixture) failOverFromRemovedCollector() {
	b.t.Helper()
	b.routesBeforeStart("a")
	b.start()
	b.deliver("f1", "f2")
	b.routes(to("c"), cluster("c", fsm.ModeOne, "b"))
	b.advance(fsm.DefaultFailoverAfter + time.Minute)
	b.wantPublished("b", "f1?", "f2?")
}

func TestFileAtAStandInIsFlaggedAtItsOwnCollectorAfterARestart(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.failOverFromRemovedCollector()
		b.stop()
		b.replace("a")
		b.routesBeforeStart("a", "b")
		b.start()
		b.advance(time.Minute)
		b.wantPublished("a", "f1?", "f2?")
	})
}

func TestMoveLeavesTheFilesAtALiveStandIn(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b", "d"}, func(t *testing.T, b *retainFixture) {
		move := func(to string, want Changed) {
			t.Helper()
			if got, err := b.up.CountMove(t.Context(), "c@a", to); got != want || err != nil {
				t.Errorf("CountMove to %q = %+v, %v, want %+v", to, got, err, want)
			}
			if got, err := b.up.Move(t.Context(), "c@a", to, time.Now()); got != want || err != nil {
				t.Errorf("Move to %q = %+v, %v, want %+v", to, got, err, want)
			}
			b.advance(time.Minute)
		}
		b.failOverFromRemovedCollector()
		if r := b.status("a").Retained; r.AtStandIns != 2 || b.status("a").Holders.StandIns.String() != "inbox b" {
			t.Errorf("retained files %+v, want 2 at collector b", r)
		}
		move("", Changed{AtStandIns: 2})
		move("c@b", Changed{AtStandIns: 2})
		b.wantPublished("b", "f1?", "f2?")
		b.wantRetained("a", 2, 0)

		b.routes(to("c"), cluster("c", fsm.ModeOne, "b", "d"))
		b.change("b", func(in *fakeInbox) { in.down = true })
		b.advance(time.Minute)
		move("c@d", Changed{Files: 2, Delivered: 2})
		b.wantPublished("d", "f1?", "f2?")
	})
}

func TestDrainingCollectorOfAnOrderedOutboxExplainsWhyItGetsFiles(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		b.ordered = true
		b.start()
		b.deliver("f1")
		first, other, cl := 0, 1, cluster("c", fsm.ModeOne, "a", "b")
		if len(b.published("a")) == 0 {
			first, other = 1, 0
		}
		draining := cl.Collectors[first].ID
		cl.Collectors[first].State = fsm.StateDraining
		b.routes(to("c"), cl)
		b.deliver("f2")
		b.wantPublished(string(draining), "f1", "f2")
		if c := b.status(draining).Condition; c.Status != spool.StatusWaiting || !strings.Contains(c.Remedy, "stop adding files") {
			t.Errorf("condition %+v", c)
		}
		b.consume(string(draining), spool.ProcessingDone)
		b.advance(time.Minute)
		b.deliver("f3")
		b.wantPublished(string(cl.Collectors[other].ID), "f3")
		if c := b.status(draining).Condition; !c.OK() {
			t.Errorf("condition %+v of the empty queue", c)
		}
	})
}

func TestResendSkipsRetainedFilesAndRetainsItsCopies(t *testing.T) {
	inBubble(t, fsm.ModeAll, []string{"a", "b"}, func(t *testing.T, b *retainFixture) {
		resend := func() {
			t.Helper()
			files, err := b.ob.Archived(t.Context(), time.Time{}, time.Time{}, func(string) bool { return true })
			if err != nil || len(files) != 1 {
				t.Fatalf("archived files %+v, %v, want one", files, err)
			}
			r, err := b.up.NewResend("", false)
			if err == nil {
				err = r.Run(t.Context(), files, failOnError{t})
			}
			if err != nil {
				t.Fatal(err)
			}
			b.advance(time.Minute)
		}
		b.archive = disktest.MemDir(t)
		b.start()
		b.deliver("f1")
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Minute)
		resend()
		b.wantPublished("a", "f1", "f1")
		b.wantPublished("b", "f1") // it still has the original
		b.wantRetained("a", 1, 0)
		b.wantRetained("b", 1, 0)

		b.consume("a", spool.ProcessingDone)
		b.consume("b", spool.ProcessingDone)
		b.advance(time.Minute)
		resend() // fails if the first copy has entered the archive
		b.wantRetained("a", 1, 0)
		b.wantRetained("b", 1, 0)
	})
}

func TestRetainedFileNeedsNoDoneFileToBeSentAgain(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.ready = intake.DoneFile
		b.start()
		b.deliver("f1", "f1.done")
		b.advance(time.Minute)
		b.wantRetained("a", 1, 0)
		if _, err := os.Stat(filepath.Join(b.dir, "f1.done")); !os.IsNotExist(err) {
			t.Errorf("the done file of the retained file: %v, want it removed", err)
		}
		b.deliver("f1") // the producer is still writing the next file of that name
		b.stop()
		b.replace("a")
		b.start()
		b.advance(time.Minute)
		b.wantPublished("a", "f1?")
		b.deliver("f1.done")
		b.advance(time.Minute)
		b.wantPublished("a", "f1", "f1?")
	})
}
