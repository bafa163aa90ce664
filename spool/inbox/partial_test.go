//go:build unix

package inbox

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// A partial upload may be the first item of its epoch. A watermark must still drop it, because a
// file that changed during its upload is sent again under a new id.
func TestWatermarkDropsThePartialOfAnEpochWithoutRows(t *testing.T) {
	for _, again := range []string{"", "restart", "reopen"} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		keepHalf(t, in, arrival(testID(1), "a", longText), longText, 20)
		switch again {
		case "restart":
			mustClose(t, in)
			in = mustFaultInbox(t, dir, fd)
		case "reopen":
			forceReopen(t, in, fd)
		}
		in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
		mustPut(t, in, testID(2), "a", longText)
		want(t, "stage "+again, relayEntries(t, dir, stageDir), []string{})
		want(t, "partials "+again, in.Stats().Partials, 0)
	}
}

// The watermark may arrive before the inbox notices the broken connection.
func TestKeepDropsASettledPartial(t *testing.T) {
	for _, c := range []struct{ reopened, written bool }{{}, {written: true}, {reopened: true}} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		s := mustBegin(t, in, arrival(testID(1), "a", longText))
		mustFill(t, s, longText[:20])
		if c.reopened {
			forceReopen(t, in, fd)
		}
		in.Settle(testSpool, []spool.Watermark{{Epoch: 7, Seq: 1}})
		if c.written { // commits the watermark
			mustPut(t, in, testID(2), "a", longText)
		}
		wantErr(t, "keep", s.Keep(), nil)
		want(t, fmt.Sprintf("stage %+v", c), relayEntries(t, dir, stageDir), []string{})
		want(t, "partials", in.Stats().Partials, 0)
	}
}

func TestSmallPartSurvivesARestart(t *testing.T) {
	text := strings.Repeat("x", 3*minKeptBytes)
	a := arrival(testID(1), "a", text)
	for _, interrupted := range []bool{true, false} {
		dir := t.TempDir()
		in := mustInbox(t, dir)
		if interrupted {
			keepHalf(t, in, a, text, minKeptBytes)
			mustClose(t, in)
		} else { // the collector stops during the upload
			s := mustBegin(t, in, a)
			mustFill(t, s, text[:minKeptBytes])
			mustClose(t, in)
			wantErr(t, "keep", s.Keep(), nil)
		}
		s, err := mustInbox(t, dir).Resume(a, minKeptBytes)
		if err != nil {
			t.Fatal(err)
		}
		mustFill(t, s, text[minKeptBytes:])
		_, err = s.Publish()
		wantErr(t, "publish, which checks the digest", err, nil)
		want(t, "stage", relayEntries(t, dir, stageDir), []string{})
	}
}

// The earlier process may have died after a failed sync, so the bytes cannot be trusted without one.
func TestSmallPartIsSyncedBeforeItIsResumed(t *testing.T) {
	dir, fd := disktest.MemDir(t), disktest.New(t)
	in := mustFaultInbox(t, dir, fd)
	text := strings.Repeat("x", 2*minKeptBytes)
	a := arrival(testID(1), "a", text)
	keepHalf(t, in, a, text, minKeptBytes)
	mustClose(t, in)
	in = mustFaultInbox(t, dir, fd, func(c *Config) { c.seams.resumeFrom = 1 << 20 })
	fd.FailWhen(faultOnce("sync", "", func() error { return syscall.EIO }))
	_, err := in.Resume(a, minKeptBytes)
	if moved, ok := errors.AsType[*spool.OffsetError](err); !ok || moved.Have != 0 {
		t.Errorf("resume: %v, want offset 0", err)
	}
	want(t, "stage", relayEntries(t, dir, stageDir), []string{})
}

func TestSmallestPartsAreRemovedAboveTheLimit(t *testing.T) {
	dir := disktest.MemDir(t)
	limit := func(n int) func(*Config) { return func(c *Config) { c.seams.maxParts = n } }
	in := mustInbox(t, dir, resumeSmallFiles, limit(3))
	for i, size := range []int{40, 10, 30, 20, 50} {
		keepHalf(t, in, arrival(testID(uint64(i+1)), "a", longText), longText, size)
	}
	want(t, "stage", relayEntries(t, dir, stageDir), []string{testID(1), testID(3), testID(5)})
	mustClose(t, in)
	in = mustInbox(t, dir, resumeSmallFiles, limit(2))
	want(t, "stage after a restart", relayEntries(t, dir, stageDir), []string{testID(1), testID(5)})
	want(t, "partials", in.Stats().Partials, 2)
}
