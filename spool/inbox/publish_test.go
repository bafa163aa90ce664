//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func waitAvailable(t testing.TB, in *Inbox) {
	t.Helper()
	nodetest.Eventually(t, "the inbox to accept files again", func() (bool, string) {
		s := in.Stats()
		return s.Reason == "", s.Reason
	})
}

// faultOnce returns a function for FailWhen. It calls do at the first operation of the given kind
// whose name contains name, and injects the result.
func faultOnce(kind, name string, do func() error) func(disktest.Op) error {
	done := false
	return func(op disktest.Op) error {
		if done || op.Kind != kind || !strings.Contains(op.Name, name) {
			return nil
		}
		done = true
		return do()
	}
}

func mustFaultInbox(t testing.TB, dir string, fd *disktest.Disk, change ...func(*Config)) *Inbox {
	t.Helper()
	in, err := faultInbox(dir, fd, change...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close() })
	return in
}

// Another program takes the name just before the rename. The receipt has the new name, and the
// ledger records that name before the file gets it.
func TestNameTakenWhileCommitting(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	fd.FailWhen(faultOnce("committed", "", func() error { mustWrite(t, filepath.Join(dir, "a"), "quick"); return nil }))
	first := mustPut(t, in, testID(1), "a", "text")
	want(t, "published as", first.PublishedAs, "a~2")
	fd.CutPower()
	_ = in.Close()
	fd.Restore(nil, dir)
	want(t, "files", files(t, dir), "a=quick a~2=text")
	in = mustFaultInbox(t, dir, fd)
	p, err := in.Progress(testID(1))
	if err != nil || p.Receipt == nil || p.Receipt.PublishedAs != "a~2" {
		t.Errorf("after a restart: %+v, %v", p.Receipt, err)
	}
}

func TestNameTakenWhileCommittingUnderReject(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.OnConflict = ConflictReject })
	fd.FailWhen(faultOnce("committed", "", func() error { mustWrite(t, filepath.Join(dir, "a"), "quick"); return nil }))
	_, err := put(in, arrival(testID(1), "a", "a longer text"), "a longer text")
	wantErr(t, "put", err, spool.ErrNameTaken)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	if err := os.Remove(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	mustClose(t, in)
	mustFaultInbox(t, dir, fd)
	want(t, "rejected item after a restart", files(t, dir), "")
}

// The directory cannot grow. The rejection is definite, so the sender may use another collector.
// The content is kept, so a retry here need not send it again.
func TestDiskFullAtRename(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	text := "long enough to keep"
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "rename" && filepath.Base(op.Dir) == stageDir {
			return syscall.ENOSPC
		}
		return nil
	})
	_, err := put(in, arrival(testID(1), "a", text), text)
	wantErr(t, "put", err, spool.ErrFull)
	rows, err := in.ledger.Load().prepared()
	want(t, "prepared rows of a rejected item", fmt.Sprint(len(rows), err), "0 <nil>")
	want(t, "reason", in.Stats().Reason, "")
	p, err := in.Progress(testID(1))
	want(t, "progress", fmt.Sprint(p.Offset, p.Size, p.Receipt == nil, err), "19 19 true <nil>")
	fd.FailWhen(nil)
	s, err := in.Resume(arrival(testID(1), "a", text), 19)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.Publish(); err != nil {
		t.Fatal(err)
	}
	want(t, "files", files(t, dir), "a="+text)
}

// The outcome of a failed commit is unknown. The sender gets ErrInDoubt if the ledger cannot be
// reopened. Otherwise the ledger determines whether the item is published or rejected.
func TestCommitInDoubt(t *testing.T) {
	for _, c := range []struct {
		what    string
		op      string
		cause   error
		more    int // further operations that fail, so that recovery fails too
		err     error
		present bool
	}{
		{"not written, recovery succeeds", "commit", syscall.EIO, 0, spool.ErrIO, false},
		{"disk full, recovery succeeds", "commit", syscall.ENOSPC, 0, spool.ErrFull, false},
		{"written, recovery succeeds", "committed", syscall.EIO, 0, nil, true},
		{"not written, recovery fails", "commit", syscall.EIO, 2, spool.ErrInDoubt, false},
		{"written, recovery fails", "committed", syscall.EIO, 2, spool.ErrInDoubt, true},
	} {
		t.Run(c.what, func(t *testing.T) {
			dir, fd := disktest.MemDir(t), disktest.New(t)
			in := mustFaultInbox(t, dir, fd)
			left := -1
			fd.FailWhen(func(op disktest.Op) error {
				if op.Kind == c.op && left < 0 {
					left = c.more + 1
				}
				if left > 0 {
					left--
					return c.cause
				}
				return nil
			})
			_, err := put(in, arrival(testID(1), "a", "text"), "text")
			wantErr(t, "put", err, c.err)
			waitAvailable(t, in)
			if c.present {
				want(t, "files", files(t, dir), "a=text")
			} else {
				want(t, "files", files(t, dir), "")
			}
			_, err = put(in, arrival(testID(1), "a", "text"), "text")
			if _, ok := errors.AsType[*spool.DeliveredError](err); ok != c.present || !ok && err != nil {
				t.Errorf("sent again: %v", err)
			}
			want(t, "files", files(t, dir), "a=text")
		})
	}
}

// A disk without space even for the test file does not count as failing. Each upload is rejected
// individually, and uploads succeed again when space is free.
func TestFullDiskDoesNotStopTheInbox(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "commit" || op.Kind == "create" && op.Name == probeName {
			return syscall.ENOSPC
		}
		return nil
	})
	for range 3 {
		_, err := put(in, arrival(testID(1), "a", "text"), "text")
		wantErr(t, "put", err, spool.ErrFull)
		want(t, "reason", in.Stats().Reason, "")
	}
	mustClose(t, in)
	in = mustFaultInbox(t, dir, fd)
	fd.FailWhen(nil)
	mustPut(t, in, testID(1), "a", "text")
}

