package sending

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/delivery"
	"github.com/bucket-relay/bucket-relay/node/routing"
)

// stranded is a queue whose collector is not in the table. Its methods choose the operator's next step.
type stranded struct {
	delivery.QueueStatus
	table       fsm.Table
	activeSince func(fsm.CollectorID, time.Time) bool // see network.LoopbackCheck.ActiveSince
}

// remedy returns one step. If no collector can take the files, that is the uploader's remedy, which keeps them.
func (q stranded) remedy() string {
	if remedy := q.siteRemedy(); remedy != "" {
		return remedy
	}
	if site := q.possibleOwner(); site != "" {
		return fmt.Sprintf("the files are kept; they may be for %s, which has not registered its inbox; check that site's power and its link", site)
	}
	remedy := cmp.Or(q.clusterRemedy(), q.Condition.Remedy)
	if q.table.IsRevoked(q.Token) {
		return "its token was revoked; " + remedy
	}
	return remedy
}

// siteRemedy returns the step for the collector of a site that has a valid token: its right was withdrawn or
// restored, or its device was replaced. It returns "" in other cases.
func (q stranded) siteRemedy() string {
	last, _ := q.table.Grant(q.Token)
	site := cmp.Or(last.Site, q.NodeName) // a member outside raft does not know the token
	i := slices.IndexFunc(q.table.Grants, func(g fsm.Grant) bool {
		return site != "" && strings.EqualFold(g.Site, site) && !q.table.IsRevoked(g.Token)
	})
	if i < 0 {
		return ""
	}
	grant, collectors := q.table.Grants[i], q.table.Clusters[q.Cluster].Collectors
	current := slices.IndexFunc(collectors, func(c fsm.Collector) bool { return c.Token == grant.Token })
	switch {
	case !grant.Allows("collect:" + string(q.Cluster)):
		return "the site's right was withdrawn; " + cmp.Or(q.clusterRemedy(),
			fmt.Sprintf("deliver the files with `bucket-relay sites set %s --collect %s`", grant.Site, q.Cluster))
	case current >= 0 && grant.Token != q.Token:
		return "the site has a new device; " + q.moveTo(collectors[current:current+1])
	case current < 0 && grant.Revision > 0:
		return fmt.Sprintf("the files are kept until %s opens its inbox again; `bucket-relay sites` shows why it has not", grant.Site)
	}
	return ""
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

// clusterRemedy returns the step that follows from the cluster's mode, or "" if the cluster has no active collector.
func (q stranded) clusterRemedy() string {
	const condition = "if the collector will not return"
	cluster := q.table.Clusters[q.Cluster]
	active := slices.DeleteFunc(slices.Clone(cluster.Collectors), func(c fsm.Collector) bool { return c.State == fsm.StateDraining || q.table.IsRevoked(c.Token) })
	switch {
	case len(active) == 0:
		return ""
	case !routing.IsAll(cluster.Mode) && (q.Ordered || q.Depth.Shared == 0): // a shared file from a time of mode all needs --to
		return fmt.Sprintf("%s, give the files to the other collectors with `bucket-relay queue move %s`", condition, q.Name)
	case routing.IsAll(cluster.Mode) && q.hasOnlyCopies(active):
		return fmt.Sprintf("%s and has no successor, discard its copy of the files with `bucket-relay queue drop %s`", condition, q.Name)
	}
	if q.Depth.Shared > 0 {
		return condition + ", accept possible duplicates and " + q.moveTo(active)
	}
	return condition + ", " + q.moveTo(active)
}

// hasOnlyCopies reports whether each file was also queued for one of the active collectors. It is not enough that
// the files are shared, because their other collectors may have been removed too.
func (q stranded) hasOnlyCopies(active []fsm.Collector) bool {
	return q.Depth.Shared == q.Depth.Files && !q.Depth.AtLeast &&
		slices.ContainsFunc(active, func(c fsm.Collector) bool { return q.activeSince(c.ID, q.Depth.Oldest) })
}

// moveTo returns the step that moves the files to one of the candidates. The operator chooses among several.
func (q stranded) moveTo(candidates []fsm.Collector) string {
	to := "COLLECTOR"
	if len(candidates) == 1 {
		to = httpapi.QueueName(string(q.Cluster), string(candidates[0].ID))
	}
	step := fmt.Sprintf("move the files with `bucket-relay queue move %s --to %s`", q.Name, to)
	if q.Ordered {
		step += "; they keep their order, but arrive after any later files that the destination already has"
	}
	return step
}
