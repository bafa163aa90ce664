//go:build unix

package inbox

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// stagedItems begins and writes one item for each text. The seqs start at first.
func stagedItems(t *testing.T, in *Inbox, first int, texts ...string) []spool.Staging {
	t.Helper()
	var all []spool.Staging
	for i, text := range texts {
		s := mustBegin(t, in, arrival(testID(uint64(first+i)), fmt.Sprint("f", first+i), text))
		mustFill(t, s, text)
		all = append(all, s)
	}
	return all
}

// wantAll checks that every result of a PublishAll has the given error, which may be nil.
func wantAll(t *testing.T, what string, got []spool.Result, err error) {
	t.Helper()
	for i, p := range got {
		wantErr(t, fmt.Sprint(what, " ", i), p.Err, err)
	}
}

// opKinds returns the kinds of the disk operations since the last reset. A directory sync appears
// as the name of the directory.
func opKinds(fd *disktest.Disk) string {
	var out []string
	for _, op := range fd.Ops() {
		kind := op.Kind
		if kind == "dirsync" {
			kind = op.Dir[strings.LastIndex(op.Dir, "/")+1:]
		}
		out = append(out, kind)
	}
	return strings.Join(out, " ")
}

func TestBatchSharesOneSyncfs(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	all := stagedItems(t, in, 1, "one", "two", "three")
	fd.Reset()
	wantAll(t, "published", in.PublishAll(all), nil)
	want(t, "steps", strings.TrimSuffix(opKinds(fd), dir[strings.LastIndex(dir, "/")+1:]),
		"syncall commit committed rename rename rename ")
	want(t, "files", files(t, dir), "f1=one f2=two f3=three")
	wantAll(t, "ended", in.PublishAll(all), spool.ErrClosed)

	one := stagedItems(t, in, 4, "four")
	fd.Reset()
	wantAll(t, "alone", in.PublishAll(one), nil)
	want(t, "steps of one", strings.HasPrefix(opKinds(fd), "sync stage commit committed rename"), true)
}

// The rename detects name conflicts, and the new names share one transaction. The next group checks
// its names before the rename.
func TestNameConflictsShareATransaction(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	for _, name := range []string{"f1", "f3", "f4"} {
		mustWrite(t, filepath.Join(dir, name), "theirs")
	}
	inbox := filepath.Base(dir)
	for _, c := range []struct {
		first int
		steps string
	}{
		{1, "syncall commit committed rename rename rename commit committed rename rename " + inbox},
		{4, "syncall commit committed rename rename rename " + inbox},
	} {
		all := stagedItems(t, in, c.first, "one", "two", "three")
		fd.Reset()
		wantAll(t, "published", in.PublishAll(all), nil)
		want(t, "steps", opKinds(fd), c.steps)
	}
	want(t, "files", files(t, dir), "f1=theirs f1~2=one f2=two f3=theirs f3~2=three f4=theirs f4~2=one f5=two f6=three")
}

// An incomplete file does not affect the rest of its batch.
func TestPublishAllRejectsOnlyTheIncompleteFile(t *testing.T) {
	dir := disktest.MemDir(t)
	in := mustFaultInbox(t, dir, disktest.New(t))
	all := stagedItems(t, in, 1, "one", "two")
	short := mustBegin(t, in, arrival(testID(3), "f3", "three"))
	got := in.PublishAll(append(all, short))
	wantAll(t, "whole", got[:2], nil)
	wantErr(t, "short", got[2].Err, spool.ErrShort)
	want(t, "name", got[1].Receipt.PublishedAs, "f2")
	want(t, "files", files(t, dir), "f1=one f2=two")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestFailedSyncfsRejectsTheGroup(t *testing.T) {
	for _, c := range []struct {
		cause, want error
		failures    uint64
	}{{syscall.EIO, spool.ErrIO, 1}, {syscall.ENOSPC, spool.ErrFull, 0}} { // a full disk does not count as a sync failure
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		all := stagedItems(t, in, 1, "a text that is long enough to keep", "another text")
		fd.Reset()
		fd.FailWhen(faultOnce("syncall", "", func() error { return c.cause }))
		wantAll(t, "rejected", in.PublishAll(all), c.want)
		want(t, "operations", opKinds(fd), "syncall remove remove")
		want(t, "files", files(t, dir), "")
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
		want(t, "failures", in.Stats().SyncFailures, c.failures)
		want(t, "reason", in.Stats().Reason, "")

		// The error may belong to another program and may recur, so the retry does not use syncfs.
		all = stagedItems(t, in, 1, "a text that is long enough to keep", "another text")
		fd.Reset()
		wantAll(t, "sent again", in.PublishAll(all), nil)
		want(t, "used syncfs", strings.Contains(opKinds(fd), "syncall"), false)
		want(t, "files", files(t, dir), "f1=a text that is long enough to keep f2=another text")
	}
}

// A failed syncfs may have lost data of uploads in flight, and the next syncfs does not report
// that.
func TestFailedSyncfsAffectsUploadsInFlight(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	now := time.Date(2026, 7, 1, 0, 0, 0, 0, time.UTC)
	in := mustFaultInbox(t, dir, fd, func(c *Config) {
		c.seams.now = func() time.Time { now = now.Add(syncFailureInterval); return now } // no two failures fall within the interval
		c.seams.syncfsMinFiles = 2
	})
	inFlight := stagedItems(t, in, 1, "in flight", "likewise")
	empty := mustBegin(t, in, arrival(testID(3), "f3", "late"))
	failing := stagedItems(t, in, 4, "four", "five")
	fd.FailWhen(faultOnce("syncall", "", func() error { return syscall.EIO }))
	wantAll(t, "failing", in.PublishAll(failing), spool.ErrIO)
	mustFill(t, empty, "late") // it had no data yet when the sync failed
	got := in.PublishAll(append(inFlight, empty))
	wantAll(t, "in flight", got[:2], spool.ErrIO)
	wantErr(t, "late", got[2].Err, nil)
	want(t, "files", files(t, dir), "f3=late")
	wantAll(t, "again", in.PublishAll(stagedItems(t, in, 1, "in flight", "likewise")), nil)
}

func TestFailedSyncfsCountsTowardsStoppingTheInbox(t *testing.T) {
	fd := disktest.New(t)
	in := mustFaultInbox(t, disktest.MemDir(t), fd)
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "syncall" || op.Kind == "sync" {
			return syscall.EIO
		}
		return nil
	})
	for range 2 {
		wantAll(t, "group", in.PublishAll(stagedItems(t, in, 1, "one", "two")), spool.ErrIO)
	}
	_, err := in.Begin(arrival(testID(3), "c", "text"))
	wantErr(t, "after two", err, spool.ErrUnavailable)
	fd.FailWhen(nil)
	waitAvailable(t, in)
}

