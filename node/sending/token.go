package sending

import (
	"fmt"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// ownToken corrects the conditions that a client node's own token causes. A server sends only the
// clusters that the token may see, so to an uploader a missing scope looks like a missing cluster.
type ownToken struct {
	maySend   func(cluster string) bool // nil permits every cluster
	rejection string                    // why the servers do not accept the token; "" if they do
	remedies  config.TokenRemedies
	// managedFor is the cluster of a managed outbox, which has no rules that an operator could correct. It is empty
	// for other outboxes.
	managedFor string
}

func (o *Outboxes) ownToken(r *role) ownToken {
	t := ownToken{maySend: o.maySend, rejection: o.network.TokenRejection(), remedies: o.remedies}
	if r.cfg.Managed {
		t.managedFor = string(r.cfg.Nexthop.Clusters()[0])
	}
	return t
}

func (t ownToken) lacksScope(cluster fsm.ClusterName) bool {
	return t.maySend != nil && !t.maySend(string(cluster))
}

// explainUnclaimed corrects the conditions of files whose cluster is unknown because of the token.
func (t ownToken) explainUnclaimed(all []Unclaimed) {
	for i := range all {
		c := &all[i].Condition
		switch cluster := fsm.ClusterName(all[i].why.Cluster); {
		case all[i].why.Kind == intake.NoCollector && t.managedFor != "":
			c.Remedy = t.noCollectorRemedy()
		case all[i].why.Kind != intake.UnknownCluster:
		case t.rejection != "":
			c.Status, c.Reason, c.Remedy = spool.StatusStuck, c.Reason+"; "+t.rejection, t.remedies.Rejected()
		case t.lacksScope(cluster):
			c.Status, c.Reason = spool.StatusStuck, scopeReason(cluster)
			c.Remedy = t.remedies.Scope("--send", cluster) + "; if the cluster's name is wrong, correct the rules instead"
		case t.managedFor != "":
			c.Remedy = t.noCollectorRemedy()
		}
	}
}

// noCollectorRemedy is the remedy for a managed outbox whose cluster has no collector.
func (t ownToken) noCollectorRemedy() string {
	return fmt.Sprintf("start a collector for that cluster; if the cluster's name is wrong, run `bucket-relay sites set %s --no-send %s --send CLUSTER` on a member, "+
		"which leaves the files in their directory", t.remedies.Site, t.managedFor)
}

// explainQueue returns the condition of a queue, corrected if the token is the cause.
func (t ownToken) explainQueue(q delivery.QueueStatus) spool.Condition {
	c, failing := q.Condition, q.State == delivery.StateBackoff
	isPool := q.Collector == ""
	switch {
	case c.OK():
		return c
	case t.lacksScope(q.Cluster) && (isPool || q.State == delivery.StateGone || failing && q.Code == link.CodeForbidden):
		c.Reason, c.Remedy = scopeReason(q.Cluster), t.remedies.Scope("--send", q.Cluster)+"; the queued files are kept"
	case t.rejection != "" && failing && q.Code == link.CodeNoToken:
		c.Remedy = t.remedies.Rejected()
	case t.rejection != "" && (failing || isPool && c.Status == spool.StatusWaiting):
		c.Reason, c.Remedy = c.Reason+"; "+t.rejection, t.remedies.Rejected()
	default:
		return c
	}
	if q.Depth.Files > 0 {
		c.Status = spool.StatusStuck
	}
	return c
}

func scopeReason(cluster fsm.ClusterName) string {
	return fmt.Sprintf("this node's token does not permit sending to cluster %s", cluster)
}
