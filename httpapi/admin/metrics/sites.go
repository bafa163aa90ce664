package metrics

import "github.com/bucket-relay/bucket-relay/httpapi"

// Every member exports the metrics of all sites. The label "site" is the name of a [httpapi.Site].
var (
	metricSite               = gauge("site_info", "Always 1. There is one series for each site. The version is empty for a site that sends no reports.", "site", "version")
	metricSiteStatus         = gauge("site_status", "Always 1. The label status of a site is ok, waiting (recovers without an operator, or is silent) or stuck (an operator must act).", "site", "status")
	metricSiteSilent         = gauge("site_silent", "1 if a site has missed three heartbeats.", "site")
	metricSiteSilenceAllowed = gauge("site_silence_allowed", "Always 1. A site has a series while it is silent for less than the setting silent_after.", "site")
	metricSiteContact        = gauge("site_last_contact_timestamp_seconds", "Time of a site's last contact with a member.", "site")
	metricSiteBacklog        = gauge("site_backlog_files", "Files in the outboxes of a site, as of its last report.", "site")
	metricSiteOldest         = gauge("site_oldest_timestamp_seconds", "Time since which the oldest file in the outboxes of a site has waited. A site without a backlog has no series.", "site")
	metricSiteDead           = gauge("site_dead_files", "Dead letters of a site, as of its last report.", "site")
	metricSiteRetained       = gauge("site_retained_files", "Files of a site that are delivered and not processed, as of its last report. A site reports them once the oldest is 2 minutes old or one has failed, and otherwise has no series.", "site")
	metricSiteRetainedOldest = gauge("site_retained_oldest_seconds", "Age of the oldest retained file of a site.", "site")
	metricSiteRetainedFailed = gauge("site_retained_failed_files", "Retained files of a site that are dead letters in an inbox.", "site")
	metricSiteWorker         = gauge("site_worker_state", "Always 1. The label state of a site's consumer is ok, behind, failing or stopped, as of its last report.", "site", "inbox", "state")
	metricSiteWorkFiles      = gauge("site_unfinished_files", "Unfinished files of a site's inbox. A site reports 0 while the state is ok and all files are younger than 2 minutes. It is also 0 for a silent worker whose files may move.", "site", "inbox")
	metricSiteWorkOldest     = gauge("site_unfinished_oldest_seconds", "Time since the oldest unfinished file of a site's inbox arrived.", "site", "inbox")
	metricSiteWorkUrgent     = gauge("site_unfinished_urgent", "Like relay_inbox_unfinished_urgent, for a site's inbox.", "site", "inbox")
	metricSiteJobs           = gauge("site_unfinished_jobs", "Like relay_cluster_unfinished_jobs, for a site that sends, as of its last report.", "site", "cluster")
	metricSiteFailedJobs     = gauge("site_failed_jobs", "Like relay_cluster_failed_jobs, for a site that sends.", "site", "cluster")
	metricSiteToken          = gauge("site_token_expiry_timestamp_seconds", "Expiry time of a site's token.", "site")
	metricSiteInvitation     = gauge("site_invitation_info", "Always 1. A site has a series if it is a worker of `work`.", "site", "invitation")
)

func (s scrape) site(site httpapi.Site) {
	s.emit(metricSite, 1, site.Name, site.Version)
	s.emit(metricSiteStatus, 1, site.Name, site.Status)
	s.emit(metricSiteSilent, boolValue(site.Silent), site.Name)
	if s.allowsSilence != nil && s.allowsSilence(site) {
		s.emit(metricSiteSilenceAllowed, 1, site.Name)
	}
	s.emit(metricSiteContact, unix(site.LastContact), site.Name)
	s.timestamp(metricSiteToken, site.TokenExpires, site.Name)
	if site.WorkerOf != "" {
		s.emit(metricSiteInvitation, 1, site.Name, site.WorkerOf)
	}
	if site.Version != "" { // without a report, zeros would be wrong
		s.emit(metricSiteBacklog, float64(site.Backlog), site.Name)
		s.timestamp(metricSiteOldest, site.Oldest, site.Name)
		s.emit(metricSiteDead, float64(site.Dead), site.Name)
	}
	for _, stage := range site.Stages {
		s.emit(metricSiteJobs, float64(stage.Unfinished), site.Name, stage.Cluster)
		s.emit(metricAvailableJobs, float64(site.AvailableJobs(stage)), site.Name, stage.Cluster)
		s.emit(metricSiteFailedJobs, float64(stage.Failed), site.Name, stage.Cluster)
	}
	for _, sp := range site.Spools {
		if w := sp.Work; w != nil {
			s.emit(metricSiteWorker, 1, site.Name, sp.Name, string(w.State))
			s.emit(metricSiteWorkFiles, float64(w.Files), site.Name, sp.Name)
			s.emit(metricSiteWorkOldest, w.OldestS, site.Name, sp.Name)
			s.emit(metricSiteWorkUrgent, boolValue(w.Urgent), site.Name, sp.Name)
		}
	}
	if r := site.Retained; r.Files > 0 {
		s.emit(metricSiteRetained, float64(r.Files), site.Name)
		s.emit(metricSiteRetainedOldest, r.OldestS, site.Name)
		s.emit(metricSiteRetainedFailed, float64(r.Failed), site.Name)
	}
}
