package httpapi

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/bucket-relay/bucket-relay/spool"
)

// Metrics is the Prometheus collector of a node. It keeps no state and queries the node at each
// scrape, so the gauges always match the spools.
//
// In labels, a spool is named as in [Spool] and a collector by its id. A queue is
// "<cluster>@<collector>", or "<cluster>@" if any collector of the cluster may take its files. The
// label "kind" is node, outbox, inbox or queue. In a metric that has this label, the label "name"
// of a queue is "<outbox>/<queue>". The spools keep the counters, which start at 0 with the
// process.
type Metrics struct {
	// All functions but Polls are required. They must be safe for concurrent use, and must not wait for a disk or a peer.

	Status func() Status
	Spools func() Spools
	Queues func() QueueList
	// Network reports false if no numbers are available: in a static network, while the node starts or
	// stops, and at a client node whose server does not provide them.
	Network func() (NetworkNumbers, bool)
	// Polls returns the number of long polls that wait for the table. It is nil in a static network.
	Polls func() int64
}

// Handler returns the handler for /metrics. It adds the metrics of the process and the Go runtime.
func (m *Metrics) Handler() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), m)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, // a scrape walks every queue
	})
}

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
	m := metric{name, help, labels, kind, prometheus.NewDesc(name, help, labels, nil)}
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
	metricReady    = gauge("ready", "1 if the node is ready, as reported by /readyz.")
	metricInsecure = gauge("insecure", "1 if the node accepts unauthenticated requests from other hosts.")
	metricPlain    = counter("plain_requests_total", "Unencrypted requests to a node that has a network key.")
	metricCert     = gauge("https_certificate_expiry_timestamp_seconds", "Expiry time of the operator's own HTTPS certificate.")
	metricUptime   = gauge("uptime_seconds", "Seconds since the node started.")
	metricReload   = gauge("config_last_reload_successful", "1 unless the last configuration reload was rejected.")
	metricLoaded   = gauge("config_last_reload_success_timestamp_seconds", "Time at which the node last applied a configuration, at startup or by a reload.")
	metricRestart  = gauge("config_needs_restart", "1 if a changed setting needs a restart. `bucket-relay status` lists these settings.")
	metricMissed   = counter("history_missed_events_total", "File events that the node could not record in its history. `trace` does not show them.")
	metricWebhooks = gauge("failing_webhooks", "Webhooks whose last notification failed. `bucket-relay status` shows the causes.")
	metricPaused   = gauge("paused", "Always 1. There is one series for each paused outbox, queue or collector.", "kind", "name")
	metricFree     = gauge("disk_free_bytes", "Free space on the disk of the data directory (kind node), an outbox or an inbox.", "kind", "name")
	metricSize     = gauge("disk_size_bytes", "Size of the disk of the data directory, an outbox or an inbox.", "kind", "name")
	metricReserve  = gauge("disk_reserve_bytes", "Minimum free space on the disk. Below it, an inbox rejects files and the node's history stops growing.", "kind", "name")
	metricNotes    = gauge("spool_notes", "Warnings that `spools` shows for an outbox or inbox, such as a damaged ledger page, a failed sync or missing leases.", "kind", "name")
	metricStatus   = gauge("status", "Always 1. The label status of a node, outbox, inbox or queue is ok, waiting (recovers without an operator) or stuck (an operator must act).", "kind", "name", "status")

	metricQueued   = gauge("outbox_queued_files", "Files waiting in an outbox, including the files in its queues.", "outbox")
	metricFlight   = gauge("outbox_in_flight_files", "Files of an outbox that are being sent.", "outbox")
	metricDead     = gauge("outbox_dead_files", "Dead letters of an outbox. An operator must retry or remove them.", "outbox")
	metricOldest   = gauge("outbox_oldest_seconds", "Age of the oldest file waiting in an outbox, including files that the rules leave there.", "outbox")
	metricWaiting  = gauge("outbox_waiting_files", "Files of an outbox that have not been offered to any collector yet.", "outbox")
	metricRejected = gauge("outbox_rejected_files", "Entries of an outbox that cannot be sent as they are, such as symbolic links.", "outbox")

	metricSetAside = counter("outbox_set_aside_files_total", "Files of an outbox that became dead letters.", "outbox")
	metricFlagged  = counter("outbox_possible_duplicate_files_total", "Deliveries flagged as possible duplicates: another collector may have published the file too.", "outbox")
	metricFailures = counter("outbox_failed_attempts_total", "Failed attempts to send a file, by error code.", "outbox", "code")
	metricHeld     = gauge("outbox_held_by_rate", "1 if the outbox's rate limit is slowing deliveries.", "outbox")
	metricSwept    = counter("outbox_swept_files_total", "Old files that were removed from the archive of an outbox.", "outbox")
	metricTimes    = histogram("outbox_delivery_seconds", "Time from picking up a file in the outbox to getting the collector's receipt.", "outbox")

	metricTargetQueued = gauge("target_queued_files", "Files queued for a collector.", "outbox", "collector")
	metricTargetFlight = gauge("target_in_flight_files", "Files that are being sent to a collector.", "outbox", "collector")
	metricTargetOldest = gauge("target_oldest_seconds", "Age of the oldest file queued for a collector.", "outbox", "collector")
	metricTargetLimit  = gauge("target_limit_requests", "Current limit on requests in flight to a collector.", "outbox", "collector")
	metricTargetOK     = gauge("target_ok", "1 unless deliveries to a collector are in backoff or paused, or the collector is draining or no longer in the table.", "outbox", "collector")

	metricQueueFiles  = gauge("queue_files", "Files in a queue.", "outbox", "queue")
	metricQueueOldest = gauge("queue_oldest_seconds", "Age of the oldest file in a queue.", "outbox", "queue")
	metricQueueLate   = gauge("queue_late_seconds", "Time that the oldest file in a queue has waited inside send windows and since the last pause. It is 0 during a pause.", "outbox", "queue")
	metricQueueStuck  = gauge("queue_stuck", "1 if the queue is stuck until an operator acts.", "outbox", "queue")

	metricDelivered      = counter("queue_delivered_files_total", "Files of a queue that its collector has acknowledged.", "outbox", "queue")
	metricDeliveredBytes = counter("queue_delivered_bytes_total", "Bytes of the files that the collector of a queue has acknowledged.", "outbox", "queue")
	metricWireBytes      = counter("queue_wire_bytes_total", "Bytes exchanged with the collector of a queue in both directions, after compression and including TLS.", "outbox", "queue")

	metricReceiving    = gauge("inbox_receiving_files", "Files that an inbox is receiving.", "inbox", "collector")
	metricPartial      = gauge("inbox_partial_files", "Interrupted uploads to an inbox that can be resumed.", "inbox", "collector")
	metricPublished    = counter("inbox_published_files_total", "Files that were published in an inbox.", "inbox", "collector")
	metricUnread       = gauge("inbox_files", "Files in an inbox that no consumer has taken yet. The count is a few seconds old, or up to a minute for 100,000 files or more.", "inbox", "collector")
	metricUnreadTime   = gauge("inbox_oldest_timestamp_seconds", "Arrival time of the oldest file in an inbox. An empty inbox has no series.", "inbox", "collector")
	metricLast         = gauge("inbox_last_file_timestamp_seconds", "Arrival time of the latest file in an inbox or, if no file has arrived, the time at which the inbox was created.", "inbox", "collector")
	metricDuplicates   = counter("inbox_duplicate_files_total", "Repeated uploads to an inbox. The collector responded with the first receipt and did not publish the file again.", "inbox", "collector")
	metricRenamed      = counter("inbox_renamed_files_total", "Files that were published under another name because of a name conflict.", "inbox", "collector")
	metricSyncFails    = counter("inbox_sync_failures_total", "Failed syncs of an inbox. Senders retry the affected files.", "inbox", "collector")
	metricInboxDead    = gauge("inbox_dead_files", "Dead letters of an inbox: files that 'bucket-relay each' could not process.", "inbox", "collector")
	metricEachBlocked  = gauge("inbox_each_blocked", "Always 1. There is a series while 'bucket-relay each' can process no file. The label cause is local, or a failure of the destination such as credentials, untrusted, missing, full or unreachable. `bucket-relay spools` shows the remedy.", "inbox", "collector", "cause")
	metricEachRetrying = gauge("inbox_each_retrying_files", "Files whose upload by 'bucket-relay each' has failed and will be retried.", "inbox", "collector")
	metricEachBacklog  = gauge("inbox_each_backlog_age_seconds", "How long the oldest file has waited because 'bucket-relay each' is blocked or must retry an upload.", "inbox", "collector")
	metricHeldBack     = gauge("inbox_held_back_files", "Files that 'bucket-relay each --ordered' holds back behind a failed file.", "inbox", "collector")
	metricLeftovers    = gauge("inbox_leftovers", "Directories with files that commands of 'bucket-relay each' left beside their input.", "inbox", "collector")
	metricRefused      = counter("inbox_refused_connections_total", "Connections to an inbox that were rejected because of the connection limits.", "inbox", "collector")

	metricPolls     = gauge("network_blocked_polls", "Long polls that are waiting for a change of the table.")
	metricMembers   = gauge("network_members", "Members by gossip state: alive, suspect, failed or left.", "state")
	metricVoters    = gauge("network_voters", "Number of raft voters.")
	metricTolerance = gauge("network_failure_tolerance", "Number of voters that can fail without a loss of quorum. Only the leader reports it.")
	metricLeader    = gauge("network_is_leader", "1 if the node is the leader.")
	metricHasLeader = gauge("network_has_leader", "1 if the node is the leader or knows the leader. A client node reports the value of its server.")
	metricTable     = gauge("network_table_index", "Index of the table of collectors. It increases with every change.")
	metricApplied   = gauge("network_raft_applied_index", "Index of the last applied log entry.")
	metricCommitLag = gauge("network_raft_commit_lag", "Committed log entries that are not applied yet.")
)

