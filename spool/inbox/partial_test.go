//go:build unix

package inbox

import (
	"fmt"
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
