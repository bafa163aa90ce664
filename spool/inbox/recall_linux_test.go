package inbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func asWorker(c *Config) {
	c.AcknowledgeProcessed = true
	c.Worker = true
}

// The scopes of a recall for the consumer `each`.
var (
	ofUnread  = Recall{}
	ofRetries = Recall{TakesRetries: true}
)

// wantRecall recalls files, and compares the resulting states.
func wantRecall(t *testing.T, in *Inbox, scope Recall, states string, keys ...string) {
	t.Helper()
	got, err := in.Recall(keys, scope)
	wantErr(t, "recall", err, nil)
	want(t, "recall", got, "["+states+"]")
}

// mustWithdrawnFile returns a closed worker whose file a with testID(1) is back in stage/. An interrupted recall leaves that,
// and so does a withdrawal by version 0.12.0.
func mustWithdrawnFile(t *testing.T) (dir string) {
	t.Helper()
	dir = mustTagDir(t)
	in := mustInbox(t, dir, asWorker)
	mustPut(t, in, testID(1), "a", "one")
	mustClose(t, in)
	wantErr(t, "withdraw", os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, relayDir, stageDir, testID(1))), nil)
	return dir
}

func TestRecalledFileIsForgottenAndMayArriveAgain(t *testing.T) {
	var removed []Publication
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker, func(c *Config) { c.Removed = func(all []Publication) { removed = append(removed, all...) } })
	mustPut(t, in, testID(1), "a", "one")
	mustPut(t, in, testID(2), "unread", "two")
	mustPut(t, in, testID(3), "done", "three")
	mustPut(t, in, "their key", "foreign", "four")
	mustRemove(t, dir, "done")
	for _, states := range []string{"recalled recalled recalled", "unknown unknown unknown"} {
		wantRecall(t, in, ofUnread, states+" processed pending", testID(1), testID(1), testID(2), testID(3), "their key")
	}
	want(t, "reported removals", len(removed), 2)
	want(t, "stage", relayEntries(t, dir, stageDir), "[]")
	mustPut(t, in, testID(1), "a", "one")
	want(t, "files", files(t, dir), "a=one foreign=four")
}

func TestNameStaysReservedForAConsumerThatReadsInPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := mustInbox(t, mustTagDir(t), asWorker)
		mustPut(t, in, testID(1), "a", "one")
		mustPut(t, in, testID(2), "b", "two")
		wantRecall(t, in, Recall{ReadsInPlace: true}, "recalled-in-doubt recalled-in-doubt", testID(1), testID(2))
		want(t, "the same file", mustPut(t, in, testID(5), "b", "two").PublishedAs, "b")
		want(t, "another file", mustPut(t, in, testID(3), "a", "three").PublishedAs, "a~2")
		mustClose(t, in)
		in = mustInbox(t, in.cfg.Dir, asWorker, func(c *Config) { c.OnConflict = ConflictReject })
		_, err := put(in, arrival(testID(4), "a", "four"), "four")
		wantErr(t, "after a restart, without suffixes", err, spool.ErrInUse)
		time.Sleep(nameReservation + time.Second)
		want(t, "later", mustPut(t, mustFollow(t, in), testID(4), "a", "four").PublishedAs, "a")
	})
}

func TestEndedReservationsLeaveAnInboxThatIsNoWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := mustTagDir(t)
		in := mustInbox(t, dir, acknowledgeProcessed)
		mustPut(t, in, testID(1), "a", "one")
		wantRecall(t, in, Recall{ReadsInPlace: true, IsCancelled: true}, "recalled-in-doubt", testID(1))
		time.Sleep(nameReservation + time.Minute)
		in.checkDisk()
		want(t, "reservations", relayEntries(t, dir, reservedDir), "[]")
	})
}

func TestWithdrawnFileIsPublishedOnceAtTheStart(t *testing.T) {
	for _, option := range []func(*Config){asWorker, acknowledgeProcessed} {
		dir := mustWithdrawnFile(t)
		mustWrite(t, filepath.Join(dir, "a"), "other")
		mustClose(t, mustInbox(t, dir, option))
		in := mustInbox(t, dir, option)
		want(t, "files", files(t, dir), "a=other a~2=one")
		mustRemove(t, dir, "a")
		wantStates(t, in, "published again", "pending", testID(1))
		wantRecall(t, in, ofUnread, "recalled", testID(1))
	}
}

