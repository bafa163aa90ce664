//go:build unix

package inbox

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// alwaysIdle has the row of every file that comes alone written ahead.
func alwaysIdle(c *Config) { c.ReserveBytes, c.seams.idleAfter = 1, -time.Hour }

// stepsOf lists what was done to the disk once the bytes were written.
func stepsOf(fd *disktest.Disk) string {
	var kinds []string
	for _, op := range fd.Ops() {
		kinds = append(kinds, op.Kind)
	}
	return strings.Join(kinds[slices.Index(kinds, "sync"):], " ")
}

func TestOnlyALoneFileOfAnIdleInboxIsVisibleBeforeItsCommit(t *testing.T) {
	const (
		ahead     = "sync dirsync overwrite overwritten rename dirsync commit committed"
		committed = "sync dirsync commit committed rename dirsync"
	)
	for name, c := range map[string]struct {
		change func(*Config)
		steps  string
	}{
		"idle":              {alwaysIdle, ahead},
		"busy":              {func(c *Config) { c.ReserveBytes, c.seams.idleAfter = 1, time.Hour }, committed},
		"without a reserve": {func(c *Config) { c.ReserveBytes, c.seams.idleAfter = -1, -time.Hour }, committed},
	} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd, c.change)
		mustPut(t, in, testID(1), "a", "one")
		fd.Reset()
		mustPut(t, in, testID(2), "b", "two")
		want(t, name, stepsOf(fd), c.steps)
		mustClose(t, in)
		want(t, name+": stage", below(t, dir, stageDir), []string{})
	}
}

// The pause that counts is that before a file comes, however long its own syncs take.
func TestSlowDiskDoesNotMakeAnInboxIdle(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	synctest.Test(t, func(t *testing.T) {
		in := mustFaultInbox(t, dir, fd, func(c *Config) { c.ReserveBytes = 1 })
		fd.FailWhen(func(op disktest.Op) error {
			if strings.HasSuffix(op.Kind, "sync") {
				time.Sleep(2 * idleAfter)
			}
			return nil
		})
		mustPut(t, in, testID(1), "first", "text")
		for i, pause := range []time.Duration{0, idleAfter / 2, idleAfter} {
			time.Sleep(pause)
			fd.Reset()
			mustPut(t, in, testID(uint64(2+i)), pause.String(), "text")
			want(t, "ahead after "+pause.String(), strings.Contains(stepsOf(fd), "overwrite"), pause == idleAfter)
		}
	})
}

func TestNameThatIsTakenAfterTheRowWasWrittenAhead(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	mustWrite(t, filepath.Join(dir, "b"), "theirs")
	renames := 0
	in := mustFaultInbox(t, dir, fd, alwaysIdle)
	fd.FailWhen(func(op disktest.Op) error {
		if op.Kind == "rename" {
			renames++
		} else if renames == 2 {
			return disktest.ErrPowerCut
		}
		return nil
	})
	_, err := put(in, arrival(testID(1), "b", "ours"), "ours")
	wantErr(t, "put", err, spool.ErrInDoubt)
	_ = in.Close()
	fd.Revive()
	p, err := mustFaultInbox(t, dir, fd).Progress(testID(1))
	if err != nil || p.Receipt == nil || p.Receipt.PublishedAs != "b~2" {
		t.Errorf("receipt: %+v, %v", p.Receipt, err)
	}
	want(t, "files", files(t, dir), "b=theirs b~2=ours")
}

// cutAt sends a second file, b, to an idle inbox, and cuts the power before the first step of a kind.
func cutAt(t *testing.T, dir string, fd *disktest.Disk, kind string) {
	t.Helper()
	in := mustFaultInbox(t, dir, fd, alwaysIdle)
	mustPut(t, in, testID(1), "a", "one")
	fd.FailWhen(on(kind, "", func() error { return disktest.ErrPowerCut }))
	_, err := put(in, arrival(testID(2), "b", "two"), "two")
	wantErr(t, "put", err, spool.ErrInDoubt)
	_ = in.Close()
	fd.Restore(nil, dir)
}

func wantDelivered(t *testing.T, in *Inbox, key, name, text string) {
	t.Helper()
	_, err := put(in, arrival(key, name, text), text)
	if _, is := errors.AsType[*spool.DeliveredError](err); !is {
		t.Errorf("%s again: %v, want its receipt", name, err)
	}
}

