package metrics

import (
	"encoding/json"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestMetricsOfJobs(t *testing.T) {
	t.Parallel()
	stages := []httpapi.Stage{{Cluster: "idle"}, {Cluster: "work", Unfinished: 37, Failed: 2}}
	ended := httpapi.Outcomes{Processed: 1, Failed: 3, Discarded: 4}
	ended.Times.Add(9 * time.Second)
	out := httpapi.Spool{
		Name:   "o",
		Kind:   httpapi.KindOutbox,
		Stages: stages,
		Outbox: &httpapi.OutboxCounts{Outcomes: map[string]httpapi.Outcomes{"work": ended}},
	}
	m := withNumbers(httpapi.NetworkNumbers{Sites: []httpapi.Site{{Name: "van", Stages: stages}, {Name: "older"}}})
	m.report.Spools = []httpapi.Spool{out}
	want := []string{
		`relay_cluster_unfinished_jobs{cluster="idle",outbox="o"} 0`,
		`relay_cluster_unfinished_jobs{cluster="work",outbox="o"} 37`,
		`relay_cluster_failed_jobs{cluster="idle",outbox="o"} 0`,
		`relay_cluster_failed_jobs{cluster="work",outbox="o"} 2`,
		`relay_cluster_job_outcomes_total{cluster="idle",outbox="o",outcome="processed"} 0`,
		`relay_cluster_job_outcomes_total{cluster="idle",outbox="o",outcome="failed"} 0`,
		`relay_cluster_job_outcomes_total{cluster="idle",outbox="o",outcome="discarded"} 0`,
		`relay_cluster_job_outcomes_total{cluster="work",outbox="o",outcome="processed"} 1`,
		`relay_cluster_job_outcomes_total{cluster="work",outbox="o",outcome="failed"} 3`,
		`relay_cluster_job_outcomes_total{cluster="work",outbox="o",outcome="discarded"} 4`,
		`relay_cluster_job_seconds_sum{cluster="idle",outbox="o"} 0`,
		`relay_cluster_job_seconds_sum{cluster="work",outbox="o"} 9`,
		`relay_site_unfinished_jobs{cluster="idle",site="van"} 0`,
		`relay_site_unfinished_jobs{cluster="work",site="van"} 37`,
		`relay_site_failed_jobs{cluster="idle",site="van"} 0`,
		`relay_site_failed_jobs{cluster="work",site="van"} 2`,
	}
	got := mustScrape(t, m, "relay_cluster_unfinished", "relay_cluster_failed", "relay_cluster_job_outcomes", "relay_cluster_job_seconds_sum",
		"relay_site_unfinished_jobs", "relay_site_failed_jobs")
	if diff := cmp.Diff(want, got, ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

func TestMetricsOfAvailableJobsAndInvitations(t *testing.T) {
	t.Parallel()
	stages := []httpapi.Stage{{Cluster: "work", Unfinished: 7, Held: 2}}
	m := withNumbers(httpapi.NetworkNumbers{
		Sites: []httpapi.Site{
			{Name: "van", Stages: stages},
			{Name: "pod", Stages: stages, Silent: true},
			{Name: "old", Stages: stages, Revoked: true},
			{Name: "farm-1", WorkerOf: "farm"},
		},
		Invitations: map[string]time.Time{"work": time.Unix(5000, 0)},
	})
	m.report.Status = httpapi.Status{Name: "n1"}
	m.report.Spools = []httpapi.Spool{{Name: "a", Stages: stages}, {Name: "b", Stages: stages}}
	want := []string{
		`relay_cluster_available_jobs{cluster="work",sender="n1"} 10`,
		`relay_cluster_available_jobs{cluster="work",sender="van"} 5`,
		`relay_cluster_available_jobs{cluster="work",sender="pod"} 0`,
		`relay_cluster_available_jobs{cluster="work",sender="old"} 0`,
		`relay_cluster_invitation_expiry_timestamp_seconds{cluster="work"} 5000`,
		`relay_site_invitation_info{invitation="farm",site="farm-1"} 1`,
	}
	got := mustScrape(t, m, "relay_cluster_available", "relay_cluster_invitation", "relay_site_invitation")
	if diff := cmp.Diff(want, got, ignoreOrder); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
}

// Prometheus evaluates the queries in .ci/dashboard_test.yaml. They must be those that the dashboard and the manual have.
func TestQueriesForJobsAreTested(t *testing.T) {
	t.Parallel()
	var d struct {
		Panels []struct{ Targets []struct{ Expr string } }
	}
	if err := json.Unmarshal([]byte(mustReadFile(t, dashboard)), &d); err != nil {
		t.Fatal(err)
	}
	variables := strings.NewReplacer("$instance", ".*", "$__rate_interval", "5m")
	var published, tested []string
	for _, p := range d.Panels {
		for _, q := range p.Targets {
			if strings.Contains(q.Expr, "relay_cluster_") {
				published = append(published, variables.Replace(q.Expr))
			}
		}
	}
	for _, m := range regexp.MustCompile("```promql\n(.+)").FindAllStringSubmatch(mustReadFile(t, manualPage), -1) {
		published = append(published, m[1])
	}
	for _, m := range regexp.MustCompile(`expr: '(.+)'`).FindAllStringSubmatch(mustReadFile(t, "../../../.ci/dashboard_test.yaml"), -1) {
		tested = append(tested, m[1])
	}
	if diff := cmp.Diff(published, tested); diff != "" {
		t.Errorf("-published +tested:\n%s", diff)
	}
}