// Describe implements [prometheus.Collector].
func (m *Metrics) Describe(ch chan<- *prometheus.Desc) {
	for _, one := range metrics {
		ch <- one.desc
	}
}

// Collect implements [prometheus.Collector]. It is safe for concurrent use.
func (m *Metrics) Collect(ch chan<- prometheus.Metric) {
	s := scrape{ch: ch, seen: map[series]bool{}}
	s.status(m.Status())
	s.network(m.Network())
	s.queues(m.Queues())
	if m.Polls != nil {
		s.emit(metricPolls, float64(m.Polls()))
	}
	for _, sp := range m.Spools().Spools {
		s.condition(string(sp.Kind), sp.Name, sp.Condition())
		s.disk(string(sp.Kind), sp.Name, sp.Disk)
		s.emit(metricNotes, float64(len(sp.Notes)), string(sp.Kind), sp.Name)
		switch sp.Kind {
		case KindOutbox:
			s.outbox(sp)
		case KindInbox:
			s.inbox(sp)
		}
	}
}

// scrape is one call of Collect. A duplicate series would fail the whole scrape, so seen filters
// out duplicates.
type scrape struct {
	ch   chan<- prometheus.Metric
	seen map[series]bool
}

// series identifies one time series.
type series struct {
	desc   *prometheus.Desc
	labels string
}

