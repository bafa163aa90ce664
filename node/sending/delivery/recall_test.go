package delivery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery/job"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestRecallTakesOnlyUnreadFiles(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("begun", "unread")
		b.begin("a", "begun")
		b.drain("a")
		b.advance(time.Minute)
		b.wantPublished("a", "begun")
		b.wantPublished("b", "unread")
		b.wantRetained("a", 1, 0)
		b.wantRetained("b", 1, 0)
		b.consume("a", spool.ProcessingDone)
		b.consume("b", spool.ProcessingDone)
		b.advance(time.Minute)
		b.wantEmpty()
	})
}

func TestJobStaysUntilItsWorkerHasDeletedIt(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.reject("a", spool.WorkerRecallRetries, failWith(link.Refused, link.CodeUnreachable))
		b.drain("a")
		b.advance(10 * time.Second)
		b.wantPublished("b")
		b.reject("a", spool.WorkerRecallRetries, nil)
		b.advance(5 * time.Second)
		b.wantPublished("a")
		b.wantPublished("b", "job")
	})
}

// The old copy would otherwise take the name of the new one.
func TestReturningWorkerDeletesAJobBeforeItGetsItAgain(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.change("a", func(in *fakeInbox) { in.down = true })
		b.drain()
		b.advance(time.Minute)
		b.wantPublished("b", "job?")
		b.drain("b")
		b.change("a", func(in *fakeInbox) { in.down = false })
		b.advance(time.Minute)
		b.wantPublished("a", "job?")
		b.wantPublished("b")
	})
}

func TestOneHeldRequestReturnsTheLoadAndTheOutcomes(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.distant = true
		b.deliver("job")
		b.begin("a", "job")
		b.advance(2 * time.Minute)
		before := b.inbox("a")
		b.advance(10 * time.Minute)
		after := b.inbox("a")
		if n := after.worker.follows - before.worker.follows; n > 50 || after.queries > before.queries {
			t.Errorf("ten minutes have cost %d held requests and %d queries", n, after.queries-before.queries)
		}
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Second)
		b.wantEmpty()
	})
}

// The worker would hold the request for 25 s, because its load does not change.
func TestOrderEndsTheHeldRequestAndLeavesWithTheNext(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.distant = true
		b.deliver("begun", "unread")
		b.begin("a", "begun")
		b.advance(time.Second)
		b.drain("a")
		b.advance(2 * time.Second)
		b.wantPublished("b", "unread")
		b.wantRetained("a", 1, 0)
		if w := b.inbox("a").worker; w.recalls == 0 || w.mostInFlight != 1 {
			t.Errorf("the worker has had %d orders, and up to %d requests at a time", w.recalls, w.mostInFlight)
		}
	})
}

// The workers fail in turn, as they do if every file is poison. Each recall restarts the file's attempts.
func TestFileThatFailsEverywhereStopsMoving(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		const maxRecalls = 6
		b.deliver("poison")
		b.change("a", func(in *fakeInbox) { in.published[0].awaitsRetry = true })
		b.drain()
		failing, working := "a", "b"
		for range 2 * maxRecalls {
			b.change(failing, func(in *fakeInbox) { in.worker.fail() })
			b.change(working, func(in *fakeInbox) { in.worker.recover() })
			b.advance(5 * time.Second)
			failing, working = working, failing
		}
		if offers := len(b.inbox("a").offered) + len(b.inbox("b").offered); offers != 1+maxRecalls {
			t.Errorf("the file was sent %d times", offers)
		}
		b.wantPublished("a", "poison?")
		b.change("a", func(in *fakeInbox) { in.worker.fail() })
		b.change("b", func(in *fakeInbox) { in.worker.recover() })
		b.drain("a")
		b.advance(15 * time.Second)
		b.wantPublished("b", "poison?")
	})
}

func TestDrainedWorkerThatIsStoppedGivesUpBegunFiles(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("begun")
		b.begin("a", "begun")
		b.change("a", func(in *fakeInbox) {
			in.worker.state = spool.ConsumerStopped
			in.addForeign("other")
		})
		b.drain("a")
		b.advance(5 * time.Second)
		b.wantPublished("b", "begun?")
	})
}

// The file of another sender makes the sender look for a waiting file of its own.
func TestRunningJobIsNotRecalled(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.begin("a", "job")
		b.change("a", func(in *fakeInbox) { in.addForeign("other") })
		b.drain()
		b.advance(10 * time.Minute)
		if got := b.inbox("a").worker.recalls; got != 0 {
			t.Errorf("the worker has had %d orders for the file", got)
		}
	})
}

func TestFreeSlotsAllowForFilesThatWait(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		wantFree := func(when string, want int) {
			t.Helper()
			b.up.FreeSlots("c")
			b.advance(2 * time.Second)
			if got := b.up.FreeSlots("c"); got != want {
				t.Errorf("%s: got %d, want %d", when, got, want)
			}
		}
		b.deliver("first")
		b.begin("a", "first")
		wantFree("one worker is busy and one drains", 0)
		b.drain()
		wantFree("one worker is idle", 1)
		b.consume("a", spool.ProcessingDone)
		b.advance(time.Hour)
		wantFree("after an idle hour", 2)
		b.drain("b")
		b.deliver("second", "third")
		b.begin("a", "second")
		b.reject("a", spool.WorkerRecall, failWith(link.Refused, link.CodeUnreachable))
		b.drain()
		wantFree("a file is about to move to the idle worker", 0)
	})
}

