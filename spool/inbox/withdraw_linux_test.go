package inbox

import (
	"errors"
	"fmt"
	"io/fs"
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

// wantAct applies an action as for the consumer `each`, and compares the resulting states.
func wantAct(t *testing.T, in *Inbox, action spool.WorkerAction, states string, keys ...string) {
	t.Helper()
	got, err := in.Act(action, keys, false)
	wantErr(t, string(action), err, nil)
	want(t, string(action), got, "["+states+"]")
}

// mustWithdrawnFile returns a worker from which the file a with testID(1) is withdrawn.
func mustWithdrawnFile(t *testing.T, change ...func(*Config)) (in *Inbox, dir string) {
	t.Helper()
	dir = mustTagDir(t)
	in = mustInbox(t, dir, append(change, asWorker)...)
	mustPut(t, in, testID(1), "a", "one")
	wantAct(t, in, spool.WorkerWithdraw, "withdrawn", testID(1))
	return in, dir
}

func wantFlagged(t *testing.T, in *Inbox, name string) {
	t.Helper()
	tag, _ := in.tags.tagAt(in.dirs.root, name, name)
	want(t, name+" is a possible duplicate", spool.PossibleDuplicate(tag), true)
}

func TestRemovedFileIsForgottenAndMayArriveAgain(t *testing.T) {
	var removed []Publication
	in, dir := mustWithdrawnFile(t, func(c *Config) { c.Removed = func(all []Publication) { removed = append(removed, all...) } })
	wantStates(t, in, "in a plain query", "pending", testID(1))
	mustPut(t, in, testID(2), "unread", "two")
	mustPut(t, in, testID(3), "done", "three")
	mustPut(t, in, "their key", "foreign", "four")
	mustRemove(t, dir, "done")
	for range 2 {
		wantAct(t, in, spool.WorkerRemove, "unknown unknown unknown processed pending", testID(1), testID(1), testID(2), testID(3), "their key")
	}
	want(t, "reported removals", len(removed), 2)
	want(t, "stage", relayEntries(t, dir, stageDir), "[]")
	mustPut(t, in, testID(1), "a", "one")
	want(t, "files", files(t, dir), "a=one foreign=four")
}

// The read-only mode matters unless the test runs as root.
func TestRestoredFileIsFlaggedAndKeepsItsMode(t *testing.T) {
	in, dir := mustWithdrawnFile(t, func(c *Config) { c.FileMode = 0o440 })
	wantAct(t, in, spool.WorkerRestore, "pending", testID(1))
	want(t, "files", files(t, dir), "a=one")
	wantFlagged(t, in, "a")
	st, _ := in.dirs.root.Stat("a")
	want(t, "mode", st.Mode, fs.FileMode(0o440))
	wantAct(t, in, spool.WorkerWithdraw, "withdrawn-in-doubt", testID(1))
}

func TestWithdrawalEndsUnlessItIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, dir := mustWithdrawnFile(t)
		time.Sleep(spool.WithdrawalTime - time.Second)
		wantAct(t, in, spool.WorkerWithdraw, "withdrawn", testID(1))
		time.Sleep(spool.WithdrawalTime - time.Second)
		mustFollow(t, in)
		want(t, "after the renewal", files(t, dir), "")
		time.Sleep(time.Second)
		mustFollow(t, in)
		wantFlagged(t, in, "a")
	})
}

func TestWatermarkDuringAWithdrawalDoesNotPassTheFile(t *testing.T) {
	dir, fd := mustTagDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, asWorker)
	mustPut(t, in, testID(1), "a", "one")
	watermarks := []spool.Watermark{{Epoch: 7, Seq: 1}}
	fd.FailWhen(faultOnce("rename", "", func() error {
		in.Settle(testSpool, watermarks)
		return nil
	}))
	wantAct(t, in, spool.WorkerWithdraw, "withdrawn", testID(1))
	mustClose(t, in)
	in = mustInbox(t, dir, asWorker)
	in.Settle(testSpool, watermarks)
	wantAct(t, in, spool.WorkerRestore, "pending", testID(1))
	in.Settle(testSpool, watermarks)
	wantAct(t, in, spool.WorkerRemove, "unknown", testID(1))
	want(t, "the settled file", files(t, dir), "a=one")
}