func TestFileThatWasTakenBeforeItsCommitDoesNotComeAgain(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	cutAt(t, dir, fd, "commit")
	if err := os.Remove(filepath.Join(dir, "b")); err != nil {
		t.Fatal(err)
	}
	wantDelivered(t, mustFaultInbox(t, dir, fd), testID(2), "b", "two")
	want(t, "files", files(t, dir), "a=one")
}

// The sender of a refused file may still have it. Its row would say that it was published.
func TestRowOfARefusedFileIsVoid(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd, alwaysIdle)
	fd.FailWhen(on("rename", "", func() error { return syscall.ENOSPC }))
	_, err := put(in, arrival(testID(1), "a", "one"), "one")
	wantErr(t, "put", err, spool.ErrFull)
	fd.CutPower()
	_ = in.Close()
	fd.Revive()
	want(t, "stage", below(t, dir, stageDir), []string{aheadName})
	mustPut(t, mustFaultInbox(t, dir, fd), testID(1), "a", "one")
}

// A row that could not be read at one start must not count at a later one: its file was removed.
func TestRowThatWasPassedOverIsGone(t *testing.T) {
	for _, size := range []int{0, 4, aheadBytes, aheadBytes + 1} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		cutAt(t, dir, fd, "rename")
		mustWrite(t, filepath.Join(dir, relayDir, stageDir, aheadName), strings.Repeat("x", size))
		in := mustFaultInbox(t, dir, fd)
		fd.CutPower()
		_ = in.Close()
		fd.Restore(nil, dir)
		want(t, "it is back", slices.Contains(below(t, dir, stageDir), aheadName), false)
		want(t, "dead", below(t, dir, deadDir), []string{})
		mustPut(t, mustFaultInbox(t, dir, fd), testID(2), "b", "two")
	}
}

func TestRowThatCantBeWrittenAheadIsCommitted(t *testing.T) {
	for cause, failures := range map[error]int{syscall.ENOSPC: 0, syscall.EIO: 1} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		var log strings.Builder
		in := mustFaultInbox(t, dir, fd, alwaysIdle, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })
		fd.Reset()
		fd.FailWhen(on("create", aheadName, func() error { return cause }))
		mustPut(t, in, testID(1), "a", "one")
		want(t, "steps", stepsOf(fd), "sync dirsync create remove commit committed rename dirsync")
		want(t, "failed syncs", in.Stats().SyncFailures, failures)
		want(t, "warnings", strings.Count(log.String(), "level=WARN"), failures)
	}
}

func TestFormatOfARowThatIsWrittenAhead(t *testing.T) {
	head := slices.Concat([]byte{aheadVersion}, testSpool[:], []byte{0, 0, 0, 0, 0, 0, 0, 9})
	rowOf := func(seq uint64, name string) row {
		return row{key: idKey(spool.ID{Spool: testSpool, Epoch: 7, Seq: seq}), name: name, publishedAs: name, size: 3, text: testID(seq)}
	}
	text := encodeAhead(head, rowOf(1, "a"))
	const spoolID = "ab0102030405460788090a0b0c0d0e0f"
	begin := "01" + spoolID + "0000000000000009" + "69" + spoolID + "0000000000000007" + "0000000000000001" + "003c" + hex.EncodeToString(rowOf(1, "a").encode())
	want(t, "text", hex.EncodeToString(text), begin+strings.Repeat("0", 2*(4096-4)-len(begin))+"e2f07718")
	if r, ok := decodeAhead(head, text); !ok || r != rowOf(1, "a") {
		t.Errorf("read back: %+v, %v", r, ok)
	}

	later := append(slices.Clone(head[:len(head)-1]), 10)
	next := encodeAhead(later, rowOf(2, strings.Repeat("b", spool.MaxNameBytes)))
	for cut := range len(next) {
		if r, ok := decodeAhead(later, slices.Concat(next[:cut], text[cut:])); ok {
			t.Fatalf("a write that was cut after %d bytes has a row: %+v", cut, r)
		}
		if r, ok := decodeAhead(later, next[:cut]); ok {
			t.Fatalf("a file of %d bytes has a row: %+v", cut, r)
		}
	}
}
