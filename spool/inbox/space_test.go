//go:build unix

package inbox

import (
	"fmt"
	"math"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

func TestBeginRejectsAFileThatDoesNotFit(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.ReserveBytes = 100 })
	fd.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: 1000, TotalBytes: 1 << 40} })
	begin := func(seq uint64, size int64) (spool.Staging, error) {
		return in.Begin(spool.Arrival{Key: testID(seq), Name: "a", Size: size})
	}
	_, err := begin(1, 901)
	wantErr(t, "too large", err, spool.ErrFull)
	s, err := begin(1, 900)
	wantErr(t, "fits", err, nil)
	wantErr(t, "drop", s.Drop(), nil)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// inboxWithRoom returns an inbox whose disk always reports room bytes above the reserve.
func inboxWithRoom(t *testing.T, room int64) (*Inbox, *disktest.Disk) {
	t.Helper()
	fd := disktest.New(t)
	in := mustFaultInbox(t, disktest.MemDir(t), fd, func(c *Config) {
		c.ReserveBytes = 100
		c.seams.resumeFrom = 1
	})
	fd.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: room + 100, TotalBytes: 1 << 40} })
	return in, fd
}

// wantRoom checks the size of the largest file that the inbox admits.
func wantRoom(t *testing.T, what string, in *Inbox, room int64) {
	t.Helper()
	for size, want := range map[int64]error{room: nil, room + 1: spool.ErrFull, math.MaxInt64: spool.ErrFull} {
		s, err := in.Begin(spool.Arrival{Name: "probe", Size: size})
		if err == nil {
			wantErr(t, "drop", s.Drop(), nil)
		}
		wantErr(t, fmt.Sprintf("%s: %d bytes", what, size), err, want)
	}
}

func TestUploadsInFlightShareTheFreeSpace(t *testing.T) {
	in, _ := inboxWithRoom(t, 900)
	content := strings.Repeat("x", 500)
	a := arrival(testID(1), "a", content)
	s := mustBegin(t, in, a)
	wantRoom(t, "begun", in, 400)
	mustFill(t, s, content[:200])
	wantRoom(t, "partly written", in, 600)
	wantErr(t, "keep", s.Keep(), nil)
	wantRoom(t, "kept", in, 900)

	s, err := in.Resume(a, 200)
	if err != nil {
		t.Fatal(err)
	}
	wantRoom(t, "resumed", in, 600)
	mustFill(t, s, content[200:])
	_, err = s.Publish()
	wantErr(t, "publish", err, nil)
	wantRoom(t, "published", in, 900)
}

func TestLargeUploadCountsUnlessItIsPreallocated(t *testing.T) {
	in, fd := inboxWithRoom(t, 3<<20)
	a := spool.Arrival{Key: testID(1), Name: "a", Size: 2 << 20}
	fd.FailWhen(faultOnce("reserve", "", func() error { return syscall.EOPNOTSUPP }))
	s := mustBegin(t, in, a)
	wantRoom(t, "not preallocated", in, 1<<20)
	wantErr(t, "drop", s.Drop(), nil)

	s = mustBegin(t, in, a)
	defer func() { _ = s.Drop() }()
	if st, err := in.dirs.stage.Stat(a.Key); err == nil && st.Used < a.Size {
		t.Skip("this file system does not preallocate")
	}
	wantRoom(t, "preallocated", in, 3<<20)
}

func TestFailedUploadReleasesItsSpace(t *testing.T) {
	big := strings.Repeat("x", 2<<20)
	a := arrival(testID(1), "a", big)
	noSpace := func() error { return syscall.ENOSPC }
	for _, kind := range []string{"create", "reserve", "write"} {
		in, fd := inboxWithRoom(t, 3<<20)
		fd.FailWhen(faultOnce(kind, "", noSpace))
		_, err := put(in, a, big)
		wantErr(t, kind, err, spool.ErrFull)
		wantRoom(t, kind, in, 3<<20)
	}

	in, fd := inboxWithRoom(t, 3<<20)
	keepHalf(t, in, a, big, 20)
	fd.FailWhen(faultOnce("reserve", "", noSpace))
	_, err := in.Resume(a, 20)
	wantErr(t, "resume", err, spool.ErrFull)
	wantRoom(t, "a part that cannot grow", in, 3<<20)

	wantErr(t, "remove", in.dirs.stage.Remove(a.Key), nil)
	if _, err := in.Resume(a, 20); err == nil {
		t.Fatal("the upload resumes without its part")
	}
	wantRoom(t, "a missing part", in, 3<<20)
}

