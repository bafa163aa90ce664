package node

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// idleBytes returns the traffic of the node's outbox within a period.
func (r *resident) idleBytes(period time.Duration) uint64 {
	sum := func() (n uint64) {
		for _, target := range r.Spools().Spools[0].Targets {
			n += target.WireBytes
		}
		return n
	}
	before := sum()
	time.Sleep(period)
	return sum() - before
}

func TestIdleCopyOnlyQueriesAnInboxThatReplacesFiles(t *testing.T) {
	t.Parallel()
	const queryBytes, closeBytes = 10_000, 100 // the most that TLS needs for a query, and to close a connection
	for conflict, limit := range map[string]uint64{"suffix": closeBytes, "replace": 4 * queryBytes} {
		simnet.Run(t, conflict, func(t *testing.T) {
			_, hub := copyingHub(t, "")
			hub.restartEdited("cluster: hub,", "cluster: prices, on_conflict: "+conflict+",")
			mustDrop(t, hub.dir, "list", "1")
			hub.awaitCopy("list", "1")
			time.Sleep(3 * time.Minute) // the first queries are closer together
			got := hub.idleBytes(10 * time.Minute)
			if t.Logf("%d bytes in 10 minutes", got); got > limit {
				t.Errorf("want at most %d", limit)
			}
		})
	}
}

func TestCopyReportsAnInboxThatDoesNotRespond(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		shop := w.addShop("shop", ", on_conflict: replace")
		shop.stop()
		hub.stop()
		hub.start()
		w.awaitLeader(hub)
		hub.awaitResponse("/metrics", `copy_unanswered_inboxes{.*} 1\n`)
		shop.start()
		hub.awaitOutbox("a response", func(s httpapi.Spool) bool { return s.Copy.Unanswered == 0 })
	})
}

func TestCopyRefillsAMembersInboxThatBeginsToReplaceFiles(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w, hub := copyingHub(t, "")
		mustDrop(t, hub.dir, "early", "1")
		w.addShop("shop", "").awaitCopy("early", "1")
		hub.restartEdited("cluster: hub,", "cluster: prices, on_conflict: suffix,")
		time.Sleep(time.Minute)
		hub.editSettings("suffix", "replace")
		_, err := hub.adminClient().Reload(t.Context())
		w.must(err)
		mustDrop(t, hub.dir, "late", "2")
		hub.awaitCopy("early", "1")
	})
}
