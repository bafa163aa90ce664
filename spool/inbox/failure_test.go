//go:build unix

package inbox

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// mustSwappableInbox opens an inbox that has published the file a and does not retry after a
// failure. swap exchanges its directory with another one.
func mustSwappableInbox(t *testing.T) (in *Inbox, fd *disktest.Disk, swap func()) {
	t.Helper()
	dir, fd := filepath.Join(disktest.MemDir(t), "inbox"), disktest.New(t)
	wantErr(t, "mkdir", errors.Join(os.Mkdir(dir, 0o750), os.Mkdir(dir+".other", 0o750)), nil)
	in = mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.retryAfter = time.Hour })
	mustPut(t, in, testID(1), "a", "one")
	return in, fd, func() {
		wantErr(t, "swap", errors.Join(os.Rename(dir, dir+".away"), os.Rename(dir+".other", dir), os.Rename(dir+".away", dir+".other")), nil)
	}
}

// An operator may replace the inbox directory because its disk is full.
func TestSuccessorImportsDeliveriesAfterAFailedRecovery(t *testing.T) {
	t.Parallel()
	for _, full := range []string{"commit", "committed"} {
		in, fd, swap := mustSwappableInbox(t)
		fd.FailWhen(diskFullOn(full))
		_, err := put(in, arrival(testID(2), "b", "two"), "two")
		wantErr(t, "put", err, spool.ErrInDoubt)
		old := files(t, in.cfg.Dir)
		swap()
		fd.FailWhen(nil)
		in = mustFollow(t, in)
		wantDelivered(t, in, testID(1), "a", "one")
		_, _ = put(in, arrival(testID(2), "b", "two"), "two") // publishes the file or repeats its receipt
		want(t, full+": files", strings.TrimSpace(old+" "+files(t, in.cfg.Dir)), "a=one b=two")
	}
}

func TestSuccessorImportsFilesPublishedByAFailedRecovery(t *testing.T) {
	in, fd, swap := mustSwappableInbox(t)
	commits := 0
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "commit" {
			commits++
		}
		if op.Kind == "committed" && commits == 1 || op.Kind == "commit" && commits == 3 { // the file's commit, and the last commit of recovery
			return syscall.EIO
		}
		return nil
	})
	_, err := put(in, arrival(testID(2), "b", "two"), "two")
	wantErr(t, "put", err, spool.ErrInDoubt)
	want(t, "files", files(t, in.cfg.Dir), "a=one b=two")
	swap()
	wantDelivered(t, mustFollow(t, in), testID(2), "b", "two")
}

func diskFullOn(kind string) func(disktest.Op) error {
	return func(op disktest.Op) error {
		if op.Kind == kind {
			return syscall.ENOSPC
		}
		return nil
	}
}

// Without stage/, recovery cannot determine what was published. The previous inbox still knows.
func TestSuccessorImportsDeliveriesAfterStageIsRemoved(t *testing.T) {
	in, _, _ := mustSwappableInbox(t)
	s := mustBegin(t, in, arrival(testID(2), "b", ""))
	wantErr(t, "remove", os.RemoveAll(filepath.Join(in.cfg.Dir, relayDir, stageDir)), nil)
	_, err := s.Publish()
	wantErr(t, "publish", err, spool.ErrUnavailable)
	wantDelivered(t, mustFollow(t, in), testID(1), "a", "one")
}

// Follow removes partial uploads from the former directory. It must keep the stage file of an item
// in doubt, because the operator may restore that directory later.
func TestFileInDoubtIsPublishedOnceInARestoredInbox(t *testing.T) {
	t.Parallel()
	for n := 1; ; n++ {
		in, fd, swap := mustSwappableInbox(t)
		fd.FailAt(n, syscall.EIO, 1000)
		if _, err := put(in, arrival(testID(2), "b", "two"), "two"); err == nil {
			return
		}
		fd.FailWhen(nil)
		for range 2 {
			swap()
			in = mustFollow(t, in)
		}
		_, _ = put(in, arrival(testID(2), "b", "two"), "two") // publishes the file or repeats its receipt
		if got := files(t, in.cfg.Dir); got != "a=one b=two" {
			t.Fatalf("the disk failed from step %d on: %s", n, got)
		}
	}
}

// Old partial uploads are removed when space is short. A partial upload that was completed may have
// a row, so it must stay.
func TestResumedFileInDoubtIsNotRemovedToFreeSpace(t *testing.T) {
	t.Parallel()
	dir, fd := disktest.MemDir(t), disktest.New(t)
	var later atomic.Int64
	in := mustFaultInbox(t, dir, fd, func(c *Config) {
		c.seams.now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	})
	a := arrival(testID(1), "a", longText)
	keepHalf(t, in, a, longText, 20)
	other := mustBegin(t, in, spool.Arrival{Name: "stream", Size: -1})
	s, err := in.Resume(a, 20)
	wantErr(t, "resume", err, nil)
	mustFill(t, s, longText[20:])
	full := false
	fd.FailWhen(func(op disktest.Op) error { // the disk is full once the row is written
		if full = full || op.Kind == "committed" || op.Kind == "rename"; full && op.Kind != "remove" && op.Kind != "dirsync" {
			return syscall.ENOSPC
		}
		return nil
	})
	_, err = s.Publish()
	wantErr(t, "publish", err, spool.ErrInDoubt)

	later.Store(int64(partAge + time.Hour))
	fd.SetSpace(func(disk.Space) disk.Space { return disk.Space{TotalBytes: 1 << 40} })
	_, err = other.Write([]byte(strings.Repeat("x", largeFile)))
	wantErr(t, "another file", err, spool.ErrFull)
	wantErr(t, "drop", other.Drop(), nil)
	fd.SetSpace(nil)
	fd.FailWhen(nil)
	waitAvailable(t, in)
	_, _ = put(in, a, longText) // publishes the file or repeats its receipt
	want(t, "files", files(t, dir), "a="+longText)
}

// A commit whose sync failed is visible to later transactions but lost in a power cut. Here that
// commit deletes the row of a file that could not be renamed. If the row came back after the stage
// file was removed, the file would count as published.
func TestRecoveryDoesNotTrustAnUnsyncedCommit(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	ledger := filepath.Join(dir, relayDir, ledgerFile)
	var onDisk []byte
	loseNext := false
	in := mustInbox(t, dir, func(c *Config) {
		c.seams.openDir = fd.Open
		c.seams.commit = func(write func() error) error {
			err := write()
			if loseNext {
				loseNext = false
				return syscall.EIO
			}
			text, readErr := os.ReadFile(ledger)
			onDisk = text
			return errors.Join(err, readErr)
		}
	})
	fd.FailWhen(faultOnce("rename", "", func() error { loseNext = true; return syscall.EIO }))
	_, err := put(in, arrival(testID(1), "a", "text"), "text")
	wantErr(t, "put", err, spool.ErrIO)
	mustClose(t, in)
	mustWrite(t, ledger, string(onDisk))
	mustPut(t, mustInbox(t, dir), testID(1), "a", "text")
}

func wantDelivered(t *testing.T, in *Inbox, key, name, text string) {
	t.Helper()
	_, err := put(in, arrival(key, name, text), text)
	if _, is := errors.AsType[*spool.DeliveredError](err); !is {
		t.Errorf("repeated upload of %s: got %v, want DeliveredError", name, err)
	}
}