func TestItemIsInDoubtUntilTheInboxCanBeSynced(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	recovered := true
	fd.FailWhen(func(op disktest.Op) error {
		if recovered && op.Kind == "dirsync" && op.Dir == dir {
			return syscall.EIO
		}
		return nil
	})
	_, err := put(in, arrival(testID(1), "a", "text"), "text")
	wantErr(t, "put", err, spool.ErrInDoubt)
	_, err = put(in, arrival(testID(2), "b", "text"), "text")
	wantErr(t, "another", err, spool.ErrUnavailable)
	_, err = in.Progress(testID(1))
	wantErr(t, "progress", err, spool.ErrUnavailable)
	if in.Stats().Reason == "" {
		t.Error("Stats has no reason")
	}
	fd.FailWhen(nil)
	waitAvailable(t, in)
	_, err = put(in, arrival(testID(1), "a", "text"), "text")
	if _, ok := errors.AsType[*spool.DeliveredError](err); !ok {
		t.Errorf("sent again: %v", err)
	}
}

func TestFailedFileSyncCostsOneItemAndTwoStopTheInbox(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	now := time.Date(2026, 7, 1, 0, 0, 0, 0, time.UTC)
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.now = func() time.Time { return now } })
	fail := func(op disktest.Op) error {
		if op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	}
	fd.FailWhen(fail)
	text := "long enough to keep, but its bytes are gone"
	_, err := put(in, arrival(testID(1), "a", text), text)
	wantErr(t, "first", err, spool.ErrIO)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	want(t, "reason after one", in.Stats().Reason, "")
	now = now.Add(syncFailureInterval)
	_, err = put(in, arrival(testID(1), "a", text), text)
	wantErr(t, "a minute later", err, spool.ErrIO)
	want(t, "reason a minute later", in.Stats().Reason, "")
	now = now.Add(syncFailureInterval - 1)
	_, err = put(in, arrival(testID(1), "a", text), text)
	wantErr(t, "second within a minute", err, spool.ErrIO)
	_, err = put(in, arrival(testID(1), "a", text), text)
	wantErr(t, "after two", err, spool.ErrUnavailable)
	fd.Reset()
	nodetest.Eventually(t, "three test files", func() (bool, string) { // none of them can be synced
		n := 0
		for _, op := range fd.Ops() {
			if op.Kind == "create" && op.Name == probeName {
				n++
			}
		}
		return n >= 3, fmt.Sprint(n)
	})
	if in.Stats().Reason == "" {
		t.Error("the inbox accepts files although the disk cannot sync")
	}
	fd.FailWhen(nil)
	waitAvailable(t, in)
	mustPut(t, in, testID(1), "a", text)
	want(t, "sync failures", in.Stats().SyncFailures, 3)
}

func TestInboxDirectoryIsSwappedWhileRunning(t *testing.T) {
	dir, fd := filepath.Join(disktest.MemDir(t), "inbox"), disktest.New(t)
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	in := mustFaultInbox(t, dir, fd)
	aside := dir + ".old"
	swap := func(from, to string) {
		t.Helper()
		if err := os.Rename(from, to); err != nil {
			t.Fatal(err)
		}
	}
	swap(dir, aside)
	_, err := put(in, arrival(testID(1), "a", "text"), "text")
	wantErr(t, "directory is gone", err, spool.ErrUnavailable)
	if err := os.Symlink(t.TempDir(), dir); err != nil {
		t.Fatal(err)
	}
	if in.Stats().Reason == "" {
		t.Error("Stats has no reason")
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	swap(aside, dir)
	waitAvailable(t, in)
	mustPut(t, in, testID(1), "a", "text")
	want(t, "files", files(t, dir), "a=text")

	swap(filepath.Join(dir, relayDir), aside)
	if err := os.Mkdir(filepath.Join(dir, relayDir), 0o700); err != nil {
		t.Fatal(err)
	}
	_, err = put(in, arrival(testID(2), "b", "text"), "text")
	wantErr(t, ".relay is swapped", err, spool.ErrUnavailable)
	if err := os.Remove(filepath.Join(dir, relayDir)); err != nil {
		t.Fatal(err)
	}
	swap(aside, filepath.Join(dir, relayDir))
	waitAvailable(t, in)
}

// Items that arrive during a commit share the next transaction.
func TestWaitingItemsShareATransaction(t *testing.T) {
	in := mustInbox(t, disktest.MemDir(t))
	const n = 50
	held, free, groups := make(chan struct{}, 1), make(chan struct{}), 0
	in.ledger.Load().commit = func(write func() error) error {
		groups++
		select {
		case held <- struct{}{}:
		default:
		}
		<-free
		return write()
	}
	errs := make(chan error)
	send := func(i int) {
		_, err := put(in, arrival(testID(uint64(i)), fmt.Sprint("f", i), "text"), "text")
		errs <- err
	}
	go send(1)
	<-held // the first group is in its transaction
	for i := 2; i <= n; i++ {
		go send(i)
	}
	nodetest.Eventually(t, "all uploads to be queued", func() (bool, string) {
		in.publisher.mu.Lock()
		defer in.publisher.mu.Unlock()
		return len(in.publisher.waiting) == n-1, fmt.Sprint(len(in.publisher.waiting))
	})
	close(free)
	for range n {
		wantErr(t, "put", <-errs, nil)
	}
	want(t, "groups", groups, 2)
}
