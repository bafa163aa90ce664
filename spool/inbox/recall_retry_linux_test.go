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

func TestRetryIsRecalledOnlyOnRequest(t *testing.T) {
	in, dir, j := mustRetryingWorker(t, disktest.New(t))
	wantRecall(t, in, ofUnread, "pending", testID(1))
	want(t, "the record after a plain recall", j.hasRecord, true)
	wantRecall(t, in, ofRetries, "recalled-in-doubt", testID(1))
	want(t, "the record", j.hasRecord, false)
	want(t, "arrivals", in.Arrivals(), 1)
	wantStates(t, in, "without a record", "unknown", testID(1))
	want(t, "the journal", relayEntries(t, dir, "later"), "[]")
}

func TestFileThatWasPutBackIsRecalled(t *testing.T) {
	in, dir, j := mustRetryingWorker(t, disktest.New(t))
	wantErr(t, "put back", os.Rename(filepath.Join(dir, j.at), filepath.Join(dir, "a")), nil)
	j.at = "a"
	wantRecall(t, in, ofUnread, "recalled-in-doubt", testID(1))
	want(t, "the record", j.hasRecord, false)
}

func TestRetryReturnsAfterAPowerCutDuringItsRecall(t *testing.T) {
	fd := disktest.New(t)
	in, dir, j := mustRetryingWorker(t, fd)
	fd.Reset()
	j.onForget = fd.CutPower
	_, _ = in.Recall([]string{testID(1)}, ofRetries)
	_ = in.Close()
	fd.Restore(nil, dir)
	in = mustFaultInbox(t, dir, fd, asWorker, j.configure)
	wantStates(t, in, "after the power cut", "pending", testID(1))
	want(t, "files", files(t, dir), "a=one")
}
