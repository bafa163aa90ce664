package node

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// A nearby inbox responds within one poll, so only a distant inbox shows whether a wait awaits the response.
func TestWaitNoticesThatADistantInboxHasLostFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		r := newAccountRig(t, "copy", "subdirectories: true")
		in := r.inboxes[0]
		r.Host(in.name).SetDelay(150 * time.Millisecond)
		r.write("monday", 1)
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
		restore := in.snapshotInbox()
		r.write("tuesday", 1)
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)

		time.Sleep(4 * time.Minute) // the next query is minutes away
		restore()
		time.Sleep(10 * time.Second) // the tunnel returns
		if r.countArrived(r.files) == len(r.files) {
			t.Fatal("the inbox was refilled before the wait")
		}
		r.wantOutcome(httpapi.WaitDelivered, ignoreProgress)
	})
}
