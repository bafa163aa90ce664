package health

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func TestAReasonNamesItsQueueOnce(t *testing.T) {
	for _, c := range []struct{ inbox, forSpool, forNode string }{
		{inbox: "k1", forSpool: "inbox k1 is unreachable", forNode: "inbox k1 is unreachable"},
		{inbox: "k2", forSpool: "c@k1: inbox k2 is unreachable", forNode: "queue c@k1: inbox k2 is unreachable"},
	} {
		reason := message.Format("%s is unreachable", message.Collector(c.inbox, ""))
		issue := Subject{Kind: KindQueue, Name: "c@k1"}.Issue("down", spool.Waiting(spool.CodeRetrying, reason, "start it"))
		if got := issue.ForSpool().Reason; got != c.forSpool {
			t.Errorf("the outbox says %q, want %q", got, c.forSpool)
		}
		if got := issue.ForNode().Reason; got != c.forNode {
			t.Errorf("the node says %q, want %q", got, c.forNode)
		}
	}
}