func TestNameIsReservedWhileItsFileIsWithdrawn(t *testing.T) {
	for action, state := range map[spool.WorkerAction]string{spool.WorkerRestore: "pending", spool.WorkerRemove: "unknown"} {
		in, dir := mustWithdrawnFile(t)
		want(t, "name", mustPut(t, in, testID(2), "a", "two").PublishedAs, "a~2")
		mustClose(t, in)
		in = mustInbox(t, dir, asWorker)
		want(t, "name after a restart", mustPut(t, in, testID(3), "a", "three").PublishedAs, "a~3")
		wantAct(t, in, action, state, testID(1))
		wantErr(t, "consume", os.RemoveAll(filepath.Join(dir, "a")), nil)
		want(t, "name after "+string(action), mustPut(t, in, testID(4), "a", "four").PublishedAs, "a")
	}
}

func TestNameStaysReservedForAConsumerThatReadsInPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in := mustInbox(t, mustTagDir(t), asWorker)
		mustPut(t, in, testID(1), "a", "one")
		mustPut(t, in, testID(2), "b", "two")
		states, err := in.Act(spool.WorkerWithdraw, []string{testID(1)}, true)
		want(t, "withdraw", fmt.Sprint(states, err), "[withdrawn-in-doubt] <nil>")
		_, err = in.Act(spool.WorkerRemove, []string{testID(1), testID(2)}, true)
		wantErr(t, "remove", err, nil)
		want(t, "the same file", mustPut(t, in, testID(2), "b", "two").PublishedAs, "b")
		want(t, "another file", mustPut(t, in, testID(3), "a", "three").PublishedAs, "a~2")
		mustClose(t, in)
		in = mustInbox(t, in.cfg.Dir, asWorker, func(c *Config) { c.OnConflict = ConflictReject })
		_, err = put(in, arrival(testID(4), "a", "four"), "four")
		wantErr(t, "after a restart, without suffixes", err, spool.ErrInUse)
		time.Sleep(nameReservation + time.Second)
		want(t, "later", mustPut(t, mustFollow(t, in), testID(4), "a", "four").PublishedAs, "a")
	})
}

func TestRestoreWaitsForItsName(t *testing.T) {
	in, dir := mustWithdrawnFile(t)
	mustWrite(t, filepath.Join(dir, "a"), "other")
	wantAct(t, in, spool.WorkerRestore, "withdrawn-in-doubt", testID(1))
	want(t, "unrestored", in.Unrestored(), "[a: file exists]")
	mustRemove(t, dir, "a")
	want(t, "unrestored", mustFollow(t, in).Unrestored(), "[]")
	want(t, "files", files(t, dir), "a=one")
}

func TestInboxWithoutTheOptionRestoresItsFiles(t *testing.T) {
	in, dir := mustWithdrawnFile(t)
	mustClose(t, in)
	mustWrite(t, filepath.Join(dir, "a"), "other")
	in = mustInbox(t, dir, acknowledgeProcessed)
	wantFlagged(t, in, "a~2")
	mustRemove(t, dir, "a")
	wantStates(t, in, "restored", "pending", testID(1))
	_, err := in.Act(spool.WorkerRemove, []string{testID(1)}, false)
	wantErr(t, "remove", err, errors.ErrUnsupported)
}

func TestDamagedWithdrawnFileIsDeliveredAgain(t *testing.T) {
	for _, option := range []func(*Config){asWorker, acknowledgeProcessed} {
		in, dir := mustWithdrawnFile(t)
		mustClose(t, in)
		mustWrite(t, filepath.Join(dir, relayDir, stageDir, testID(1)), "bad")
		in = mustInbox(t, dir, option)
		wantStates(t, in, "damaged", "unknown", testID(1))
		mustPut(t, in, testID(1), "a", "one")
		want(t, "files", files(t, dir), "a=one")
	}
}