func (s scrape) status(st Status) {
	s.emit(metricBuild, 1, st.Version, st.Name)
	s.emit(metricReady, boolValue(st.Ready))
	s.emit(metricInsecure, boolValue(st.Insecure))
	s.emit(metricUptime, st.UptimeS)
	if st.PlainRequests != nil {
		s.emit(metricPlain, float64(*st.PlainRequests))
	}
	if st.HTTPS != nil {
		s.emit(metricCert, float64(st.HTTPS.Expires.Unix()))
	}
	s.emit(metricReload, boolValue(st.NotReloaded == ""))
	s.emit(metricLoaded, unix(st.Loaded))
	s.emit(metricRestart, boolValue(len(st.NeedsRestart) > 0))
	s.emit(metricMissed, float64(st.MissedEvents))
	s.emit(metricWebhooks, float64(st.FailingWebhooks))
	for _, p := range st.Pauses {
		s.emit(metricPaused, 1, p.Kind, p.Name)
	}
	s.disk("node", st.Name, st.Disk)
	s.condition("node", st.Name, st.Condition())
}

func (s scrape) disk(kind, name string, d *Disk) {
	if d != nil {
		s.emit(metricFree, float64(d.FreeBytes), kind, name)
		s.emit(metricSize, float64(d.SizeBytes), kind, name)
		s.emit(metricReserve, float64(d.ReserveBytes), kind, name)
	}
}

