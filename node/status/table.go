package status

import (
	"cmp"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/health"
	"github.com/bucket-relay/bucket-relay/node/sending"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// tableIssues returns the notices about inboxes that are in the table, but do not work as their senders expect.
func (r *Reporter) tableIssues(outboxes []sending.Status) (all []health.Issue) {
	for _, c := range r.cfg.Collectors.Abandoned() {
		all = append(all, r.node.Issue("unconfigured "+string(c.ID), unconfiguredCondition(c.Collector)))
	}
	var nonWorkers []fsm.Collector
	for _, s := range outboxes {
		nonWorkers = append(nonWorkers, s.NonWorkers...)
	}
	slices.SortFunc(nonWorkers, func(a, b fsm.Collector) int { return cmp.Compare(a.ID, b.ID) })
	for _, c := range nonWorkers {
		table, _ := r.cfg.Network.Table()
		cluster := health.Subject{Kind: health.KindCluster, Name: string(c.Cluster)}
		all = append(all, cluster.Issue("not a worker "+string(c.ID), nonWorkerCondition(c, table)))
	}
	return all
}

func unconfiguredCondition(c fsm.Collector) spool.Condition {
	reason := message.Format("inbox %s is no longer configured, but stays in the table", message.CollectorID(c.ID))
	if c.State == fsm.StateActive {
		reason = message.Format("%s, so senders may queue files for it", reason)
	}
	return spool.Waiting(spool.CodeUnconfigured, reason, message.Format("run %s, or configure an inbox for the cluster %s again",
		message.RunOnMember("collectors rm", message.CollectorID(c.ID)), message.Cluster(c.Cluster)))
}

func nonWorkerCondition(c fsm.Collector, table fsm.Table) spool.Condition {
	option := string(c.Cluster) + "," + config.OptionWorker
	remedy := message.Format("run %s", message.AddAtCollector(c.ID, option))
	if grant, _ := table.Grant(c.Token); grant.Site != "" {
		set := message.RunOnMember("sites set", message.Site(grant.Site)).With("--collect", message.Word(option))
		remedy = message.Format("run %s; if the site's configuration lists the inbox, instead %s", set, remedy)
	}
	return spool.Waiting(spool.CodeNotWorker,
		message.Format("inbox %s lacks the option worker, unlike other inboxes of cluster %s, so new files are not shared by load, and the files in that inbox never move",
			message.CollectorID(c.ID), message.Cluster(c.Cluster)),
		message.Format("%s; after that, the notice ends when the cluster gets its next files", remedy))
}
