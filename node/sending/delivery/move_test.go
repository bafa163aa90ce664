package delivery

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestMoveTakesOnlyUnreadFiles(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("begun", "unread")
		b.begin("a", "begun")
		b.drain("a")
		b.advance(time.Minute)
		b.wantPublished("a", "begun")
		b.wantPublished("b", "unread")
		b.wantRetained("a", 2, 0)
		b.consume("a", spool.ProcessingDone)
		b.consume("b", spool.ProcessingDone)
		b.advance(time.Minute)
		b.wantEmpty()
	})
}

func TestSlowMoveRenewsItsWithdrawal(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("film")
		b.change("b", func(in *fakeInbox) { in.uploadTime = 3 * spool.WithdrawalTime })
		b.drain("a")
		b.advance(4 * spool.WithdrawalTime)
		b.wantPublished("b", "film")
		if restored := b.inbox("a").worker.restored; len(restored) > 0 {
			t.Errorf("the donor has restored %v during the upload", restored)
		}
	})
}

// The removal that ends the first move would otherwise delete the only copy that a worker has.
func TestFileDoesNotReturnBeforeItsRemoval(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.reject("a", spool.WorkerRemove, failWith(link.Refused, link.CodeUnreachable))
		b.drain("a")
		b.advance(5 * time.Second)
		b.wantPublished("b", "job")
		b.drain("b")
		b.advance(10 * time.Second)
		if b.up.queueOf("c", "a").worker.view(time.Now()).mayTake {
			t.Error("a worker with a follow-up may take files")
		}
		b.wantPublished("b", "job")
		b.reject("a", spool.WorkerRemove, nil)
		b.advance(10 * time.Second)
		b.wantPublished("a", "job")
		b.wantPublished("b")
	})
}

// The taker loses the file, so the sender offers it to the donor again, which repeats its receipt.
func TestOfferCancelsTheRemovalOfItsFile(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.reject("a", spool.WorkerRemove, failWith(link.Refused, link.CodeUnreachable))
		b.drain("a")
		b.advance(5 * time.Second)
		b.change("b", func(in *fakeInbox) {
			clear(in.rows)
			in.published = nil
		})
		b.reject("a", spool.WorkerInspect, failWith(link.Refused, link.CodeUnreachable))
		b.drain("b")
		b.advance(time.Minute)
		offers := len(b.inbox("a").offered)
		b.reject("a", spool.WorkerRemove, nil)
		b.advance(time.Minute)
		b.wantPublished("a", "job?")
		if got := b.inbox("a").offered; offers != 2 || len(got) != offers {
			t.Errorf("the donor has had the offers %v, of which %d came before its follow-up", got, offers)
		}
	})
}

// The workers fail in turn, as they do if every file is poison. Each move restarts the file's attempts.
func TestFileThatFailsEverywhereStopsMoving(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("poison")
		b.drain()
		failing, working := "a", "b"
		for range 2 * maxMoves {
			b.change(failing, func(in *fakeInbox) { in.worker.fail() })
			b.change(working, func(in *fakeInbox) { in.worker.recover() })
			b.advance(5 * time.Second)
			failing, working = working, failing
		}
		if offers := len(b.inbox("a").offered) + len(b.inbox("b").offered); offers != 1+maxMoves {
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

// The worker states no retries, and declines the action that withdraws them.
func TestOlderWorkerIsNotAskedForRetries(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.reject("a", spool.WorkerWithdrawRetries, failWith(link.Refused, link.CodeNotAcknowledged))
		b.change("a", func(in *fakeInbox) { in.worker.state = spool.ConsumerStopped })
		b.drain()
		b.advance(5 * time.Second)
		b.wantPublished("b", "job")
	})
}

// The file of another sender makes the sender ask for its own file while that is running.
func TestWorkingDonorIsAskedOnceForABegunFile(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.begin("a", "job")
		b.change("a", func(in *fakeInbox) { in.addForeign("other") })
		b.drain()
		b.advance(10 * time.Minute)
		if got := b.inbox("a").worker.withdrawals; got != 1 {
			t.Errorf("the donor has had %d requests for the file", got)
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
		b.reject("a", spool.WorkerWithdraw, failWith(link.Refused, link.CodeUnreachable))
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

// The retry begins just before its withdrawal, so the donor's loads before and after the attempt are equal.
func TestRetryThatWasRunningIsAskedForAgainButSeldom(t *testing.T) {
	inPool(t, func(t *testing.T, b *retainFixture) {
		b.deliver("job")
		b.begin("a", "job")
		b.change("a", func(in *fakeInbox) { in.worker.fail() })
		b.drain()
		b.advance(time.Minute)
		if actions := b.inbox("a").worker.actions; actions > 100 {
			t.Errorf("the donor has had %d requests in a minute", actions)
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
		if got := fmt.Sprint(b.status("b").Retained.Unprotected); !strings.Contains(got, "c,worker") {
			t.Errorf("got %q", got)
		}
	})
}
