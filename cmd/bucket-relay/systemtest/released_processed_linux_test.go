package systemtest

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// A sender before 0.5.0 ignores the collector's request to retain files.
func TestReleasedSenderDeletesUnprocessedFiles(t *testing.T) {
	tier.Full(t)
	forEachReleaseBefore(t, fourthRelease, func(t *testing.T, r release) {
		c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
		origin.bin = r.binary(t)
		c.start()
		checkReceiptsAreFinal(c, origin, end)
	})
}

func TestReleasedCollectorGivesFinalReceipts(t *testing.T) {
	tier.Full(t)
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
	tier.Full(t)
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

// Each machine of a chain is upgraded from the latest release and then downgraded, while files are retained on both hops.
func TestReleasedChainChangesVersionWithRetainedFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	old := latestRelease.binary(t)
	c := newChain(t)
	origin := c.add(c.node("origin", c.outbox("origin", "middle")), nil)
	middle := c.add(c.node("middle", c.inbox("middle", "middle", acknowledgeProcessed), c.outbox("middle", "end")), origin)
	end := c.add(c.node("end", c.inbox("end", "end", acknowledgeProcessed)), middle)
	for _, m := range c.machines {
		m.bin, m.eachBin = old, old
	}
	c.start()
	for _, bin := range []string{relayBinary(t), old} {
		for _, m := range c.machines {
			end.leaveUnread()
			if m.each != nil {
				m.stopConsumer()
			}
			m.stop()
			m.bin, m.eachBin, m.up = bin, bin, false
			c.boot(c.machines...)
			c.awaitProcessed()
			c.awaitIdle()
		}
	}
	c.check()
	if runs := c.runs(); len(runs) != 2*c.made {
		t.Errorf("%d runs for %d files on two machines: %v", len(runs), c.made, runs)
	}
}

// Version 0.5.0 stores no digest of a retained file. Such a file must still refill a lost inbox.
func TestReleasedRetainedFilesRefillAnInboxAfterTheUpgrade(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, origin, end := newPairChain(t, nil, []string{acknowledgeProcessed})
	origin.bin = fourthRelease.binary(t)
	c.start()
	unread := end.leaveUnread()
	origin.stop()
	origin.bin, origin.up = relayBinary(t), false
	end.destroy()
	c.boot(origin, end)
	end.awaitRuns(unread)
	c.check()
}