func TestDeletedWithdrawnFileIsNotProcessed(t *testing.T) {
	in, dir := mustWithdrawnFile(t)
	mustRemove(t, filepath.Join(dir, relayDir, stageDir), testID(1))
	wantAct(t, in, spool.WorkerRestore, "unknown", testID(1))

	in, dir = mustWithdrawnFile(t)
	wantErr(t, "remove stage/", os.RemoveAll(filepath.Join(dir, relayDir, stageDir)), nil)
	wantStates(t, mustFollow(t, in), "without stage/", "unknown", testID(1))
}

func TestFileThatTheConsumerKnowsStays(t *testing.T) {
	var failure error
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker, func(c *Config) {
		c.Journal = func(disk.Dir, []Taken) ([]spool.Processing, error) {
			return []spool.Processing{{State: spool.ProcessingPending}}, failure
		}
		c.HasOutput = func(_ disk.Dir, id spool.TrackingID) bool { return id == mustKey(t, testID(2)).trackingID() }
	})
	mustPut(t, in, testID(1), "retried", "one")
	wantAct(t, in, spool.WorkerWithdraw, "pending", testID(1))
	wantAct(t, in, spool.WorkerRemove, "pending", testID(1))
	failure = syscall.EACCES
	_, err := in.Act(spool.WorkerRemove, []string{testID(1)}, false)
	wantErr(t, "unreadable journal", err, syscall.EACCES)
	failure = nil
	mustPut(t, in, testID(2), "succeeded", "two")
	mustRemove(t, dir, "succeeded")
	wantAct(t, in, spool.WorkerWithdraw, "output-pending", testID(2))
	want(t, "files", files(t, dir), "retried=one")
}

func TestConsumerWinsTheRaceWithAWithdrawal(t *testing.T) {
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
		wantAct(t, in, spool.WorkerRemove, "processed", testID(1))
		want(t, "files", files(t, dir), left)
	}
}

func TestRemovalOfAConsumedFileSparesALaterFileOfItsName(t *testing.T) {
	dir := mustTagDir(t)
	in := mustInbox(t, dir, asWorker)
	mustPut(t, in, testID(1), "a", "one")
	mustRemove(t, dir, "a")
	mustPut(t, in, testID(2), "a", "two")
	wantAct(t, in, spool.WorkerWithdraw, "processed", testID(1))
	wantAct(t, in, spool.WorkerRemove, "processed", testID(1))
	want(t, "files", files(t, dir), "a=two")
}

func TestQueryNeverTakesAMovingFileForProcessed(t *testing.T) {
	in, _ := mustWithdrawnFile(t)
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for !t.Failed() {
			select {
			case <-done:
				return
			default:
				wantStates(t, in, "during a move", "pending", testID(1))
			}
		}
	})
	for range 300 {
		wantAct(t, in, spool.WorkerRestore, "pending", testID(1))
		wantAct(t, in, spool.WorkerWithdraw, "withdrawn-in-doubt", testID(1))
	}
	close(done)
	wg.Wait()
}

func TestBacklogIsExactUpToItsLimit(t *testing.T) {
	in, dir := mustWithdrawnFile(t, withSubdirectories)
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

func TestWithdrawalIsNoProgressOfTheConsumer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := mustTagDir(t)
		in := mustInbox(t, dir, asWorker)
		mustPut(t, in, testID(1), "a", "one")
		mustPut(t, in, testID(2), "b", "two")
		in = mustFollow(t, in)
		wantAct(t, in, spool.WorkerRemove, "unknown", testID(1))
		want(t, "after a withdrawal", mustFollow(t, in).Stats().Removed, 0)
		mustRemove(t, dir, "b")
		want(t, "after the consumer", mustFollow(t, in).Stats().Removed, 1)
	})
}
