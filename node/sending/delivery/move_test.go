package delivery

import (
	"testing"
	"time"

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
