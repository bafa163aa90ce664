package delivery

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

func TestWithdrawalKeepsTheFilesOfAnOlderCollector(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.deliver("job")
		got, err := b.up.Withdraw(t.Context(), Withdrawal{Cluster: "c", Matches: func(string) bool { return true }})
		if err != nil || got.Left != 1 || got.Waiting+got.Deferred > 0 || len(got.Notes) != 1 {
			t.Errorf("got %+v, %v", got, err)
		}
		b.wantRetained("a", 1, 0)
	})
}

func TestNoWatermarkPassesAFileThatItsCollectorHasYetToDiscard(t *testing.T) {
	inBubble(t, fsm.ModeOne, []string{"a"}, func(t *testing.T, b *retainFixture) {
		b.start()
		b.change("a", func(in *fakeInbox) { in.jobsCode = link.CodeUnreachable })
		b.deliver("cancelled")
		got, err := b.up.Withdraw(t.Context(), Withdrawal{Cluster: "c", Matches: func(string) bool { return true }})
		if err != nil || got.Deferred != 1 {
			t.Fatalf("got %+v, %v", got, err)
		}
		b.deliver("later")
		b.change("a", func(in *fakeInbox) {
			if in.isSettled(in.published[0].key) {
				t.Error("the inbox can no longer find the file")
			}
		})
	})
}

func TestWithdrawalSelectsOneOfTwoFilesWithTheSameName(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, to("c"), cluster("c", fsm.ModeOne, "a"))
		b.unreachable("a")
		old, fresh := spool.NewTrackingID([]byte("old")), spool.NewTrackingID([]byte("fresh"))
		for _, job := range []spool.TrackingID{old, fresh} {
			b.stop()
			b.dropResult("film", job)
			b.start()
			b.advance(time.Minute)
		}
		if _, err := os.Stat(filepath.Join(b.dir, "film")); err == nil {
			t.Fatal("the result is unclaimed")
		}
		jobOf := func() map[outbox.Inode]spool.TrackingID {
			results, err := b.ob.Results(t.Context(), true)
			if err != nil {
				t.Fatal(err)
			}
			jobs := map[outbox.Inode]spool.TrackingID{}
			for _, r := range results {
				jobs[r.Inode] = r.Job
			}
			return jobs
		}
		before := jobOf()
		_, err := b.up.Withdraw(t.Context(), Withdrawal{
			Cluster: "c",
			Matches: func(string) bool { return true },
			Selects: func(it outbox.Item) bool { return before[it.Inode()] == old },
		})
		b.advance(time.Second)
		after := jobOf()
		if err != nil || len(before) != 2 || len(after) != 1 {
			t.Fatalf("the results were %v, and are %v: %v", before, after, err)
		}
		for _, job := range after {
			if job != fresh {
				t.Error("the other result is left")
			}
		}
		b.stop()
	})
}