// The file of another sender makes the sender ask for its own file while that is running.
func TestBegunFileMovesOnceItWaitsAgain(t *testing.T) {
	for name, waitAgain := range map[string]func(*retainFixture){
		"it awaits a retry": func(b *retainFixture) {
			b.change("a", func(in *fakeInbox) {
				in.published[0].isBegun = false
				in.published[0].awaitsRetry = true
				in.worker.retrying = 1
			})
		},
		"it is put back": func(b *retainFixture) {
			b.change("a", func(in *fakeInbox) { in.published[0].isBegun = false })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inPool(t, func(t *testing.T, b *retainFixture) {
				b.deliver("job")
				b.begin("a", "job")
				b.change("a", func(in *fakeInbox) { in.addForeign("other") })
				b.drain("a")
				b.advance(5 * time.Second)
				b.wantPublished("b")
				waitAgain(b)
				b.advance(time.Minute)
				if got := b.published("b"); len(got) != 1 {
					t.Errorf("the taker has %v", got)
				}
			})
		})
	}
}

func TestDistantWorkerIsPolledWhenFailoverAfterEnds(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.distant = true
		b.deliver("job")
		b.begin("a", "job")
		b.drain()
		b.advance(10 * time.Minute)
		b.change("a", func(in *fakeInbox) { in.down = true })
		for w := b.up.queueOf("c", "a").worker; !w.isSilent(); {
			b.advance(time.Second)
		}
		b.advance(28 * time.Second)
		b.wantPublished("b")
		b.advance(4 * time.Second)
		b.wantPublished("b", "job?")
	})
}

func TestRetriedDeadLetterLeavesAWorkingDonor(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.begin("a", "job")
		b.change("a", func(in *fakeInbox) { in.addForeign("other") })
		b.drain()
		b.advance(time.Minute) // the sender learns that its file is begun
		b.consume("a", spool.ProcessingFailed, "job")
		b.begin("a", "other")
		b.advance(time.Minute)
		b.change("a", func(in *fakeInbox) { in.published[0].isBegun = false })
		b.consume("a", spool.ProcessingPending, "job")
		b.advance(2 * time.Minute)
		b.wantPublished("b", "job")
	})
}

// The retry begins just before its recall, so the donor's loads before and after the attempt are equal.
func TestRetryThatWasRunningIsAskedForAgainButSeldom(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.begin("a", "job")
		b.change("a", func(in *fakeInbox) { in.worker.fail() })
		b.drain()
		b.advance(time.Minute)
		if follows := b.inbox("a").worker.follows; follows > 100 {
			t.Errorf("the donor has had %d requests in a minute", follows)
		}
		b.change("a", func(in *fakeInbox) {
			in.published[0].isBegun = false
			in.published[0].awaitsRetry = true
		})
		b.advance(35 * time.Second)
		b.wantPublished("b", "job?")
	})
}

func TestFreeSlotsIgnoreFilesThatCannotMove(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("first", "second", "third")
		b.change("a", func(in *fakeInbox) { in.down = true })
		cl := cluster("c", fsm.ModeOne, "a", "b")
		cl.FailoverAfter = fsm.FailoverNever
		b.routes(to("c"), cl)
		b.advance(time.Minute)
		if got := b.up.FreeSlots("c"); got != 1 {
			t.Errorf("got %d, want 1", got)
		}
	})
}

func TestRemedyForAPlainInboxInAPoolNamesTheOptionWorker(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("first")
		b.change("b", func(in *fakeInbox) {
			in.worker = nil
			in.final = true
		})
		b.drain("a")
		b.deliver("second")
		if got := fmt.Sprint(b.status("b").Holders.Unprotected); !strings.Contains(got, "c,worker") {
			t.Errorf("got %q", got)
		}
	})
}

// The list is the first to ask the empty inbox, because no time passes.
func TestFailedJobIsListedJustAfterItsWorkerHasLostItsDisk(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.consume("a", spool.ProcessingFailed)
		b.advance(time.Minute)
		b.change("a", func(in *fakeInbox) {
			in.worker.offers = spool.JobExplain
			clear(in.rows)
			in.published = nil
		})
		listed := 0
		err := b.up.FailedFiles(func(outbox.DeadEntry) bool { return true }).Each(t.Context(), func(FailedFile) error {
			listed++
			return nil
		})
		if err != nil || listed != 1 {
			t.Errorf("the list has %d jobs, and the error %v", listed, err)
		}
	})
}

func TestRecallAddsUpTheKillsThatAWorkerHasCounted(t *testing.T) {
	r := recall{load: spool.Load{Tries: 3}}
	j := &leavingJob{from: job.Job{State: job.Assigned, Runs: 2}, report: spool.Job{State: spool.ProcessingPending, Interrupted: 3}}
	if next := r.afterReturn(j); next.Runs != 5 || next.HasEnded() {
		t.Errorf("the job returns as %+v", next)
	}
}
