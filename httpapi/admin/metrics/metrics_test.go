package metrics

import (
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// newMetrics returns the metrics of a static node without spools.
// testCollector scrapes the report that a test has set.
type testCollector struct {
	Collector
	report httpapi.Report
}

func newMetrics() *testCollector {
	m := &testCollector{}
	m.Report = func() httpapi.Report { return m.report }
	m.Network = func() (httpapi.NetworkNumbers, bool) { return httpapi.NetworkNumbers{}, false }
	return m
}

func withNumbers(n httpapi.NetworkNumbers) *testCollector {
	m := newMetrics()
	m.Network = func() (httpapi.NetworkNumbers, bool) { return n, true }
	return m
}

// mustScrape returns the lines of one scrape that start with one of the prefixes.
func mustScrape(t *testing.T, m *testCollector, prefixes ...string) (lines []string) {
	t.Helper()
	reg := prometheus.NewPedanticRegistry()
	reg.MustRegister(m)
	w := httptest.NewRecorder()
	if _, err := reg.Gather(); err != nil {
		t.Fatal(err)
	}
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for line := range strings.Lines(w.Body.String()) {
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(line, prefix) }) {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

func TestNetworkMetrics(t *testing.T) {
	t.Parallel()
	leader := withNumbers(httpapi.NetworkNumbers{
		Members: map[string]int{"alive": 3, "failed": 1, "odd": 9}, Voters: 3, FailureTolerance: 0, Leader: true, HasLeader: true,
		TableIndex: 40, Raft: true, Applied: 41, Committed: 43,
	})
	leader.Polls = func() int64 { return 9 }
	follower := withNumbers(httpapi.NetworkNumbers{
		Members: map[string]int{"alive": 4}, Voters: 3, FailureTolerance: -1, TableIndex: 40, Applied: 1, Committed: 2,
	})
	ahead := withNumbers(httpapi.NetworkNumbers{Raft: true, Applied: 43, Committed: 41}) // the two indexes are not read atomically
	for name, tc := range map[string]struct {
		node *testCollector
		want []string
	}{
		"leader": {leader, []string{
			`relay_network_members{state="alive"} 3`, `relay_network_members{state="suspect"} 0`,
			`relay_network_members{state="failed"} 1`, `relay_network_members{state="left"} 0`,
			`relay_network_voters 3`, `relay_network_failure_tolerance 0`, `relay_network_is_leader 1`, `relay_network_has_leader 1`,
			`relay_network_table_index 40`, `relay_network_raft_applied_index 41`, `relay_network_raft_commit_lag 2`, `relay_network_blocked_polls 9`,
		}},
		"follower": {follower, []string{
			`relay_network_members{state="alive"} 4`, `relay_network_members{state="suspect"} 0`,
			`relay_network_members{state="failed"} 0`, `relay_network_members{state="left"} 0`,
			`relay_network_voters 3`, `relay_network_is_leader 0`, `relay_network_has_leader 0`, `relay_network_table_index 40`,
		}},
		"client": {withNumbers(httpapi.NetworkNumbers{Client: true, HasLeader: true}), []string{`relay_network_has_leader 1`}},
		"static": {newMetrics(), nil},
	} {
		if diff := cmp.Diff(tc.want, mustScrape(t, tc.node, "relay_network_"), ignoreOrder); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
	if lines := strings.Join(mustScrape(t, ahead, "relay_network_"), "\n"); !strings.Contains(lines, "relay_network_raft_commit_lag 0") {
		t.Errorf("applied above committed:\n%s", lines)
	}
}

func TestSpoolMetrics(t *testing.T) {
	t.Parallel()
	m, status := newMetrics(), httpapi.Status{Version: "v1", Name: "n1", Ready: true, UptimeS: 1.5}
	status.Insecure, status.Status = true, httpapi.StatusWaiting
	status.Loaded, status.NotReloaded = time.UnixMilli(1_700_000_000_500), "invalid configuration"
	m.report.Status = status
	outbox := httpapi.Spool{
		Name: "/out\xff", Kind: httpapi.KindOutbox, Status: httpapi.StatusStuck, Queued: 3, InFlight: 1, Dead: 2, OldestS: 4.5,
		Waiting: []httpapi.Waiting{{Reason: "no rule matches", Files: 2}, {Reason: "no cluster", Files: 3}}, Rejected: []httpapi.Waiting{{Reason: "symlink", Files: 1}},
		LeftOut: []httpapi.LeftOut{{Kind: "pattern", Entries: 2}, {Kind: "pattern", Entries: 4}},
		Targets: []httpapi.Target{{Collector: "c1", Cluster: "images", Delivered: 7, DeliveredBytes: 7e6, WireBytes: 2e6, Queued: 3, InFlight: 1, Limit: 7, State: httpapi.TargetBackoff}, {Collector: "c2", State: httpapi.TargetOK}},
	}
	outbox.Outbox = &httpapi.OutboxCounts{SetAside: 6, Moved: 7, SavedBytes: 900, Superseded: 3, PreviousVersionBytes: 500, Failures: map[string]uint64{"unreachable": 8}}
	for _, took := range []time.Duration{-time.Second, 10 * time.Millisecond, 2 * time.Second, 48 * time.Hour} {
		outbox.Outbox.Times.Add(took)
	}
	inbox := httpapi.Spool{
		Name: "/in", Kind: httpapi.KindInbox, Queued: 1, InFlight: 2,
		Inbox: &httpapi.InboxCounts{Collector: "c1", Published: 10, Duplicates: 4, Renamed: 3, SyncFailures: 6, RefusedConns: 5},
	}
	inbox.Notes = []string{"a meta page of the ledger was damaged"}
	arrived := time.Unix(1_700_000_100, 0)
	inbox.Inbox.LastFile, inbox.Inbox.Unread = &arrived, &httpapi.Unread{Files: 9, Oldest: &arrived}
	inbox.Disk = &httpapi.Disk{FreeBytes: 500, SizeBytes: 1000, ReserveBytes: 10}
	m.report.Spools = []httpapi.Spool{outbox, outbox, inbox} // a duplicate must not fail the scrape
	want := []string{
		`relay_spool_notes{kind="inbox",name="/in"} 1`,
		`relay_spool_notes{kind="outbox",name="/out�"} 0`,
		`relay_build_info{node="n1",version="v1"} 1`, `relay_insecure 1`, `relay_local_rejections_total 0`, `relay_failing_webhooks 0`, `relay_history_missed_events_total 0`, `relay_ready 1`, `relay_uptime_seconds 1.5`,
		`relay_config_last_reload_successful 0`, `relay_config_needs_restart 0`, `relay_config_last_reload_success_timestamp_seconds 1.7000000005e+09`,
		`relay_disk_free_bytes{kind="inbox",name="/in"} 500`, `relay_disk_size_bytes{kind="inbox",name="/in"} 1000`, `relay_disk_reserve_bytes{kind="inbox",name="/in"} 10`,
		`relay_status{kind="node",name="n1",status="waiting"} 1`, `relay_status{kind="outbox",name="/out�",status="stuck"} 1`,
		`relay_inbox_duplicate_files_total{collector="c1",inbox="/in"} 4`,
		`relay_inbox_sync_failures_total{collector="c1",inbox="/in"} 6`,
		`relay_inbox_partial_files{collector="c1",inbox="/in"} 1`,
		`relay_inbox_published_files_total{collector="c1",inbox="/in"} 10`,
		`relay_inbox_held_results{collector="c1",inbox="/in"} 0`,
		`relay_inbox_files{collector="c1",inbox="/in"} 9`, `relay_inbox_oldest_timestamp_seconds{collector="c1",inbox="/in"} 1.7000001e+09`,
		`relay_inbox_last_file_timestamp_seconds{collector="c1",inbox="/in"} 1.7000001e+09`,
		`relay_inbox_receiving_files{collector="c1",inbox="/in"} 2`,
		`relay_inbox_refused_connections_total{collector="c1",inbox="/in"} 5`,
		`relay_inbox_renamed_files_total{collector="c1",inbox="/in"} 3`,
		`relay_outbox_dead_files{outbox="/out�"} 2`, `relay_outbox_in_flight_files{outbox="/out�"} 1`,
		`relay_outbox_oldest_seconds{outbox="/out�"} 4.5`, `relay_outbox_queued_files{outbox="/out�"} 3`,
		`relay_queue_delivered_files_total{outbox="/out�",queue="images@c1"} 7`, `relay_queue_delivered_bytes_total{outbox="/out�",queue="images@c1"} 7e+06`,
		`relay_queue_delivered_files_total{outbox="/out�",queue="@c2"} 0`, `relay_queue_delivered_bytes_total{outbox="/out�",queue="@c2"} 0`,
		`relay_queue_wire_bytes_total{outbox="/out�",queue="images@c1"} 2e+06`, `relay_queue_wire_bytes_total{outbox="/out�",queue="@c2"} 0`,
		`relay_outbox_superseded_total{outbox="/out�"} 3`,
		`relay_outbox_patch_saved_bytes_total{outbox="/out�"} 900`, `relay_outbox_previous_version_bytes{outbox="/out�"} 500`,
		`relay_outbox_moved_files_total{outbox="/out�"} 7`,
		`relay_outbox_set_aside_files_total{outbox="/out�"} 6`, `relay_outbox_held_by_rate{outbox="/out�"} 0`, `relay_outbox_swept_files_total{outbox="/out�"} 0`, `relay_outbox_failed_attempts_total{code="unreachable",outbox="/out�"} 8`,
		`relay_outbox_possible_duplicate_files_total{outbox="/out�"} 0`,
		`relay_outbox_delivery_seconds_sum{outbox="/out�"} 172802.01`, `relay_outbox_delivery_seconds_count{outbox="/out�"} 4`,
		`relay_outbox_rejected_files{outbox="/out�"} 1`, `relay_outbox_waiting_files{outbox="/out�"} 5`,
		`relay_outbox_left_out_entries{kind="pattern",outbox="/out�"} 6`,
		`relay_target_in_flight_files{collector="c1",outbox="/out�"} 1`, `relay_target_in_flight_files{collector="c2",outbox="/out�"} 0`,
		`relay_target_limit_requests{collector="c1",outbox="/out�"} 7`, `relay_target_limit_requests{collector="c2",outbox="/out�"} 0`,
		`relay_target_ok{collector="c1",outbox="/out�"} 0`, `relay_target_ok{collector="c2",outbox="/out�"} 1`,
		`relay_target_oldest_seconds{collector="c1",outbox="/out�"} 0`, `relay_target_oldest_seconds{collector="c2",outbox="/out�"} 0`,
		`relay_target_queued_files{collector="c1",outbox="/out�"} 3`, `relay_target_queued_files{collector="c2",outbox="/out�"} 0`,
	}
	for bound, files := range map[string]int{
		"0.01": 2, "0.1": 2, "0.5": 2, "1": 2, "5": 3, "15": 3, "60": 3, "300": 3, "900": 3, "3600": 3, "14400": 3, "86400": 3, "+Inf": 4,
	} {
		want = append(want, fmt.Sprintf(`relay_outbox_delivery_seconds_bucket{outbox="/out�",le="%s"} %d`, bound, files))
	}
	if diff := cmp.Diff(want, mustScrape(t, m, "relay_"), ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// ignoreOrder compares lists of strings as sets.
var ignoreOrder = cmp.Transformer("set", func(in []string) map[string]bool {
	out := map[string]bool{}
	for _, s := range in {
		out[s] = true
	}
	return out
})

func TestQueueMetrics(t *testing.T) {
	t.Parallel()
	m := newMetrics()
	m.report.Queues = []httpapi.Queue{
		{Spool: "o1", Queue: "images@c1", Files: 3, OldestS: 4.5, Status: httpapi.StatusOK},
		{Spool: "o1", Queue: "images@", Files: 2, OldestS: 60, Status: httpapi.StatusStuck},
	}
	want := []string{
		`relay_queue_files{outbox="o1",queue="images@c1"} 3`, `relay_queue_files{outbox="o1",queue="images@"} 2`,
		`relay_queue_oldest_seconds{outbox="o1",queue="images@c1"} 4.5`, `relay_queue_oldest_seconds{outbox="o1",queue="images@"} 60`,
		`relay_queue_late_seconds{outbox="o1",queue="images@c1"} 4.5`, `relay_queue_late_seconds{outbox="o1",queue="images@"} 60`,
		`relay_queue_stuck{outbox="o1",queue="images@c1"} 0`, `relay_queue_stuck{outbox="o1",queue="images@"} 1`,
		`relay_status{kind="queue",name="o1/images@c1",status="ok"} 1`, `relay_status{kind="queue",name="o1/images@",status="stuck"} 1`,
	}
	if diff := cmp.Diff(want, mustScrape(t, m, "relay_queue_", `relay_status{kind="queue"`), ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestRetainedMetrics(t *testing.T) {
	t.Parallel()
	kept := httpapi.Retained{Files: 5, Bytes: 500, OldestS: 60, Failed: 2}
	m := withNumbers(httpapi.NetworkNumbers{Sites: []httpapi.Site{{Name: "van", Retained: kept}, {Name: "idle"}}})
	m.report.Spools = []httpapi.Spool{
		{Name: "o", Kind: httpapi.KindOutbox, Targets: []httpapi.Target{
			{Cluster: "c", Collector: "k", Retained: kept, Processed: 7, Discarded: 1, Unprotected: "same machine"}, {Cluster: "c", Collector: "default"},
		}},
		{Name: "k", Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{Collector: "k", Acknowledge: "processed", Unprotected: httpapi.Unprotected{Files: 3}}},
		{Name: "default", Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{}},
	}
	const queue = `{outbox="o",queue="c@k"} `
	want := []string{
		"relay_queue_retained_files" + queue + "5", "relay_queue_retained_bytes" + queue + "500", "relay_queue_retained_oldest_seconds" + queue + "60",
		"relay_queue_retained_failed_files" + queue + "2", "relay_queue_processed_files_total" + queue + "7", "relay_queue_discarded_files_total" + queue + "1",
		"relay_queue_unprotected" + queue + "1", `relay_inbox_unprotected_files{collector="k",inbox="k"} 3`,
		`relay_site_retained_files{site="van"} 5`, `relay_site_retained_oldest_seconds{site="van"} 60`, `relay_site_retained_failed_files{site="van"} 2`,
	}
	got := mustScrape(t, m, "relay_queue_retained", "relay_queue_processed", "relay_queue_discarded", "relay_queue_unprotected", "relay_inbox_unprotected", "relay_site_retained")
	if diff := cmp.Diff(want, got, ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestSiteMetrics(t *testing.T) {
	t.Parallel()
	at := time.Unix(1000, 0)
	node := withNumbers(httpapi.NetworkNumbers{Sites: []httpapi.Site{
		{Name: "van", Version: "1.0", Status: httpapi.StatusWaiting, Silent: true, LastContact: at, Backlog: 3, Oldest: &at, Dead: 2, TokenExpires: &at},
		{Name: "old", Status: httpapi.StatusOK, LastContact: at},
	}})
	got := "\n" + strings.Join(mustScrape(t, node, "relay_site_"), "\n") + "\n"
	for _, line := range []string{
		`info{site="van",version="1.0"} 1`, `status{site="van",status="waiting"} 1`, `silent{site="van"} 1`, `silent{site="old"} 0`,
		`last_contact_timestamp_seconds{site="van"} 1000`, `backlog_files{site="van"} 3`, `oldest_timestamp_seconds{site="van"} 1000`,
		`dead_files{site="van"} 2`, `token_expiry_timestamp_seconds{site="van"} 1000`,
	} {
		if !strings.Contains(got, "\nrelay_site_"+line+"\n") {
			t.Errorf("the metrics lack relay_site_%s", line)
		}
	}
	if strings.Contains(got, `backlog_files{site="old"}`) {
		t.Error("a site without a report has a backlog")
	}
}

func TestAccountMetrics(t *testing.T) {
	t.Parallel()
	m := newMetrics()
	a := httpapi.Account{Delivered: 1, ToGo: 2, Failed: 3, LeftOut: 4, DeliveredBytes: 5, ToGoBytes: 7, SentBytes: 6, Counting: true}
	m.report.Spools = []httpapi.Spool{{Name: "o", Kind: httpapi.KindOutbox, Account: &a}, {Name: "closed", Kind: httpapi.KindOutbox}}
	want := []string{
		`relay_outbox_account_entries{outbox="o",state="delivered"} 1`, `relay_outbox_account_entries{outbox="o",state="to_go"} 2`,
		`relay_outbox_account_entries{outbox="o",state="failed"} 3`, `relay_outbox_account_entries{outbox="o",state="left_out"} 4`,
		`relay_outbox_account_bytes{outbox="o",state="delivered"} 5`, `relay_outbox_account_bytes{outbox="o",state="to_go"} 7`,
		`relay_outbox_account_sent_bytes{outbox="o"} 6`, `relay_outbox_account_counting{outbox="o"} 1`,
	}
	if diff := cmp.Diff(want, mustScrape(t, m, "relay_outbox_account_"), ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestMetricsOfWorkers(t *testing.T) {
	spools := []httpapi.Spool{
		{Name: "work", Kind: httpapi.KindInbox, Inbox: &httpapi.InboxCounts{Collector: "k"}, Work: &httpapi.Work{Files: 62, OldestS: 90, State: httpapi.WorkBehind, Urgent: true}},
		{Name: "archive", Kind: httpapi.KindInbox},
	}
	m := withNumbers(httpapi.NetworkNumbers{Sites: []httpapi.Site{{Name: "van", Spools: spools}}})
	m.report.Spools = spools
	want := []string{
		`relay_inbox_unfinished_files{collector="k",inbox="work"} 62`, `relay_inbox_unfinished_oldest_seconds{collector="k",inbox="work"} 90`,
		`relay_inbox_unfinished_urgent{collector="k",inbox="work"} 1`,
		`relay_inbox_worker_state{collector="k",inbox="work",state="behind"} 1`,
		`relay_site_unfinished_files{inbox="work",site="van"} 62`, `relay_site_unfinished_oldest_seconds{inbox="work",site="van"} 90`,
		`relay_site_unfinished_urgent{inbox="work",site="van"} 1`,
		`relay_site_worker_state{inbox="work",site="van",state="behind"} 1`,
	}
	if got := mustScrape(t, m, "relay_inbox_unfinished", "relay_inbox_worker", "relay_site_unfinished", "relay_site_worker"); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
