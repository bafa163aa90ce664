package metrics

import (
	"cmp"
	"net/http"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

// Collector is the Prometheus collector of a node. It keeps no state and queries the node at each
// scrape, so the gauges always match the spools.
//
// In labels, a spool is named as in [httpapi.Spool] and a collector by its id. A queue is
// "<cluster>@<collector>", or "<cluster>@" if any collector of the cluster may take its files. The
// label "kind" is node, outbox, inbox or queue. In a metric that has this label, the label "name"
// of a queue is "<outbox>/<queue>". The spools keep the counters, which start at 0 with the
// process.
type Collector struct {
	// All functions but Polls and AllowsSilence are required. They must be safe for concurrent use, and must not wait for a
	// disk or a peer.

	Report func() httpapi.Report
	// Network reports false if no numbers are available: in a static network, while the node starts or
	// stops, and at a client node whose server does not provide them.
	Network func() (httpapi.NetworkNumbers, bool)
	// Polls returns the number of long polls that wait for the table. It is nil in a static network.
	Polls func() int64
	// AllowsSilence reports whether a site is silent within the setting silent_after.
	AllowsSilence func(httpapi.Site) bool
}

// Handler returns the handler for /metrics. It adds the metrics of the process and the Go runtime.
func (m *Collector) Handler() http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}), m)
	return promhttp.HandlerFor(registry, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, // a scrape walks every queue
	})
}

// Describe implements [prometheus.Collector].
func (m *Collector) Describe(ch chan<- *prometheus.Desc) {
	for _, one := range metrics {
		ch <- one.desc
	}
}

// Collect implements [prometheus.Collector]. It is safe for concurrent use.
func (m *Collector) Collect(ch chan<- prometheus.Metric) {
	s := scrape{ch: ch, seen: map[series]bool{}, allowsSilence: m.AllowsSilence}
	report := m.Report()
	s.status(report.Status)
	s.network(m.Network())
	s.queues(report.Queues)
	s.problems(report.Problems)
	if m.Polls != nil {
		s.emit(metricPolls, float64(m.Polls()))
	}
	s.availableJobs(report.Status.Name, report.Spools)
	for _, sp := range report.Spools {
		s.condition(string(sp.Kind), sp.Name, sp.Condition())
		s.disk(string(sp.Kind), sp.Name, sp.Disk)
		s.emit(metricNotes, float64(len(sp.Notes)), string(sp.Kind), sp.Name)
		switch sp.Kind {
		case httpapi.KindOutbox:
			s.outbox(sp)
			s.stages(sp)
		case httpapi.KindInbox:
			s.inbox(sp)
		}
	}
}

// scrape is one call of Collect. A duplicate series would fail the whole scrape, so seen filters
// out duplicates.
type scrape struct {
	ch   chan<- prometheus.Metric
	seen map[series]bool

	allowsSilence func(httpapi.Site) bool // may be nil
}

// series identifies one time series.
type series struct {
	desc   *prometheus.Desc
	labels string
}

func (s scrape) status(st httpapi.Status) {
	s.emit(metricBuild, 1, st.Version, st.Name)
	s.emit(metricReady, boolValue(st.Ready))
	s.emit(metricInsecure, boolValue(st.Insecure))
	s.emit(metricUptime, st.UptimeS)
	if st.PlainRequests != nil {
		s.emit(metricPlain, float64(*st.PlainRequests))
	}
	s.emit(metricLocal, float64(st.LocalRejections))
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
	for _, e := range st.Expectations {
		s.expectation(e)
	}
}

// problems counts the entries without the names of their subjects, so that a large fleet adds few series.
func (s scrape) problems(list []httpapi.ListedProblem) {
	counts := map[[3]string]int{}
	oldest := map[[3]string]*time.Time{}
	for _, p := range list {
		labels := [3]string{string(p.Severity), p.Kind, string(p.Code)}
		counts[labels]++
		if first := oldest[labels]; first == nil || (p.Since != nil && p.Since.Before(*first)) {
			oldest[labels] = p.Since
		}
	}
	for labels, n := range counts {
		s.emit(metricProblems, float64(n), labels[:]...)
		s.timestamp(metricSince, oldest[labels], labels[:]...)
	}
}

