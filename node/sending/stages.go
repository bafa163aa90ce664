package sending

import (
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/sending/delivery"
	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// stageCount counts the files in the queues of one cluster.
type stageCount struct {
	unfinished, failed int
	behind             int // finished files that an ordered queue still retains

	unsent, held int // the files that no inbox has, and those of them whose queue is paused or outside its send window
}

// stagesOf returns the jobs of an open outbox by cluster, sorted by name. named has the clusters of its rules, or nil if
// they may select any. Each of those clusters has an entry, even without files or inboxes: a sender cannot know whether
// the inboxes to come will be workers.
func stagesOf(s Status, named []fsm.ClusterName, table fsm.Table) []httpapi.Stage {
	counts := countQueues(s.Queues, table)
	selectable := named
	if len(named) == 0 {
		selectable = slices.Collect(maps.Keys(table.Clusters))
	}
	for _, cluster := range selectable {
		if _, hasFiles := counts[cluster]; !hasFiles {
			counts[cluster] = stageCount{}
		}
	}
	unrouted := s.Stats.Unclaimed
	for why, files := range s.Stats.Waiting {
		unrouted -= files.N
		if why.Cluster != "" && why.Outcome() == intake.ToGo {
			c := counts[fsm.ClusterName(why.Cluster)]
			c.unfinished += files.N
			counts[fsm.ClusterName(why.Cluster)] = c
		}
	}

	// The account also has the files that are not routed yet, but it does not know their clusters.
	hasOneCluster := len(selectable) == 1 && len(counts) == 1
	var stages []httpapi.Stage
	for _, cluster := range slices.Sorted(maps.Keys(counts)) {
		c := counts[cluster]
		stage := httpapi.Stage{Cluster: string(cluster), Unfinished: c.unfinished, Failed: c.failed, AtLeast: s.Account.Counting}
		if hasOneCluster {
			stage.Unfinished = max(c.unfinished, s.Account.unfinished()-c.behind)
		} else if unrouted > 0 {
			stage.AtLeast = true
		}
		stage.Held = min(c.held, stage.Unfinished)
		if c.held > 0 && c.held == c.unsent { // the files that are in no queue yet will wait too
			stage.Held = min(c.held+stage.Unfinished-c.unfinished, stage.Unfinished)
		}
		stages = append(stages, stage)
	}
	return stages
}

// countQueues has an entry for each cluster with files. The queues of a cluster in mode all share their files, so the
// largest stands for the cluster.
func countQueues(queues []delivery.QueueStatus, table fsm.Table) map[fsm.ClusterName]stageCount {
	counts := map[fsm.ClusterName]stageCount{}
	for _, q := range queues {
		files := q.Depth.Files + q.Retained.Files
		if files == 0 {
			continue
		}
		unfinished := files - q.Retained.Failed - q.Retained.Behind
		if q.BlockedBy != "" {
			unfinished = max(0, unfinished-1) // the account counts that file as failed
		}
		held := 0
		if q.IsHeld {
			held = q.Depth.Files
		}
		c := counts[q.Cluster]
		if table.Clusters[q.Cluster].Mode == fsm.ModeAll {
			c.unsent = max(c.unsent, q.Depth.Files)
			c.held = max(c.held, held)
			c.unfinished = max(c.unfinished, unfinished)
			c.failed = max(c.failed, q.Retained.Failed)
		} else {
			c.unsent += q.Depth.Files
			c.held += held
			c.unfinished += unfinished
			c.failed += q.Retained.Failed
		}
		c.behind += q.Retained.Behind
		counts[q.Cluster] = c
	}
	return counts
}

// unfinished returns the jobs to go, or the files to go while no inbox is known to report outcomes.
func (a *Account) unfinished() int {
	if a.Jobs == (httpapi.Jobs{}) {
		return a.ToGo
	}
	return a.Jobs.ToGo
}
