//go:build unix

package inbox

import (
	"crypto/sha256"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestKeptBytesSurviveAPowerCut(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
	fd.CutPower()
	_ = in.Close()
	fd.Restore(nil, dir)
	in = mustFaultInbox(t, dir, fd)
	p, err := in.Progress(testID(1))
	if err != nil || p.Offset != 20 {
		t.Errorf("progress: %+v, %v", p, err)
	}
}

// A failed background sync loses data, even if a later sync succeeds.
func TestFailedBackgroundSyncFailsTheItem(t *testing.T) {
	for _, end := range []string{"publish", "keep"} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		text := strings.Repeat("x", flushBytes+1)
		s := mustBegin(t, in, arrival(testID(1), "a", text))
		fd.FailWhen(faultOnce("sync", testSpool.String(), func() error { return syscall.EIO }))
		mustFill(t, s, text)
		var err error
		if end == "publish" {
			_, err = s.Publish()
		} else {
			err = s.Keep()
		}
		wantErr(t, end, err, spool.ErrIO)
		want(t, end+": files", files(t, dir), "")
		want(t, end+": stage", relayEntries(t, dir, stageDir), []string{})
	}
}

// A large chunk is hashed concurrently with its write. The caller may reuse the buffer when Write
// returns.
func TestLargeChunksAreHashed(t *testing.T) {
	dir := disktest.MemDir(t)
	in := mustInbox(t, dir)
	h := sha256.New()
	const pieces = 5
	piece := make([]byte, concurrentHashBytes+1)
	s := mustBegin(t, in, spool.Arrival{Key: testID(1), Name: "a", Size: pieces * int64(len(piece))})
	for i := range pieces {
		for j := range piece {
			piece[j] = byte(i + j)
		}
		h.Write(piece)
		if _, err := s.Write(piece); err != nil {
			t.Fatal(err)
		}
	}
	r, err := s.Publish()
	if err != nil || r.SHA256 != spool.Digest(h.Sum(nil)) {
		t.Errorf("receipt %+v, %v; want digest %x", r, err, h.Sum(nil))
	}
}

// If the write of a large chunk fails, the item cannot be published, even though the whole chunk
// was hashed.
func TestFailedWriteOfALargeChunkFailsTheItem(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	piece := make([]byte, concurrentHashBytes)
	s := mustBegin(t, in, spool.Arrival{Key: testID(1), Name: "a", Size: int64(len(piece))})
	fd.FailWhen(faultOnce("write", testSpool.String(), func() error { return syscall.EIO }))
	_, err := s.Write(piece)
	wantErr(t, "write", err, spool.ErrIO)
	fd.FailWhen(nil)
	_, err = s.Publish()
	wantErr(t, "publish", err, spool.ErrIO)
	want(t, "files", files(t, dir), "")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// stage/ is synced once during a large upload, not with every background sync. Each directory sync
// delays concurrent small files.
func TestNameOfALargeFileIsSyncedOnce(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	s := mustBegin(t, in, spool.Arrival{Key: testID(1), Name: "a", Size: 8 * maxFlushBytes}).(*staging)
	fd.Reset()
	piece := make([]byte, 1<<20)
	for range 4 * maxFlushBytes / len(piece) {
		if _, err := s.Write(piece); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.awaitFlush(); err != nil {
		t.Fatal(err)
	}
	kinds := map[string]int{}
	for _, op := range fd.Ops() {
		kinds[op.Kind]++
	}
	if n := kinds["sync"]; n < 4 {
		t.Errorf("the file was synced %d times", n)
	}
	want(t, "syncs of stage/", kinds["dirsync"], 1)
	want(t, "drop", s.Drop(), nil)
}

// Write blocks if the disk syncs more slowly than data arrives, so at most 6 MiB are unsynced.
func TestWriterWaitsForASlowSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := disktest.MemDir(t)
		in := mustInbox(t, dir)
		s := mustBegin(t, in, spool.Arrival{Key: testID(1), Name: "a", Size: 8 * maxFlushBytes}).(*staging)
		running := make(chan error, 1)
		want(t, "start", s.flush.Start(func() error { return <-running }), nil) // a sync that covers nothing yet
		for range 3 {
			if _, err := s.Write(make([]byte, maxFlushBytes/4)); err != nil {
				t.Fatal(err)
			}
		}
		if s.flushFrom != 0 {
			t.Fatal("a second sync started while the first was running")
		}
		written := make(chan error, 1)
		go func() { // ends when the write returns
			_, err := s.Write(make([]byte, maxFlushBytes/4))
			written <- err
		}()
		synctest.Wait()
		if len(written) > 0 {
			t.Errorf("Write did not block: %d bytes were written during one sync", s.n)
		}
		running <- nil
		want(t, "write", <-written, nil)
		want(t, "drop", s.Drop(), nil)
		want(t, "close", in.Close(), nil)
	})
}

func readOnlyFiles(c *Config) { c.FileMode = 0o440 }

