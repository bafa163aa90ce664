package systemtest

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestReleasedCollectorGivesFinalReceipts(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	c, origin, end := newPairChain(t, nil, nil)
	end.bin = previousBinary(t)
	c.start()
	checkReceiptsAreFinal(c, origin, end)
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
	origin.out.awaitEmpty(waitLimit)
	if unread := end.unread(); !slices.Equal(unread, numbersBelow(c.made)) {
		c.t.Errorf("the inbox has the files %s, want each of %d files once", formatRanges(unread), c.made)
	}
	end.startConsumer()
	c.check()
	c.checkNoRepeat(numbersBelow(c.made))
}

// Each machine of a chain is upgraded from the previous release, while files are retained on both hops.
func TestReleasedChainIsUpgradedWithRetainedFiles(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	old := previousBinary(t)
	c := newChain(t)
	origin := c.add(c.node("origin", c.outbox("origin", "middle")), nil)
	middle := c.add(c.node("middle", c.inbox("middle", "middle", acknowledgeProcessed), c.outbox("middle", "end")), origin)
	end := c.add(c.node("end", c.inbox("end", "end", acknowledgeProcessed)), middle)
	for _, m := range c.machines {
		m.bin, m.eachBin = old, old
	}
	c.start()
	for _, m := range c.machines {
		end.leaveUnread()
		if m.each != nil {
			m.stopConsumer()
		}
		m.stop()
		m.bin, m.eachBin, m.up = "", "", false
		c.boot(c.machines...)
		c.awaitProcessed()
		c.awaitIdle()
	}
	c.check()
	if runs := c.runs(); len(runs) != 2*c.made {
		t.Errorf("%d runs for %d files on two machines: %v", len(runs), c.made, runs)
	}
}
