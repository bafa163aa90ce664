package page

import (
	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// queuedByCluster returns how many files of an outbox wait for each cluster. Like the outbox's own
// count, and unlike the sum of its queues, it counts a file for several collectors once.
//
// A node does not report which files its queues share. If an outbox has files for several clusters,
// the longest queue of a cluster in mode all stands for the others.
func queuedByCluster(sp httpapi.Spool, table httpapi.Clusters) map[string]int {
	files := map[string]int{}
	longest := map[string]int{}
	for _, t := range sp.Targets {
		if n := t.Queued + t.InFlight; n > 0 {
			files[t.Cluster] += n
			longest[t.Cluster] = max(longest[t.Cluster], n)
		}
	}
	for _, pool := range sp.Pools {
		files[pool.Cluster] += pool.Files
		longest[pool.Cluster] += pool.Files
	}
	for cluster, sum := range files {
		if len(files) == 1 && sp.Copy != nil {
			sum += sp.Copy.Backlog
		}
		if len(files) > 1 && table.Clusters[cluster].Mode == fsm.ModeAll {
			sum = longest[cluster]
		}
		files[cluster] = min(sum, sp.Queued+sp.InFlight)
	}
	return files
}

// queuedFor returns how many of a site's files wait for a cluster. The site reports the sum of its queues.
func (r SiteRow) queuedFor(q httpapi.SiteQueue) int { return min(q.Queued, r.Files) }

// queuedOnNodes returns how many files wait for each cluster in the outboxes of the surveyed nodes.
func (s *survey) queuedOnNodes() map[string]int {
	total := map[string]int{}
	for _, n := range s.nodes {
		for _, sp := range n.Spools {
			for cluster, files := range queuedByCluster(sp, s.clusters) {
				total[cluster] += files
			}
		}
	}
	return total
}
