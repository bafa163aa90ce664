package metrics

import "github.com/prometheus/client_golang/prometheus"

// metric is one metric family.
type metric struct {
	name, help string
	labels     []string
	kind       prometheus.ValueType // untyped for a histogram
	desc       *prometheus.Desc
}

// metrics lists all families in declaration order. newMetric appends to it.
var metrics []metric

func newMetric(kind prometheus.ValueType, name, help string, labels []string) metric {
	name = "relay_" + name
	m := metric{name: name, help: help, labels: labels, kind: kind, desc: prometheus.NewDesc(name, help, labels, nil)}
	metrics = append(metrics, m)
	return m
}

func gauge(name, help string, labels ...string) metric {
	return newMetric(prometheus.GaugeValue, name, help, labels)
}

func counter(name, help string, labels ...string) metric {
	return newMetric(prometheus.CounterValue, name, help, labels)
}

func histogram(name, help string, labels ...string) metric {
	return newMetric(prometheus.UntypedValue, name, help, labels)
}

var (
	metricBuild    = gauge("build_info", "Always 1. The labels give the version and the node's name.", "version", "node")
	metricReady    = gauge("ready", "1 if the node passes /readyz.")
	metricInsecure = gauge("insecure", "1 if the node accepts unauthenticated requests from other hosts.")
	metricPlain    = counter("plain_requests_total", "Unencrypted requests to a node that has a network key.")
	metricLocal    = counter("local_rejections_total", "Requests and connections of other local users that a site or a node without a network key has rejected.")
	metricCert     = gauge("https_certificate_expiry_timestamp_seconds", "Expiry time of the operator's own HTTPS certificate.")
	metricUptime   = gauge("uptime_seconds", "Seconds since the node started.")
	metricReload   = gauge("config_last_reload_successful", "1 unless the last configuration reload was rejected.")
	metricLoaded   = gauge("config_last_reload_success_timestamp_seconds", "Time of the last successful reload, or of the start.")
	metricRestart  = gauge("config_needs_restart", "1 if a changed setting needs a restart. `bucket-relay status` lists these settings.")
	metricMissed   = counter("history_missed_events_total", "File events that the node could not record in its history.")
	metricWebhooks = gauge("failing_webhooks", "Webhooks whose last notification failed. `bucket-relay status` shows the causes.")
	metricPaused   = gauge("paused", "1 for each paused outbox, queue or inbox. Others have no series.", "kind", "name")
	metricFree     = gauge("disk_free_bytes", "Free space on the disk of the data directory (kind node), an outbox or an inbox.", "kind", "name")
	metricSize     = gauge("disk_size_bytes", "Size of the disk of the data directory, an outbox or an inbox.", "kind", "name")
	metricReserve  = gauge("disk_reserve_bytes", "Minimum free space on the disk. Below it, an inbox rejects files and the node's history stops growing.", "kind", "name")
	metricNotes    = gauge("spool_notes", "Warnings that `spools` shows for an outbox or inbox, such as a damaged ledger page, a failed sync or missing leases.", "kind", "name")
	metricStatus   = gauge("status", "Always 1. The status is ok, waiting (recovers by itself) or stuck (an operator must act).", "kind", "name", "status")
	metricProblems = gauge("problems", "Entries in the node's list of problems. The severity is advice, notice, warning or critical. Without an entry, there is no series.", "severity", "kind", "code")
	metricSince    = gauge("problems_since_timestamp_seconds", "Time at which the oldest of these problems began.", "severity", "kind", "code")

	metricQueued   = gauge("outbox_queued_files", "Files waiting in an outbox, including its queues.", "outbox")
	metricFlight   = gauge("outbox_in_flight_files", "Files that are being sent.", "outbox")
	metricDead     = gauge("outbox_dead_files", "Dead letters of an outbox.", "outbox")
	metricOldest   = gauge("outbox_oldest_seconds", "Age of the oldest file waiting in an outbox, including files that the rules leave there.", "outbox")
	metricWaiting  = gauge("outbox_waiting_files", "Files that have not been offered to any inbox yet.", "outbox")
	metricLeftOut  = gauge("outbox_left_out_entries", "Entries that are not sent and are no problem, by kind. An excluded directory counts once.", "outbox", "kind")
	metricRejected = gauge("outbox_rejected_files", "Entries that cannot be sent, such as symbolic links.", "outbox")

	metricAccount         = gauge("outbox_account_entries", "Entries of an outbox or copied directory. The state is delivered, to_go, failed or left_out. An outbox counts delivered files since it was opened.", "outbox", "state")
	metricAccountBytes    = gauge("outbox_account_bytes", "Size of the files in the state delivered or to_go.", "outbox", "state")
	metricAccountSent     = gauge("outbox_account_sent_bytes", "The part of the bytes to go that has left in running uploads.", "outbox")
	metricAccountCounting = gauge("outbox_account_counting", "1 while the directory may have entries that the account lacks.", "outbox")

	metricSetAside   = counter("outbox_set_aside_files_total", "Files that became dead letters.", "outbox")
	metricFlagged    = counter("outbox_possible_duplicate_files_total", "Delivered files that another inbox may have published too.", "outbox")
	metricMoved      = counter("outbox_moved_files_total", "Moves of delivered files from one worker to another.", "outbox")
	metricFailures   = counter("outbox_failed_attempts_total", "Failed attempts to send a file, by error code.", "outbox", "code")
	metricHeld       = gauge("outbox_held_by_rate", "1 if the outbox's rate limit is slowing deliveries.", "outbox")
	metricSwept      = counter("outbox_swept_files_total", "Old files that were removed from the archive.", "outbox")
	metricSuperseded = counter("outbox_superseded_total", "Delivered files of which the inbox had a newer version.", "outbox")
	metricSaved      = counter("outbox_patch_saved_bytes_total", "Bytes saved by sending patches instead of whole files, before compression.", "outbox")
	metricVersions   = gauge("outbox_previous_version_bytes", "Disk space of previous versions and their patches.", "outbox")
	metricTimes      = histogram("outbox_delivery_seconds", "Time from picking up a file to getting its receipt.", "outbox")

	metricCopyBacklog    = gauge("outbox_copy_backlog_files", "Files that wait in a copied directory.", "outbox")
	metricCopyBytes      = gauge("outbox_copy_backlog_bytes", "Size of the files that wait in a copied directory.", "outbox")
	metricCopyOmitted    = gauge("outbox_copy_omitted_files", "Files not copied: restless, missed or dropped.", "outbox", "cause")
	metricCopyUnanswered = gauge("outbox_copy_unanswered_inboxes", "Inboxes whose refill awaits a response.", "outbox")

	metricFetchBlocked  = gauge("outbox_fetch_blocked", "1 while 'bucket-relay fetch' is blocked, otherwise absent. The cause is stopped, local, full, or a server failure such as credentials, untrusted, missing or unreachable.", "outbox", "source", "cause")
	metricFetchFailed   = gauge("outbox_fetch_failed_files", "Remote files that 'bucket-relay fetch' could not fetch or remove.", "outbox", "source")
	metricFetchNotReady = gauge("outbox_fetch_not_ready_files", "Remote files that keep changing or lack their done file.", "outbox", "source")
	metricFetchRound    = gauge("outbox_fetch_last_round_timestamp_seconds", "When 'bucket-relay fetch' last finished a round that nothing had blocked.", "outbox", "source")

	metricTargetQueued = gauge("target_queued_files", "Files queued for an inbox.", "outbox", "collector")
	metricTargetFlight = gauge("target_in_flight_files", "Files that are being sent to an inbox.", "outbox", "collector")
	metricTargetOldest = gauge("target_oldest_seconds", "Age of the oldest file queued for an inbox.", "outbox", "collector")
	metricTargetLimit  = gauge("target_limit_requests", "Current limit on requests in flight to an inbox.", "outbox", "collector")
	metricTargetOK     = gauge("target_ok", "1 unless the queue for an inbox has the state backoff, paused, draining or gone.", "outbox", "collector")

	metricQueueFiles  = gauge("queue_files", "Files in a queue.", "outbox", "queue")
	metricQueueOldest = gauge("queue_oldest_seconds", "Age of the oldest file in a queue.", "outbox", "queue")
	metricQueueLate   = gauge("queue_late_seconds", "Time that the oldest file in a queue has waited inside send windows and since the last pause. It is 0 during a pause. The time in which the receiving site was off does not count, up to silent_after.", "outbox", "queue")
	metricQueueStuck  = gauge("queue_stuck", "1 if the queue is stuck until an operator acts.", "outbox", "queue")

	metricDelivered      = counter("queue_delivered_files_total", "Files that the inbox has confirmed with a receipt.", "outbox", "queue")
	metricDeliveredBytes = counter("queue_delivered_bytes_total", "Size of the delivered files.", "outbox", "queue")
	metricWireBytes      = counter("queue_wire_bytes_total", "Bytes sent to and received from the inbox, after compression. Excludes TCP, IP and a tunnel's own TLS.", "outbox", "queue")

	metricRetained       = gauge("queue_retained_files", "Files that are delivered and not processed, which relay_queue_files excludes. Absent until the queue first retains a file.", "outbox", "queue")
	metricRetainedBytes  = gauge("queue_retained_bytes", "Size of the retained files.", "outbox", "queue")
	metricRetainedOldest = gauge("queue_retained_oldest_seconds", "Age of the oldest retained file.", "outbox", "queue")
	metricRetainedFailed = gauge("queue_retained_failed_files", "Retained files that are dead letters in the inbox.", "outbox", "queue")
	metricProcessed      = counter("queue_processed_files_total", "Retained files that the consumer has processed.", "outbox", "queue")
	metricDiscarded      = counter("queue_discarded_files_total", "Retained files whose dead letters an operator has removed from the inbox.", "outbox", "queue")
	metricUnprotected    = gauge("queue_unprotected", "1 while a queue's files would be lost with the inbox's machine despite `acknowledge: processed`, otherwise absent.", "outbox", "queue")

	metricReceiving    = gauge("inbox_receiving_files", "Files that an inbox is receiving.", "inbox", "collector")
	metricPartial      = gauge("inbox_partial_files", "Interrupted uploads that can be resumed.", "inbox", "collector")
	metricHeldResults  = gauge("inbox_held_results", "Results that wait in an inbox for the other results of their runs.", "inbox", "collector")
	metricPublished    = counter("inbox_published_files_total", "Files that were published in an inbox.", "inbox", "collector")
	metricUnread       = gauge("inbox_files", "Files that no consumer has taken yet. The count is a few seconds old, or up to a minute for 100,000 files or more.", "inbox", "collector")
	metricUnreadTime   = gauge("inbox_oldest_timestamp_seconds", "Arrival time of the oldest file. An empty inbox has no series.", "inbox", "collector")
	metricLast         = gauge("inbox_last_file_timestamp_seconds", "Arrival time of the latest file, or the inbox's creation time if none has arrived.", "inbox", "collector")
	metricDuplicates   = counter("inbox_duplicate_files_total", "Repeated uploads that the inbox recognized and did not publish again.", "inbox", "collector")
	metricRenamed      = counter("inbox_renamed_files_total", "Files that were renamed because their name was taken.", "inbox", "collector")
	metricSyncFails    = counter("inbox_sync_failures_total", "Failed syncs of an inbox. Senders retry the affected files.", "inbox", "collector")
	metricInboxDead    = gauge("inbox_dead_files", "Dead letters: files that 'bucket-relay each' could not process.", "inbox", "collector")
	metricEachBlocked  = gauge("inbox_each_blocked", "1 while 'bucket-relay each' is blocked, otherwise absent. The cause is local, or a failure of the destination such as credentials, untrusted, missing, full or unreachable.", "inbox", "collector", "cause")
	metricEachRetrying = gauge("inbox_each_retrying_files", "Failed files that 'bucket-relay each' will retry.", "inbox", "collector")
	metricEachBacklog  = gauge("inbox_each_backlog_age_seconds", "How long the oldest file has waited because 'bucket-relay each' is blocked, must retry it or makes no progress.", "inbox", "collector")
	metricWorker       = gauge("inbox_worker_state", "Always 1. The label state is ok, behind, failing or stopped. Only an inbox that 'bucket-relay each' serves or that has the option worker has a series.", "inbox", "collector", "state")
	metricWorkFiles    = gauge("inbox_unfinished_files", "Files of an inbox that are unread, running or due for a retry.", "inbox", "collector")
	metricWorkOldest   = gauge("inbox_unfinished_oldest_seconds", "Time since the oldest unfinished file of an inbox arrived.", "inbox", "collector")
	metricWorkUrgent   = gauge("inbox_unfinished_urgent", "1 if the inbox has the option worker, or its 'each' is blocked, hangs or has stopped unexpectedly.", "inbox", "collector")
	metricEachDropped  = counter("inbox_each_dropped_files_total", "Files whose command has succeeded without output, so that 'bucket-relay each' has published nothing.", "inbox", "collector")
	metricHeldBack     = gauge("inbox_held_back_files", "Files that 'bucket-relay each --ordered' holds back behind a failed file.", "inbox", "collector")
	metricLeftovers    = gauge("inbox_leftovers", "Directories with files that commands of 'bucket-relay each' left beside their input.", "inbox", "collector")
	metricNotRetained  = gauge("inbox_unprotected_files", "Files that an inbox with `acknowledge: processed` has published since it was opened, and that no sender retains. Other inboxes have no series.", "inbox", "collector")
	metricRefused      = counter("inbox_refused_connections_total", "Connections that were rejected at a connection limit.", "inbox", "collector")

	metricPolls     = gauge("network_blocked_polls", "Long polls that are waiting for a change of the table.")
	metricMembers   = gauge("network_members", "Members by gossip state: alive, suspect, failed or left.", "state")
	metricVoters    = gauge("network_voters", "Number of raft voters.")
	metricTolerance = gauge("network_failure_tolerance", "Number of voters that can fail without a loss of quorum. Only the leader reports it.")
	metricLeader    = gauge("network_is_leader", "1 if the node is the leader.")
	metricHasLeader = gauge("network_has_leader", "1 if the node is the leader or knows the leader. A site reports the value of its member.")
	metricTable     = gauge("network_table_index", "Index of the table. It increases with every change.")
	metricApplied   = gauge("network_raft_applied_index", "Index of the last applied log entry.")
	metricCommitLag = gauge("network_raft_commit_lag", "Committed log entries that are not applied yet.")
)