// If the system has no syncfs that reports errors, each file is synced individually.
func TestFilesAreSyncedIndividuallyWithoutSyncfs(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "syncall" {
			return syscall.ENOTSUP // matches errors.ErrUnsupported
		}
		return nil
	})
	for round, steps := range []string{"syncall sync sync stage commit", "sync sync stage commit"} {
		all := stagedItems(t, in, 10*round+1, "one", "two")
		fd.Reset()
		wantAll(t, "published", in.PublishAll(all), nil)
		want(t, "steps", strings.HasPrefix(opKinds(fd), steps), true)
	}
	want(t, "files", files(t, dir), "f11=one f12=two f1=one f2=two")
	want(t, "reason", in.Stats().Reason, "")
}

// Writes of other programs must not delay the inbox for long. After a syncfs that was slower than
// individual syncs would have been, files are synced individually for a while.
func TestSlowSyncfsCausesAPause(t *testing.T) {
	fd := disktest.New(t)
	now := time.Date(2026, 7, 1, 0, 0, 0, 0, time.UTC)
	in := mustFaultInbox(t, disktest.MemDir(t), fd, func(c *Config) { c.seams.now = func() time.Time { return now } })
	seq := 1
	syncs := func() int {
		t.Helper()
		all := stagedItems(t, in, seq, "one", "two")
		seq += 2
		fd.Reset()
		wantAll(t, "published", in.PublishAll(all), nil)
		return strings.Count(opKinds(fd), "syncall")
	}
	want(t, "quick", syncs(), 1)
	takes := func(d time.Duration) {
		fd.FailWhen(faultOnce("syncall", "", func() error { now = now.Add(d); return nil }))
	}
	takes(slowSync)
	want(t, "a busy disk", syncs(), 1)
	slow := slowSync + 1
	takes(slow)
	want(t, "slow", syncs(), 1)
	want(t, "after the slow syncfs", syncs(), 0)
	now = now.Add(pauseFactor*slow - 1)
	want(t, "in the pause", syncs(), 0)
	now = now.Add(1)
	want(t, "after the pause", syncs(), 1)
}

// The caller may recover from a panic in PublishAll, so the panic must release all item keys.
func TestPanicLeavesNoUploadInFlight(t *testing.T) {
	now := time.Now
	in := mustInbox(t, disktest.MemDir(t), func(c *Config) { c.seams.now = func() time.Time { return now() } })
	var all []spool.Staging
	for i := range 3 {
		s, err := in.Begin(spool.Arrival{Key: fmt.Sprint("order ", i), Name: "a", Size: 0})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, s)
	}
	now = func() time.Time { panic("no time") }
	func() {
		defer func() { want(t, "panic", recover(), any("no time")) }()
		in.PublishAll(all)
	}()
	now = time.Now
	for i := range 3 {
		if _, err := put(in, spool.Arrival{Key: fmt.Sprint("order ", i), Name: "a", Size: 0}, ""); err != nil {
			t.Errorf("order %d sent again: %v", i, err)
		}
	}
}