// condition reports the status of a node, spool or queue, if it is known.
func (s scrape) condition(kind, name string, c spool.Condition) {
	if c.Status != "" {
		s.emit(metricStatus, 1, kind, name, string(c.Status))
	}
}

func (s scrape) outbox(sp Spool) {
	s.emit(metricQueued, float64(sp.Queued), sp.Name)
	s.emit(metricFlight, float64(sp.InFlight), sp.Name)
	s.emit(metricDead, float64(sp.Dead), sp.Name)
	s.emit(metricOldest, sp.OldestS, sp.Name)
	s.emit(metricWaiting, countFiles(sp.Waiting), sp.Name)
	s.emit(metricRejected, countFiles(sp.Rejected), sp.Name)
	if c := sp.Outbox; c != nil {
		s.emit(metricSetAside, float64(c.SetAside), sp.Name)
		s.emit(metricFlagged, float64(c.PossibleDuplicates), sp.Name)
		for code, n := range c.Failures {
			s.emit(metricFailures, float64(n), sp.Name, code)
		}
		s.emit(metricHeld, boolValue(c.HeldByRate), sp.Name)
		s.emit(metricSwept, float64(c.Swept), sp.Name)
		s.deliveryTimes(c.Times, sp.Name)
	}
	for _, t := range sp.Targets {
		s.emit(metricTargetQueued, float64(t.Queued), sp.Name, t.Collector)
		s.emit(metricTargetFlight, float64(t.InFlight), sp.Name, t.Collector)
		s.emit(metricTargetOldest, t.OldestS, sp.Name, t.Collector)
		s.emit(metricTargetLimit, float64(t.Limit), sp.Name, t.Collector)
		s.emit(metricTargetOK, boolValue(t.State == TargetOK), sp.Name, t.Collector)
		s.emit(metricDelivered, float64(t.Delivered), sp.Name, QueueName(t.Cluster, t.Collector))
		s.emit(metricDeliveredBytes, float64(t.DeliveredBytes), sp.Name, QueueName(t.Cluster, t.Collector))
		s.emit(metricWireBytes, float64(t.WireBytes), sp.Name, QueueName(t.Cluster, t.Collector))
	}
}

func (s scrape) queues(list QueueList) {
	for _, q := range list.Queues {
		s.condition("queue", q.Spool+"/"+q.Queue, q.Condition())
		s.emit(metricQueueFiles, float64(q.Files), q.Spool, q.Queue)
		s.emit(metricQueueOldest, q.OldestS, q.Spool, q.Queue)
		s.emit(metricQueueLate, *cmp.Or(q.LateS, &q.OldestS), q.Spool, q.Queue)
		s.emit(metricQueueStuck, boolValue(q.Condition().Status == spool.StatusStuck), q.Spool, q.Queue)
	}
}

