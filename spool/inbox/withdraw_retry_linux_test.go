package inbox

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// retryJournal is a consumer whose file a awaits a retry at .relay/later/a.
type retryJournal struct {
	at        string
	hasRecord bool
	onForget  func()
}

// mustRetryingWorker returns a worker whose consumer has failed to process the file a with testID(1).
func mustRetryingWorker(t *testing.T, fd *disktest.Disk) (in *Inbox, dir string, j *retryJournal) {
	t.Helper()
	dir = mustTagDir(t)
	j = &retryJournal{at: relayDir + "/later/a", hasRecord: true, onForget: func() {}}
	in = mustFaultInbox(t, dir, fd, asWorker, j.configure)
	mustPut(t, in, testID(1), "a", "one")
	wantErr(t, "mkdir", os.Mkdir(filepath.Join(dir, relayDir, "later"), 0o750), nil)
	wantErr(t, "rename", os.Rename(filepath.Join(dir, "a"), filepath.Join(dir, j.at)), nil)
	return in, dir, j
}

func (j *retryJournal) configure(c *Config) {
	c.Journal = func(disk.Dir, []Taken) ([]spool.Processing, error) {
		if j.hasRecord {
			return []spool.Processing{{State: spool.ProcessingPending}}, nil
		}
		return []spool.Processing{{State: spool.ProcessingDone}}, nil
	}
	c.Retries.Find = func(disk.Dir, string, spool.TrackingID) string { return j.at }
	c.Retries.Forget = func(disk.Dir, []spool.TrackingID) error {
		j.onForget()
		j.hasRecord = false
		return nil
	}
}

func TestRetryIsWithdrawnOnlyOnRequest(t *testing.T) {
	in, dir, j := mustRetryingWorker(t, disktest.New(t))
	wantAct(t, in, spool.WorkerWithdraw, "pending", testID(1))
	want(t, "the record after a plain withdrawal", j.hasRecord, true)
	wantAct(t, in, spool.WorkerWithdrawRetries, "withdrawn-in-doubt", testID(1))
	want(t, "the record", j.hasRecord, false)
	want(t, "arrivals", in.Arrivals(), 1)
	wantStates(t, in, "without a record", "pending", testID(1))
	wantAct(t, in, spool.WorkerRestore, "pending", testID(1))
	want(t, "files", files(t, dir), "a=one")
	wantFlagged(t, in, "a")
}

func TestRemovalTakesARetry(t *testing.T) {
	in, dir, _ := mustRetryingWorker(t, disktest.New(t))
	wantAct(t, in, spool.WorkerRemove, "unknown", testID(1))
	want(t, "the journal", relayEntries(t, dir, "later"), "[]")
}

func TestFileThatWasPutBackIsWithdrawn(t *testing.T) {
	in, dir, j := mustRetryingWorker(t, disktest.New(t))
	wantErr(t, "put back", os.Rename(filepath.Join(dir, j.at), filepath.Join(dir, "a")), nil)
	j.at = "a"
	wantAct(t, in, spool.WorkerWithdraw, "withdrawn-in-doubt", testID(1))
	want(t, "the record", j.hasRecord, false)
}

func TestRecordOfARetryOutlastsAnUnsyncedWithdrawal(t *testing.T) {
	fd := disktest.New(t)
	in, dir, j := mustRetryingWorker(t, fd)
	fd.Reset()
	j.onForget = fd.CutPower
	_, _ = in.Act(spool.WorkerWithdrawRetries, []string{testID(1)}, false)
	_ = in.Close()
	fd.Restore(nil, dir)
	in = mustFaultInbox(t, dir, fd, asWorker, j.configure)
	wantAct(t, in, spool.WorkerInspect, "withdrawn-in-doubt", testID(1))
}
