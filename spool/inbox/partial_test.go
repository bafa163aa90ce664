//go:build unix

package inbox

import (
	"fmt"
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/disktest"
)

// A part may be the first that came of its epoch, and is dropped like any other
// when its sender says that it is over: a file that changed while it was sent
// goes on under a new id.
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
		in.Settle(testSpool, []spool.Mark{{Epoch: 7, Seq: 1}})
		mustPut(t, in, testID(2), "a", longText)
		want(t, "stage "+again, relayEntries(t, dir, stageDir), []string{})
		want(t, "partials "+again, in.Stats().Partials, 0)
	}
}

// The news that an item is over may be faster than the end of its connection.
func TestKeepDropsASettledPartial(t *testing.T) {
	for _, c := range []struct{ reopened, written bool }{{}, {written: true}, {reopened: true}} {
		dir, fd := disktest.MemDir(t), disktest.New(t)
		in := mustFaultInbox(t, dir, fd)
		s := mustBegin(t, in, arrival(testID(1), "a", longText))
		mustFill(t, s, longText[:20])
		if c.reopened {
			forceReopen(t, in, fd)
		}
		in.Settle(testSpool, []spool.Mark{{Epoch: 7, Seq: 1}})
		if c.written { // the mark, to the ledger
			mustPut(t, in, testID(2), "a", longText)
		}
		wantErr(t, "keep", s.Keep(), nil)
		want(t, fmt.Sprintf("stage %+v", c), relayEntries(t, dir, stageDir), []string{})
		want(t, "partials", in.Stats().Partials, 0)
	}
}