// The free space stays above the reserve, so the disk itself does not count as full.
func TestOnlyALastingShortageIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		in, fd := inboxWithRoom(t, 900)
		setFree := func(bytes int64) {
			fd.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: bytes, TotalBytes: 1 << 40} })
			in.updateDiskStatus()
		}
		offerEachMinute := func(times int) {
			for range times {
				await.Sleep(t.Context(), time.Minute)
				_, err := in.Begin(spool.Arrival{Key: testID(1), Name: "a", Size: 901})
				wantErr(t, "begin", err, spool.ErrFull)
			}
		}
		const report = "the disk has no space for a file that needs 901 bytes: 1.0 kB are free, and 100 B are held in reserve"

		setFree(1000)
		offerEachMinute(5)
		want(t, "after four minutes", in.Shortage(), "")
		offerEachMinute(1)
		want(t, "after five minutes", in.Shortage(), report)
		setFree(1001)
		want(t, "after space was freed", in.Shortage(), "")
		setFree(99)
		want(t, "on a full disk", in.Shortage(), "")
		setFree(1000)
		mustPut(t, in, testID(2), "b", "x")
		offerEachMinute(5)
		want(t, "soon after a published file", in.Shortage(), "")
		offerEachMinute(1)
		want(t, "long after a published file", in.Shortage(), report)
		await.Sleep(t.Context(), failureAge+time.Second)
		want(t, "after the sender has given up", in.Shortage(), "")
	})
}

func TestDefaultReserveAndInodes(t *testing.T) {
	for _, c := range []struct {
		sp  disk.Space
		err error
	}{
		{disk.Space{FreeBytes: 10, TotalBytes: 1000}, nil},
		{disk.Space{FreeBytes: 9, TotalBytes: 1000}, spool.ErrFull},
		{disk.Space{FreeBytes: 256 << 20, TotalBytes: 1 << 50}, nil},
		{disk.Space{FreeBytes: 256<<20 - 1, TotalBytes: 1 << 50}, spool.ErrFull},
		{disk.Space{FreeBytes: 1 << 40, TotalBytes: 1 << 40, FreeInodes: 17, TotalInodes: 64}, nil},
		{disk.Space{FreeBytes: 1 << 40, TotalBytes: 1 << 40, FreeInodes: 16, TotalInodes: 64}, spool.ErrFull},
		{disk.Space{FreeBytes: 1 << 40, TotalBytes: 1 << 40, FreeInodes: 1000, TotalInodes: 1_000_000}, spool.ErrFull},
		{disk.Space{}, nil}, // a file system that reports no sizes
	} {
		fd := disktest.New(t)
		in := mustFaultInbox(t, disktest.MemDir(t), fd, func(cfg *Config) { cfg.ReserveBytes = 0 })
		fd.SetSpace(func(disk.Space) disk.Space { return c.sp })
		s, err := in.Begin(spool.Arrival{Name: "a", Size: 0})
		wantErr(t, fmt.Sprintf("%+v", c.sp), err, c.err)
		if err == nil {
			wantErr(t, "drop", s.Drop(), nil)
		}
	}
}

func TestUnknownSizeStopsWhenTheDiskFillsUp(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	s := mustBegin(t, in, spool.Arrival{Name: "a", Size: -1})
	chunk := strings.Repeat("x", 1<<20)
	mustFill(t, s, chunk)
	fd.SetSpace(func(disk.Space) disk.Space { return disk.Space{FreeBytes: 1, TotalBytes: 1 << 40} })
	_, err := s.Write([]byte(chunk))
	wantErr(t, "write", err, spool.ErrFull)
	_, err = s.Publish()
	wantErr(t, "publish", err, spool.ErrFull)
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestDiskFullAtEachOperation(t *testing.T) {
	big := strings.Repeat("x", 2<<20)
	for _, kind := range []string{"create", "write", "reserve", "sync", "rename"} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		for range 2 { // two failures must not stop the inbox
			fd.FailWhen(faultOnce(kind, "", func() error { return syscall.ENOSPC }))
			_, err := put(in, arrival(testID(1), "a", big), big)
			wantErr(t, kind, err, spool.ErrFull)
		}
		want(t, kind+": files", files(t, dir), "")
		want(t, kind+": reason", in.Stats().Reason, "")
		if kind != "rename" {
			want(t, kind+": stage", relayEntries(t, dir, stageDir), []string{})
		}
		mustPut(t, in, testID(1), "a", big)
	}
}

