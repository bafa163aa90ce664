package sending

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// stranded is a queue whose collector is not in the table. Its methods choose the operator's next step.
type stranded struct {
	delivery.QueueStatus
	table       fsm.Table
	activeSince func(fsm.CollectorID, time.Time) bool // see network.LoopbackCheck.ActiveSince
}

// remedy returns one step. If no collector can take the files, that is the uploader's remedy, which keeps them.
func (q stranded) remedy() message.Text {
	if remedy := q.siteRemedy(); remedy != nil {
		return remedy
	}
	if site := q.possibleOwner(); site != "" {
		return message.Format("the files are kept; they may be for %s, which has not registered its inbox; check that site's power and its link", site)
	}
	remedy := message.First(q.clusterRemedy(), q.Condition.RemedyText())
	if q.table.IsRevoked(q.Token) {
		return message.Format("its token was revoked; %s", remedy)
	}
	return remedy
}

// siteRemedy returns the step for the collector of a site that has a valid token: its right was withdrawn or
// restored, or its device was replaced. It returns nil in other cases.
func (q stranded) siteRemedy() message.Text {
	last, _ := q.table.Grant(q.Token)
	site := cmp.Or(last.Site, q.NodeName) // a member outside raft does not know the token
	grant, found := validGrant(q.table, site)
	if !found {
		return nil
	}
	collectors := q.table.Clusters[q.Cluster].Collectors
	current := slices.IndexFunc(collectors, func(c fsm.Collector) bool { return c.Token == grant.Token })
	switch {
	case !grant.Allows("collect:" + string(q.Cluster)):
		restore := allowCollecting(grant.Site, q.Cluster)
		return message.Format("the site's right was withdrawn; %s",
			message.First(q.clusterRemedy(), message.Format("deliver the files with %s", restore)))
	case current >= 0 && grant.Token != q.Token:
		return message.Format("the site has a new device; %s", q.moveTo(collectors[current:current+1]))
	case current < 0 && grant.Revision > 0:
		return message.Format("the files are kept until %s opens its inbox again; %s shows why it has not", message.Site(grant.Site), message.RunOnMember("sites"))
	}
	return nil
}

// validGrant returns the first grant of a site whose token is not revoked.
func validGrant(table fsm.Table, site string) (_ fsm.Grant, found bool) {
	for _, g := range table.Grants {
		if site != "" && strings.EqualFold(g.Site, site) && !table.IsRevoked(g.Token) {
			return g, true
		}
	}
	return fsm.Grant{}, false
}

func allowCollecting(site string, cluster fsm.ClusterName) message.Command {
	return message.RunOnMember("sites set", message.Site(site)).With("--collect", message.Cluster(cluster))
}

// possibleOwner returns a site that may collect for the cluster and has no collector, if the queue's collector was
// never in this node's table. That happens after `sites adopt`, until each site has registered again.
func (q stranded) possibleOwner() string {
	if q.NodeName != "" || q.Address != "" || !httpapi.IsDerivedID(string(q.Cluster), string(q.Collector)) {
		return ""
	}
	registered := map[string]bool{}
	for _, c := range q.table.Clusters[q.Cluster].Collectors {
		if c.Tunneled() && c.Token == "" { // only raft members know the tokens
			return ""
		}
		registered[c.Token] = true
	}
	for _, g := range q.table.Grants {
		if !registered[g.Token] && g.Allows("collect:"+string(q.Cluster)) && !q.table.IsRevoked(g.Token) {
			return g.Site
		}
	}
	return ""
}

// clusterRemedy returns the step that follows from the cluster's mode, or nil if the cluster has no active collector.
func (q stranded) clusterRemedy() message.Text {
	const condition = "if the inbox will not return"
	cluster := q.table.Clusters[q.Cluster]
	active := q.active()
	switch {
	case len(active) == 0:
		return nil
	case !routing.IsAll(cluster.Mode) && (q.Ordered || q.Depth.Shared == 0): // a shared file from a time of mode all needs --to
		return message.Format("%s, give the files to the other inboxes with %s", condition, message.Run("queue move", message.Queue(q.Name)))
	case routing.IsAll(cluster.Mode) && q.hasOnlyCopies(active):
		return message.Format("%s and has no successor, discard its copy of the files with %s", condition, message.Run("queue drop", message.Queue(q.Name)))
	}
	if q.Depth.Shared > 0 {
		return message.Format("%s, accept possible duplicates and %s", condition, q.moveTo(active))
	}
	return message.Format("%s, %s", condition, q.moveTo(active))
}

// active returns the collectors of the queue's cluster that accept files.
func (q stranded) active() []fsm.Collector {
	return slices.DeleteFunc(slices.Clone(q.table.Clusters[q.Cluster].Collectors), func(c fsm.Collector) bool {
		return c.State == fsm.StateDraining || q.table.IsRevoked(c.Token)
	})
}

// hasOnlyCopies reports whether each file was also queued for one of the active collectors. It is not enough that
// the files are shared, because their other collectors may have been removed too.
func (q stranded) hasOnlyCopies(active []fsm.Collector) bool {
	return q.Depth.Shared == q.Depth.Files && !q.Depth.AtLeast &&
		slices.ContainsFunc(active, func(c fsm.Collector) bool { return q.activeSince(c.ID, q.Depth.Oldest) })
}

// moveTo returns the step that moves the files to one of the candidates. The operator chooses among several.
func (q stranded) moveTo(candidates []fsm.Collector) message.Text {
	to := message.Choice("INBOX")
	if len(candidates) == 1 {
		to = message.Queue(httpapi.QueueName(string(q.Cluster), string(candidates[0].ID)))
	}
	step := message.Format("move the files with %s", message.Run("queue move", message.Queue(q.Name)).With("--to", to))
	if q.Ordered {
		return message.Format("%s; they keep their order, but arrive after any later files that the destination already has", step)
	}
	return step
}
