package systemtest

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

// A released sender ignores the collector's request to retain files.
func TestReleasedSenderDeletesUnprocessedFiles(t *testing.T) {
	forEachRelease(t, func(t *testing.T, r release) {
		c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
		origin.bin = r.binary(t)
		c.start()
		checkReceiptsAreFinal(c, origin, end)
	})
}

func TestReleasedCollectorGivesFinalReceipts(t *testing.T) {
	forEachRelease(t, func(t *testing.T, r release) {
		c, origin, end := newPairChain(t, nil, nil)
		end.bin = r.binary(t)
		c.start()
		checkReceiptsAreFinal(c, origin, end)
	})
}

// checkReceiptsAreFinal checks that the outbox becomes empty while the consumer is stopped, and that all
// files are then processed once.
func checkReceiptsAreFinal(c *chain, origin, end *machine) {
	c.t.Helper()
	if end.each != nil {
		end.stopConsumer()
	}
	c.produce(10)
	nodetest.Within(c.t, waitLimit, "all files in the inbox", func() (bool, string) {
		unread := end.unread()
		return len(unread) >= c.made, formatRanges(unread)
	})
	origin.awaitQueued(origin.out.name, 0) // awaitEmpty does not see the claims of 0.2.0
	origin.out.awaitEmpty(waitLimit)
	if unread := end.unread(); !slices.Equal(unread, numbersBelow(c.made)) {
		c.t.Errorf("the inbox has the files %s, want each of %d files once", formatRanges(unread), c.made)
	}
	end.startConsumer()
	c.check()
	c.checkNoRepeat(numbersBelow(c.made))
}

// One side returns to 0.4.0 while the sender retains files. The sender gets the receipts again, and deletes
// the files.
func TestReleasedVersionTakesOverRetainedFiles(t *testing.T) {
	t.Parallel()
	for _, side := range []string{"sender", "collector"} {
		t.Run(side, func(t *testing.T) {
			t.Parallel()
			old := thirdRelease.binary(t)
			c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
			c.start()
			origin.out.awaitClaimed(len(end.leaveUnread()))
			downgraded := origin
			if side == "collector" {
				downgraded, end.in.options = end, nil // 0.4.0 rejects the setting
			}
			downgraded.stop()
			downgraded.bin = old
			downgraded.startReady()
			checkReceiptsAreFinal(c, origin, end)
		})
	}
}