// An abandoned partial upload is removed when a new upload needs the space.
func TestAbandonedPartialsAreRemovedToFreeSpace(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	now := time.Now()
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.now = func() time.Time { return now } })
	keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
	fd.SetSpace(func(sp disk.Space) disk.Space {
		if in.Stats().Partials > 0 {
			sp.FreeBytes = 0
		}
		return sp
	})
	_, err := in.Begin(arrival(testID(2), "b", "x"))
	wantErr(t, "full", err, spool.ErrFull)
	want(t, "recent partials", in.Stats().Partials, 1)
	now = now.Add(partAge + time.Minute)
	mustPut(t, in, testID(2), "b", "x")
}

// inboxWithParts returns an inbox with two small parts and a large one.
func inboxWithParts(t *testing.T) (*Inbox, *disktest.Disk, string) {
	t.Helper()
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.resumeFrom = 20 })
	for i, size := range []int{20, 20, 21} {
		keepHalf(t, in, arrival(testID(uint64(i+1)), "a", longText), longText, size)
	}
	return in, fd, dir
}

func TestSmallPartsDoNotKeepTheDiskFull(t *testing.T) {
	in, fd, dir := inboxWithParts(t)
	fd.SetSpace(func(sp disk.Space) disk.Space {
		if in.Stats().Partials > 1 {
			sp.FreeBytes = 0
		}
		return sp
	})
	mustPut(t, in, testID(4), "b", "x")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{testID(3)})
}

// The file fits, but the ledger cannot grow.
func TestSmallPartsDoNotKeepTheLedgerFull(t *testing.T) {
	in, fd, _ := inboxWithParts(t)
	fd.FailWhen(func(op disktest.Op) error {
		if _, _, parts := in.index.count(); op.Kind == "commit" && parts > 1 {
			return syscall.ENOSPC
		}
		return nil
	})
	_, err := put(in, arrival(testID(4), "b", "x"), "x")
	wantErr(t, "put", err, spool.ErrFull)
	mustPut(t, in, testID(4), "b", "x")
}

// A settled partial upload is removed when space is short, even before its watermark is committed.
// The watermark would be committed with the next file, which does not fit until the partial upload
// is gone.
func TestSettledPartialsAreRemovedToFreeSpace(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
	fd.SetSpace(func(sp disk.Space) disk.Space {
		if in.Stats().Partials > 0 {
			sp.FreeBytes = 0
		}
		return sp
	})
	in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
	mustPut(t, in, testID(2), "a", "x")
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

// The preallocated space of an interrupted upload is released, both by Keep and by recovery after a
// kill.
func TestPreallocatedSpaceIsReleased(t *testing.T) {
	const whole = 32 << 20
	a := spool.Arrival{Key: testID(1), Name: "a", Size: whole, Digest: &spool.Digest{}}
	for _, how := range []string{"kept", "killed"} {
		dir := disktest.MemDir(t)
		in := mustInbox(t, dir)
		used := func() int64 {
			t.Helper()
			st, err := in.dirs.stage.Stat(testID(1))
			if err != nil {
				t.Fatal(err)
			}
			return st.Used
		}
		s := mustBegin(t, in, a)
		if used() < whole {
			t.Skip("this file system does not preallocate")
		}
		mustFill(t, s, strings.Repeat("x", 2<<20))
		if how == "kept" {
			wantErr(t, how, s.Keep(), nil)
		} else {
			mustClose(t, in)
			wantErr(t, "drop after close", s.Drop(), nil)
			in = mustInbox(t, dir)
		}
		want(t, how+": allocated bytes", used(), 2<<20)
		p, err := in.Progress(a.Key)
		want(t, how+": progress", fmt.Sprint(p.Offset, err), "2097152 <nil>")
	}
}

// A power cut loses at most 8 MiB. The collector buffers 2 MiB of that, so the inbox may lose at
// most 6 MiB.
func TestLargeFilesAreSyncedDuringTheUpload(t *testing.T) {
	const size = 22 << 20
	for piece, directFrom := range map[int]int64{64 << 10: 1 << 40, 1 << 20: 1 << 20} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.directFrom = directFrom })
		s := mustBegin(t, in, spool.Arrival{Key: testID(1), Name: "a", Size: 64 << 20, Digest: &spool.Digest{}})
		chunk := make([]byte, piece)
		for range size / piece {
			if _, err := s.Write(chunk); err != nil {
				t.Fatal(err)
			}
		}
		fd.CutPower()
		wantErr(t, "keep", s.Keep(), disktest.ErrPowerCut)
		_ = in.Close()
		fd.Restore(nil, dir)
		in = mustFaultInbox(t, dir, fd)
		p, err := in.Progress(testID(1))
		if err != nil || p.Offset < size-6<<20 || p.Offset > size {
			t.Errorf("progress after the power cut, with chunks of %d bytes: %+v, %v", piece, p, err)
		}
	}
}