func TestDamagedWithdrawnFileIsDeliveredAgain(t *testing.T) {
	for _, option := range []func(*Config){asWorker, acknowledgeProcessed} {
		dir := mustWithdrawnFile(t)
		mustWrite(t, filepath.Join(dir, relayDir, stageDir, testID(1)), "bad")
		in := mustInbox(t, dir, option)
		wantStates(t, in, "damaged", "unknown", testID(1))
		mustPut(t, in, testID(1), "a", "one")
		want(t, "files", files(t, dir), "a=one")
	}
}

func TestWithdrawnFileThatIsDeletedWithStageIsNotProcessed(t *testing.T) {
	dir := mustWithdrawnFile(t)
	wantErr(t, "remove stage/", os.RemoveAll(filepath.Join(dir, relayDir, stageDir)), nil)
	wantStates(t, mustInbox(t, dir, asWorker), "without stage/", "unknown", testID(1))
}

func TestFileThatTheConsumerKnowsStays(t *testing.T) {
	var failure error
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker, func(c *Config) {
		c.Journal = func(disk.Dir, []Taken) ([]spool.Processing, error) {
			return []spool.Processing{{State: spool.ProcessingPending}}, failure
		}
	})
	mustPut(t, in, testID(1), "retried", "one")
	wantRecall(t, in, ofRetries, "pending", testID(1))
	failure = syscall.EACCES
	_, err := in.Recall([]string{testID(1)}, ofRetries)
	wantErr(t, "unreadable journal", err, syscall.EACCES)
	want(t, "files", files(t, dir), "retried=one")
}

func TestConsumerWinsTheRaceWithARecall(t *testing.T) {
	for _, left := range []string{"", "a=other"} {
		dir, fd := mustTagDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd, asWorker)
		mustPut(t, in, testID(1), "a", "one")
		mustPut(t, in, testID(2), "b", "other")
		fd.FailWhen(faultOnce("rename", "", func() error {
			if left == "" {
				return errors.Join(os.Remove(dir+"/a"), os.Remove(dir+"/b"))
			}
			return os.Rename(dir+"/b", dir+"/a")
		}))
		wantRecall(t, in, ofRetries, "processed", testID(1))
		want(t, "files", files(t, dir), left)
	}
}

func TestRemovalOfAConsumedFileSparesALaterFileOfItsName(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker)
	mustPut(t, in, testID(1), "a", "one")
	mustRemove(t, dir, "a")
	mustPut(t, in, testID(2), "a", "two")
	wantRecall(t, in, ofRetries, "processed", testID(1))
	want(t, "files", files(t, dir), "a=two")
}

func TestQueryNeverTakesARecalledFileForProcessed(t *testing.T) {
	in := mustInbox(t, mustTagDir(t), asWorker)
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for !t.Failed() {
			select {
			case <-done:
				return
			default:
				states, err := in.States([]string{testID(1)})
				want(t, "the file is processed", err != nil || states[0].State.Final(), false)
			}
		}
	})
	for range 300 {
		mustPut(t, in, testID(1), "a", "one")
		wantRecall(t, in, ofUnread, "recalled", testID(1))
	}
	close(done)
	wg.Wait()
}

func TestBacklogIsExactUpToItsLimit(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker, withSubdirectories)
	mustPut(t, in, testID(1), "a", "one")
	wantRecall(t, in, ofUnread, "recalled", testID(1))
	var counter BacklogCounter
	mustPut(t, in, testID(2), "sub/b", "two")
	mustPut(t, in, testID(3), "c", "three")
	mustRemove(t, dir, "c")
	want(t, "unread and arrivals", fmt.Sprint(counter.Count(in)), "1 2 <nil>")
	for i := range 2 * maxListedFiles {
		mustWrite(t, filepath.Join(dir, fmt.Sprint(i)), "")
		in.counts.published.Add(1)
	}
	want(t, "extrapolated", fmt.Sprint(counter.Count(in)), "4001 4002 <nil>")
}

func TestRecallIsNoProgressOfTheConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := mustTagDir(t)
		in := mustInbox(t, dir, asWorker)
		mustPut(t, in, testID(1), "a", "one")
		mustPut(t, in, testID(2), "b", "two")
		in = mustFollow(t, in)
		wantRecall(t, in, ofUnread, "recalled", testID(1))
		want(t, "after a recall", mustFollow(t, in).Stats().Removed, 0)
		mustRemove(t, dir, "b")
		want(t, "after the consumer", mustFollow(t, in).Stats().Removed, 1)
	})
}