func (s scrape) inbox(sp Spool) {
	c := InboxCounts{}
	if sp.Inbox != nil {
		c = *sp.Inbox
	}
	s.emit(metricReceiving, float64(sp.InFlight), sp.Name, c.Collector)
	s.emit(metricPartial, float64(sp.Queued), sp.Name, c.Collector)
	s.emit(metricPublished, float64(c.Published), sp.Name, c.Collector)
	if u := c.Unread; u != nil {
		s.emit(metricUnread, float64(u.Files), sp.Name, c.Collector)
		s.timestamp(metricUnreadTime, u.Oldest, sp.Name, c.Collector)
	}
	s.timestamp(metricLast, c.LastFile, sp.Name, c.Collector)
	s.emit(metricDuplicates, float64(c.Duplicates), sp.Name, c.Collector)
	s.emit(metricRenamed, float64(c.Renamed), sp.Name, c.Collector)
	s.emit(metricSyncFails, float64(c.SyncFailures), sp.Name, c.Collector)
	s.emit(metricRefused, float64(c.RefusedConns), sp.Name, c.Collector)
	if sp.Each != nil && sp.Each.Unreadable == "" {
		s.emit(metricInboxDead, float64(sp.Each.Dead), sp.Name, c.Collector)
		s.emit(metricLeftovers, float64(sp.Each.Leftovers), sp.Name, c.Collector)
		s.emit(metricHeldBack, float64(sp.Each.HeldBack), sp.Name, c.Collector)
		s.emit(metricEachRetrying, float64(sp.Each.Retrying), sp.Name, c.Collector)
		s.emit(metricEachBacklog, sp.Each.BacklogS, sp.Name, c.Collector)
		if sp.Each.Blocked != "" {
			s.emit(metricEachBlocked, 1, sp.Name, c.Collector, cmp.Or(sp.Each.Cause, "local"))
		}
	}
}

// emit sends one sample.
func (s scrape) emit(m metric, v float64, labels ...string) {
	if s.isNew(m, labels) {
		s.ch <- prometheus.MustNewConstMetric(m.desc, m.kind, v, labels...)
	}
}

func (s scrape) timestamp(m metric, t *time.Time, labels ...string) {
	if t != nil {
		s.emit(m, unix(*t), labels...)
	}
}

// deliveryTimes sends the histogram of an outbox.
func (s scrape) deliveryTimes(t DeliveryTimes, outbox string) {
	labels := []string{outbox}
	if !s.isNew(metricTimes, labels) {
		return
	}
	count, sum, upTo := t.Cumulative()
	s.ch <- prometheus.MustNewConstHistogram(metricTimes.desc, count, sum, upTo, labels...)
}

// isNew records a series and reports whether it is new. It also makes the labels valid UTF-8,
// because a spool's default name is its path, which may contain any bytes.
func (s scrape) isNew(m metric, labels []string) bool {
	for i, l := range labels {
		labels[i] = strings.ToValidUTF8(l, "\uFFFD")
	}
	key := series{m.desc, strings.Join(labels, "\x00")}
	was := s.seen[key]
	s.seen[key] = true
	return !was
}

// unix converts t to Unix seconds, as Prometheus expects.
func unix(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

func boolValue(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

func countFiles(ws []Waiting) float64 {
	n := 0
	for _, w := range ws {
		n += w.Files
	}
	return float64(n)
}

// memberStates are always reported, even at 0, so that an alert on failed nodes has a series.
var memberStates = []string{"alive", "suspect", "failed", "left"}

func (s scrape) network(n NetworkNumbers, known bool) {
	if !known {
		return
	}
	s.emit(metricHasLeader, boolValue(n.HasLeader))
	if n.Client {
		return
	}
	for _, state := range memberStates {
		s.emit(metricMembers, float64(n.Members[state]), state)
	}
	for _, site := range n.Sites {
		s.site(site)
	}
	s.emit(metricVoters, float64(n.Voters))
	if n.FailureTolerance >= 0 {
		s.emit(metricTolerance, float64(n.FailureTolerance))
	}
	s.emit(metricLeader, boolValue(n.Leader))
	s.emit(metricTable, float64(n.TableIndex))
	if !n.Raft {
		return
	}
	lag := uint64(0)
	if n.Committed > n.Applied {
		lag = n.Committed - n.Applied
	}
	s.emit(metricApplied, float64(n.Applied))
	s.emit(metricCommitLag, float64(lag))
}