// If the stage file had its final, read-only mode from the start, only root could reopen it for a
// resume or set its tag.
func TestStageFileIsWritableDespiteAReadOnlyFileMode(t *testing.T) {
	in := mustFaultInbox(t, disktest.MemDir(t), disktest.New(t), readOnlyFiles)
	keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
	st, err := in.dirs.stage.Stat(testID(1))
	wantErr(t, "stat", err, nil)
	want(t, "mode of the stage file", st.Mode&0o600, fs.FileMode(0o600))
	mustPut(t, in, testID(1), "a", longText)
	st, err = in.dirs.root.Stat("a")
	wantErr(t, "stat", err, nil)
	want(t, "mode of the published file", st.Mode, fs.FileMode(0o440))
}

func TestCompleteReadOnlyPartialIsNotResumed(t *testing.T) {
	if os.Getuid() == 0 {
		t.Skip("root may write to any file")
	}
	for _, restart := range []bool{false, true} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd, readOnlyFiles)
		a := arrival(testID(1), "a", longText)
		fd.FailWhen(faultOnce("rename", "", func() error { return syscall.ENOSPC }))
		_, err := put(in, a, longText)
		wantErr(t, "put", err, spool.ErrFull)
		if restart {
			in = mustReopenAfterPowerCut(t, in, fd)
		}
		_, err = in.Resume(a, a.Size)
		if off, is := errors.AsType[*spool.OffsetError](err); !is || off.Have != 0 {
			t.Errorf("resume: got %v, want OffsetError at 0", err)
		}
	}
}

// Recovery matches a stage file to the row with the same item key. The file of an earlier attempt must
// therefore not come back after a power cut.
func TestStageFileOfAnEarlierAttemptIsNotRepublished(t *testing.T) {
	for _, dropped := range []bool{false, true} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		a := arrival(testID(1), "a", longText)
		keepHalf(t, in, a, longText, 20)
		if dropped {
			s, err := in.Resume(a, 20)
			wantErr(t, "resume", errors.Join(err, s.Drop()), nil)
		}
		fd.FailWhen(faultOnce("committed", "", func() error { return disktest.ErrPowerCut }))
		_, err := put(in, a, longText)
		wantErr(t, "put", err, spool.ErrInDoubt)
		wantDelivered(t, mustReopenAfterPowerCut(t, in, fd), testID(1), "a", longText)
		want(t, "files", files(t, dir), "a="+longText)
		want(t, "dead", relayEntries(t, dir, deadDir), []string{})
	}
}

func TestUnavailableInboxRejectsAnUploadInFlight(t *testing.T) {
	dir := t.TempDir()
	in := mustInbox(t, dir, func(c *Config) { c.seams.retryAfter = time.Hour })
	s := mustBegin(t, in, arrival(testID(1), "a", "one"))
	mustFill(t, s, "one")
	in.publisher.workMu.Lock()
	in.publisher.fail(syscall.EIO)
	in.publisher.workMu.Unlock()
	_, err := s.Publish()
	wantErr(t, "publish", err, spool.ErrUnavailable)
	want(t, "files", files(t, dir), "")
}

func TestWrongDigestAnnouncedAfterTheContentIsRejected(t *testing.T) {
	dir := disktest.MemDir(t)
	s := mustBegin(t, mustInbox(t, dir), spool.Arrival{Key: testID(1), Name: "a", Size: 3})
	mustFill(t, s, "one")
	s.Announce(spool.Digest{1})
	_, err := s.Publish()
	wantErr(t, "publish", err, spool.ErrDigest)
	want(t, "files", files(t, dir), "")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// The stage file has the announced size and digest, so only the failed write reveals the excess.
func TestExcessAfterTheCompleteContentIsRejected(t *testing.T) {
	dir := disktest.MemDir(t)
	s := mustBegin(t, mustInbox(t, dir), arrival(testID(1), "a", "one"))
	mustFill(t, s, "one")
	_, err := s.Write([]byte("more"))
	wantErr(t, "write", err, spool.ErrTooLarge)
	_, err = s.Publish()
	wantErr(t, "publish", err, spool.ErrTooLarge)
	want(t, "files", files(t, dir), "")
}

func TestOutcomeOfALateNameConflictSurvivesAPowerCut(t *testing.T) {
	for policy, outcome := range map[Conflict]struct {
		err   error
		files string
	}{
		ConflictSuffix:  {nil, "a=theirs a~2=ours"},
		ConflictReplace: {nil, "a=ours"},
		ConflictReject:  {spool.ErrNameTaken, "a=theirs"},
	} {
		t.Run(string(policy), func(t *testing.T) {
			dir, fd := disktest.MemDir(t), disktest.New(t)
			in := mustFaultInbox(t, dir, fd, func(c *Config) { c.OnConflict = policy })
			s := mustBegin(t, in, arrival(testID(1), "a", "ours"))
			mustFill(t, s, "ours")
			mustWrite(t, filepath.Join(dir, "a"), "theirs")
			_, err := s.Publish()
			wantErr(t, "publish", err, outcome.err)
			in = mustReopenAfterPowerCut(t, in, fd)
			want(t, "files", files(t, dir), outcome.files)
			p, _ := in.Progress(testID(1)) // fails for an unknown item
			want(t, "has a receipt", p.Receipt != nil, outcome.err == nil)
		})
	}
}

func mustReopenAfterPowerCut(t *testing.T, in *Inbox, fd *disktest.Disk) *Inbox {
	t.Helper()
	fd.CutPower()
	_ = in.Close()
	fd.Restore(nil, in.cfg.Dir)
	return mustFaultInbox(t, in.cfg.Dir, fd)
}
