package sending

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi/transfer/link"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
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

func (t ownToken) lacksScope(cluster fsm.ClusterName) bool {
	return t.maySend != nil && !t.maySend(string(cluster))
}

// explainUnclaimed corrects the conditions of files whose cluster is unknown because of the token.
func (t ownToken) explainUnclaimed(all []Unclaimed) {
	for i := range all {
		c := &all[i].Condition
		switch cluster := fsm.ClusterName(all[i].why.Cluster); {
		case all[i].why.Kind == intake.NoCollector && t.managedFor != "":
			c.SetRemedy("%s", t.noCollectorRemedy())
		case all[i].why.Kind != intake.UnknownCluster:
		case t.rejection != "":
			c.Status = spool.StatusStuck
			c.SetReason("%s; %s", c.ReasonText(), t.rejection)
			c.SetRemedy("%s", t.remedies.Rejected())
		case t.lacksScope(cluster):
			c.Status = spool.StatusStuck
			c.SetReason("%s", scopeReason(cluster))
			c.SetRemedy("%s; if the cluster's name is wrong, correct the rules instead", t.remedies.Scope("--send", cluster))
		case t.managedFor != "":
			c.SetRemedy("%s", t.noCollectorRemedy())
		}
	}
}

// noCollectorRemedy is the remedy for a managed outbox whose cluster has no collector.
func (t ownToken) noCollectorRemedy() message.Text {
	change := message.RunOnMember("sites set", message.Site(t.remedies.Site)).
		With("--no-send", message.Cluster(t.managedFor)).With("--send", message.Choice("CLUSTER"))
	return message.Format("add an inbox for that cluster; if the cluster's name is wrong, run %s, which leaves the files in their directory", change)
}

// explainQueue returns the condition of a queue, corrected if the token is the cause.
func (t ownToken) explainQueue(q delivery.QueueStatus) spool.Condition {
	c := q.Condition
	failing := q.State == delivery.StateBackoff
	isUnassigned := q.Collector == ""
	isForbidden := failing && q.Code == link.CodeForbidden
	isWaitingUnassigned := isUnassigned && c.Status == spool.StatusWaiting
	switch {
	case c.OK():
		return c
	case t.lacksScope(q.Cluster) && (isUnassigned || q.State == delivery.StateGone || isForbidden):
		c.SetReason("%s", scopeReason(q.Cluster))
		c.SetRemedy("%s; the queued files are kept", t.remedies.Scope("--send", q.Cluster))
	case t.rejection != "" && failing && q.Code == link.CodeNoToken:
		c.SetRemedy("%s", t.remedies.Rejected())
	case t.rejection != "" && (failing || isWaitingUnassigned):
		c.SetReason("%s; %s", c.ReasonText(), t.rejection)
		c.SetRemedy("%s", t.remedies.Rejected())
	default:
		return c
	}
	c.Code = spool.CodeToken
	if q.Depth.Files > 0 {
		c.Status = spool.StatusStuck
	}
	return c
}

func scopeReason(cluster fsm.ClusterName) message.Text {
	return message.Format("%s's token does not permit sending to cluster %s", message.ThisNode(), message.Cluster(cluster))
}