func (s scrape) disk(kind, name string, d *httpapi.Disk) {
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

func (s scrape) outbox(sp httpapi.Spool) {
	s.emit(metricQueued, float64(sp.Queued), sp.Name)
	s.emit(metricFlight, float64(sp.InFlight), sp.Name)
	s.emit(metricDead, float64(sp.Dead), sp.Name)
	s.emit(metricOldest, sp.OldestS, sp.Name)
	s.emit(metricWaiting, countFiles(sp.Waiting), sp.Name)
	s.emit(metricRejected, countFiles(sp.Rejected), sp.Name)
	if a := sp.Account; a != nil {
		s.account(*a, sp.Name)
	}
	leftOut := map[string]int{}
	for _, l := range sp.LeftOut {
		leftOut[l.Kind] += l.Entries
	}
	for kind, n := range leftOut {
		s.emit(metricLeftOut, float64(n), sp.Name, kind)
	}
	if c := sp.Outbox; c != nil {
		s.emit(metricSetAside, float64(c.SetAside), sp.Name)
		s.emit(metricFlagged, float64(c.PossibleDuplicates), sp.Name)
		s.emit(metricMoved, float64(c.Moved), sp.Name)
		for code, n := range c.Failures {
			s.emit(metricFailures, float64(n), sp.Name, code)
		}
		s.emit(metricHeld, boolValue(c.HeldByRate), sp.Name)
		s.emit(metricSwept, float64(c.Swept), sp.Name)
		s.emit(metricSuperseded, float64(c.Superseded), sp.Name)
		s.emit(metricSaved, float64(c.SavedBytes), sp.Name)
		s.emit(metricVersions, float64(c.PreviousVersionBytes), sp.Name)
		s.times(metricTimes, c.Times, sp.Name)
	}
	if c := sp.Copy; c != nil {
		s.emit(metricCopyBacklog, float64(c.Backlog), sp.Name)
		s.emit(metricCopyBytes, float64(c.BacklogBytes), sp.Name)
		s.emit(metricCopyOmitted, float64(c.Restless), sp.Name, "restless")
		s.emit(metricCopyOmitted, float64(c.Missed), sp.Name, "missed")
		s.emit(metricCopyOmitted, float64(c.Dropped), sp.Name, "dropped")
		s.emit(metricCopyUnanswered, float64(c.Unanswered), sp.Name)
	}
	for _, f := range sp.Fetchers {
		s.emit(metricFetchFailed, float64(f.Failed), sp.Name, f.Source)
		s.emit(metricFetchNotReady, float64(f.NotReady), sp.Name, f.Source)
		s.timestamp(metricFetchRound, f.LastRound, sp.Name, f.Source)
		if f.Cause != "" {
			s.emit(metricFetchBlocked, 1, sp.Name, f.Source, f.Cause)
		}
	}
	for _, t := range sp.Targets {
		s.emit(metricTargetQueued, float64(t.Queued), sp.Name, t.Collector)
		s.emit(metricTargetFlight, float64(t.InFlight), sp.Name, t.Collector)
		s.emit(metricTargetOldest, t.OldestS, sp.Name, t.Collector)
		s.emit(metricTargetLimit, float64(t.Limit), sp.Name, t.Collector)
		s.emit(metricTargetOK, boolValue(t.State == httpapi.TargetOK), sp.Name, t.Collector)
		s.emit(metricDelivered, float64(t.Delivered), sp.Name, httpapi.QueueName(t.Cluster, t.Collector))
		s.emit(metricDeliveredBytes, float64(t.DeliveredBytes), sp.Name, httpapi.QueueName(t.Cluster, t.Collector))
		s.emit(metricWireBytes, float64(t.WireBytes), sp.Name, httpapi.QueueName(t.Cluster, t.Collector))
		s.retained(t, sp.Name, httpapi.QueueName(t.Cluster, t.Collector))
	}
}

func (s scrape) account(a httpapi.Account, outbox string) {
	s.emit(metricAccount, float64(a.Delivered), outbox, "delivered")
	s.emit(metricAccount, float64(a.ToGo), outbox, "to_go")
	s.emit(metricAccount, float64(a.Failed), outbox, "failed")
	s.emit(metricAccount, float64(a.LeftOut), outbox, "left_out")
	s.emit(metricAccountBytes, float64(a.DeliveredBytes), outbox, "delivered")
	s.emit(metricAccountBytes, float64(a.ToGoBytes), outbox, "to_go")
	s.emit(metricAccountSent, float64(a.SentBytes), outbox)
	s.emit(metricAccountCounting, boolValue(a.Counting), outbox)
}

// retained adds no series for the default acknowledgment, which most of a large network's queues have.
func (s scrape) retained(t httpapi.Target, outbox, queue string) {
	if t.Unprotected != "" {
		s.emit(metricUnprotected, 1, outbox, queue)
	}
	if t.Retained.Files == 0 && t.Processed+t.Discarded == 0 {
		return
	}
	s.emit(metricRetained, float64(t.Retained.Files), outbox, queue)
	s.emit(metricRetainedBytes, float64(t.Retained.Bytes), outbox, queue)
	s.emit(metricRetainedOldest, t.Retained.OldestS, outbox, queue)
	s.emit(metricRetainedFailed, float64(t.Retained.Failed), outbox, queue)
	s.emit(metricProcessed, float64(t.Processed), outbox, queue)
	s.emit(metricDiscarded, float64(t.Discarded), outbox, queue)
}

func (s scrape) queues(queues []httpapi.Queue) {
	for _, q := range queues {
		s.condition("queue", q.Spool+"/"+q.Queue, q.Condition())
		s.emit(metricQueueFiles, float64(q.Files), q.Spool, q.Queue)
		s.emit(metricQueueOldest, q.OldestS, q.Spool, q.Queue)
		s.emit(metricQueueLate, *cmp.Or(q.LateS, &q.OldestS), q.Spool, q.Queue)
		s.emit(metricQueueStuck, boolValue(q.Condition().Status == spool.StatusStuck), q.Spool, q.Queue)
	}
}

func (s scrape) inbox(sp httpapi.Spool) {
	c := httpapi.InboxCounts{}
	if sp.Inbox != nil {
		c = *sp.Inbox
	}
	s.emit(metricReceiving, float64(sp.InFlight), sp.Name, c.Collector)
	s.emit(metricPartial, float64(sp.Queued), sp.Name, c.Collector)
	s.emit(metricHeldResults, float64(c.HeldResults), sp.Name, c.Collector)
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
	if c.Acknowledge != "" {
		s.emit(metricNotRetained, float64(c.Unprotected.Files), sp.Name, c.Collector)
	}
	if w := sp.Work; w != nil {
		s.emit(metricWorker, 1, sp.Name, c.Collector, string(w.State))
		s.emit(metricWorkFiles, float64(w.Files), sp.Name, c.Collector)
		s.emit(metricWorkOldest, w.OldestS, sp.Name, c.Collector)
		s.emit(metricWorkUrgent, boolValue(w.Urgent), sp.Name, c.Collector)
		s.emit(metricEachDropped, float64(w.Dropped), sp.Name, c.Collector)
	}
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

// times sends a histogram.
func (s scrape) times(m metric, t httpapi.DeliveryTimes, labels ...string) {
	if !s.isNew(m, labels) {
		return
	}
	count, sum, upTo := t.Cumulative()
	s.ch <- prometheus.MustNewConstHistogram(m.desc, count, sum, upTo, labels...)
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

func countFiles(ws []httpapi.Waiting) float64 {
	n := 0
	for _, w := range ws {
		n += w.Files
	}
	return float64(n)
}

// memberStates are always reported, even at 0, so that an alert on failed nodes has a series.
var memberStates = []string{"alive", "suspect", "failed", "left"}

func (s scrape) network(n httpapi.NetworkNumbers, known bool) {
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
	for pool, expiry := range n.Invitations {
		s.emit(metricInvitation, unix(expiry), pool)
	}
	s.emit(metricVoters, float64(n.Voters))
	if n.FailureTolerance >= 0 { // only the leader knows it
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
