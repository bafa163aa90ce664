package query

import (
	"context"
	"slices"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Backlog returns the jobs that all nodes have for a cluster. It queries the other members, and takes the last reports
// of the sites.
func (o *Overview) Backlog(ctx context.Context, cluster string) httpapi.ClusterBacklog {
	return backlogOf(o.SpoolsOfAll(ctx), cluster)
}

func backlogOf(nodes []httpapi.NodeSpools, cluster string) (sum httpapi.ClusterBacklog) {
	for _, n := range nodes {
		jobs, gap := jobsOfNode(n, cluster)
		sum.Unfinished += jobs.Unfinished
		sum.Failed += jobs.Failed
		if gap == "" && jobs.AtLeast {
			gap = "has files that it has not counted or routed yet"
		}
		if gap != "" && len(sum.Gaps) < httpapi.MaxBacklogGaps {
			sum.Gaps = append(sum.Gaps, n.Name+": "+gap)
		}
	}
	sum.Partial = len(sum.Gaps) > 0
	return sum
}

// jobsOfNode returns a node's jobs for a cluster. gap says why they may be wrong, or is empty.
func jobsOfNode(n httpapi.NodeSpools, cluster string) (jobs httpapi.Stage, gap string) {
	if n.Error != "" {
		return httpapi.Stage{}, n.Error
	}
	if n.Site != nil {
		return jobsOfSite(*n.Site, cluster)
	}
	for _, s := range n.Spools {
		stage, found := findStage(s.Stages, cluster)
		jobs = jobs.Plus(stage)
		isTarget := slices.ContainsFunc(s.Targets, func(t httpapi.Target) bool { return t.Cluster == cluster })
		sends := isTarget || slices.Contains(s.Clusters, cluster)
		if sends && !found {
			gap = "has an outbox that is not open, or runs version 0.10.0 or earlier"
		}
	}
	return jobs, gap
}

func jobsOfSite(site httpapi.Site, cluster string) (jobs httpapi.Stage, gap string) {
	jobs, found := findStage(site.Stages, cluster)
	hasQueue := slices.ContainsFunc(site.Sends, func(q httpapi.SiteQueue) bool { return q.Cluster == cluster })
	hasUnattributedFiles := len(site.Stages) == 0 && len(site.Sends) == 0 && site.Backlog > 0
	switch {
	case found && site.Silent:
		return jobs, "is silent, and counts as of its last report"
	case !found && (hasQueue || hasUnattributedFiles):
		return jobs, "does not report its jobs; that needs version 0.11.0 or later"
	}
	return jobs, ""
}

func findStage(stages []httpapi.Stage, cluster string) (_ httpapi.Stage, found bool) {
	for _, s := range stages {
		if s.Cluster == cluster {
			return s, true
		}
	}
	return httpapi.Stage{}, false
}
