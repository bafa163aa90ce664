package metrics

import "github.com/bucket-relay/bucket-relay/httpapi"

// No label names a worker, so that workers that come and go add no series.
var (
	metricUnfinishedJobs = gauge("cluster_unfinished_jobs", "Files for a cluster that are unsent, wait at an inbox or are running. Failed files do not count. An inbox without `worker` or `processed` finishes a file with its receipt.", "outbox", "cluster")
	metricFailedJobs     = gauge("cluster_failed_jobs", "Files for a cluster that are dead letters at their consumers.", "outbox", "cluster")
	metricAvailableJobs  = gauge("cluster_available_jobs", "Unfinished jobs that workers have or can get now. The sender is this node or a site. A pause, a closed send window or a silent site makes jobs unavailable.", "sender", "cluster")
	metricInvitation     = gauge("cluster_invitation_expiry_timestamp_seconds", "Expiry time of a pool's last invitation for workers.", "cluster")
	metricOutcomes       = counter("cluster_job_outcomes_total", "Outcomes of delivered files: processed, failed or discarded. In mode all, each inbox counts. After a restart, the files that are still failed count again.", "outbox", "cluster", "outcome")
	metricJobTimes       = histogram("cluster_job_seconds", "Time from picking up a file to learning that it is processed.", "outbox", "cluster")
)

func (s scrape) stages(sp httpapi.Spool) {
	for _, stage := range sp.Stages {
		s.emit(metricUnfinishedJobs, float64(stage.Unfinished), sp.Name, stage.Cluster)
		s.emit(metricFailedJobs, float64(stage.Failed), sp.Name, stage.Cluster)
		var ended httpapi.Outcomes
		if sp.Outbox != nil {
			ended = sp.Outbox.Outcomes[stage.Cluster]
		}
		s.emit(metricOutcomes, float64(ended.Processed), sp.Name, stage.Cluster, "processed")
		s.emit(metricOutcomes, float64(ended.Failed), sp.Name, stage.Cluster, "failed")
		s.emit(metricOutcomes, float64(ended.Discarded), sp.Name, stage.Cluster, "discarded")
		s.times(metricJobTimes, ended.Times, sp.Name, stage.Cluster)
	}
}

// availableJobs reports the sum of the node's outboxes, so that one query covers members and sites.
func (s scrape) availableJobs(node string, spools []httpapi.Spool) {
	byCluster := map[string]int{}
	for _, sp := range spools {
		for _, stage := range sp.Stages {
			byCluster[stage.Cluster] += stage.Available()
		}
	}
	for cluster, jobs := range byCluster {
		s.emit(metricAvailableJobs, float64(jobs), node, cluster)
	}
}
