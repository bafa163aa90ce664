package metrics

import (
	"encoding/json"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/VictoriaMetrics/metricsql"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
)

// The files in deploy/ that refer to metrics.
const (
	manualPage = "../../../deploy/manual/reference/metrics.md"
	alertsFile = "../../../deploy/alerts.yaml"
	dashboard  = "../../../deploy/dashboard.json"
)

func mustReadFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

var kindNames = map[prometheus.ValueType]string{prometheus.GaugeValue: "gauge", prometheus.CounterValue: "counter", prometheus.UntypedValue: "histogram"}

// seriesLabels returns the labels of every series that a scrape can have, without the labels that
// Prometheus adds.
func seriesLabels() map[string][]string {
	all := map[string][]string{"up": nil}
	for _, m := range metrics {
		if kindNames[m.kind] == "histogram" {
			all[m.name+"_sum"], all[m.name+"_count"] = m.labels, m.labels
			all[m.name+"_bucket"] = append(slices.Clone(m.labels), "le")
			continue
		}
		all[m.name] = m.labels
	}
	return all
}

var (
	grafanaInterval = regexp.MustCompile(`\$__\w+`)
	templateLabel   = regexp.MustCompile(`{{ *(?:\$labels\.)?(\w+)`)
)

// queryError describes a syntax error or an unknown series or label in a query, and returns "" for
// a valid query. text is a summary or legend, and may refer only to labels of the query's series.
func queryError(query, text string) string {
	parsed, err := metricsql.Parse(grafanaInterval.ReplaceAllString(query, "5m"))
	if err != nil {
		return err.Error()
	}
	wrong, known, named := "", []string{"job", "instance"}, []string{}
	metricsql.VisitAll(parsed, func(e metricsql.Expr) {
		switch e := e.(type) {
		case *metricsql.MetricExpr:
			for _, filters := range e.LabelFilterss {
				labels, ok := seriesLabels()[filters[0].Value]
				if !ok || filters[0].Label != "__name__" {
					wrong = "no series " + filters[0].Value
				}
				if slices.Contains(labels, "cluster") { // its name if the scraper sets a label cluster too
					labels = append(slices.Clone(labels), "exported_cluster")
				}
				known = append(known, labels...)
				for _, f := range filters[1:] {
					if !slices.Contains(append(labels, "job", "instance"), f.Label) {
						wrong = fmt.Sprintf("%s has no label %s", filters[0].Value, f.Label)
					}
				}
			}
		case *metricsql.AggrFuncExpr:
			named = append(named, e.Modifier.Args...)
		case *metricsql.BinaryOpExpr:
			named = append(append(named, e.GroupModifier.Args...), e.JoinModifier.Args...)
		}
	})
	for _, m := range templateLabel.FindAllStringSubmatch(text, -1) {
		if m[0] != "{{ $value" {
			named = append(named, m[1])
		}
	}
	for _, label := range named {
		if !slices.Contains(known, label) {
			wrong = "none of its series has a label " + label
		}
	}
	return wrong
}

func TestQueryErrorFindsInvalidQueries(t *testing.T) {
	t.Parallel()
	for query, want := range map[string]string{
		`sum by (outbox) (rate(relay_queue_delivered_files_total{queue="a"}[$__rate_interval]))`: "",
		`histogram_quantile(0.9, sum by (le) (rate(relay_outbox_delivery_seconds_bucket[5m])))`:  "",
		`relay_ready == 0 and relay_nothing`:                                                     "no series relay_nothing",
		`relay_outbox_delivery_seconds`:                                                          "no series relay_outbox_delivery_seconds",
		`relay_queue_files{inbox="a"}`:                                                           "relay_queue_files has no label inbox",
		`sum by (inbox) (relay_queue_files)`:                                                     "none of its series has a label inbox",
		`relay_ready == 0 and on (cluster) up`:                                                   "none of its series has a label cluster",
	} {
		if got := queryError(query, "{{ $value }} {{instance}}"); got != want {
			t.Errorf("%s: %q, want %q", query, got, want)
		}
	}
	if queryError("relay_ready", "{{ $labels.outbox }}") == "" || queryError("relay_ready", "{{outbox}}") == "" || queryError("relay_ready ==", "") == "" {
		t.Error("an unknown label in a summary, or an incomplete query, was accepted")
	}
}

// Each alert has a valid query, and the alerts match the sections of the manual.
func TestAlerts(t *testing.T) {
	t.Parallel()
	alert := regexp.MustCompile(`^(\w+)
        expr: (.+)
(?:        for: \d+m
)?        labels: { severity: (?:critical|warning) }
        annotations:
          summary: (.+)
          manual: (\S+)
`)
	var sections, pointers []string
	for line := range strings.Lines(mustReadFile(t, manualPage)) {
		if name, ok := strings.CutPrefix(line, "### Relay"); ok {
			sections = append(sections, strings.TrimPrefix(manualPage, "../../../")+"#relay"+strings.ToLower(strings.TrimSpace(name)))
		}
	}
	for _, text := range strings.Split(mustReadFile(t, alertsFile), "- alert: ")[1:] {
		m := alert.FindStringSubmatch(text)
		if m == nil {
			t.Errorf("the alert does not have the expected format: %s", text)
			continue
		}
		if wrong := queryError(m[2], m[3]); wrong != "" {
			t.Errorf("%s: %s", m[1], wrong)
		}
		if !strings.HasSuffix(m[4], "#"+strings.ToLower(m[1])) {
			t.Errorf("%s points to %s", m[1], m[4])
		}
		pointers = append(pointers, m[4])
	}
	if diff := cmp.Diff(pointers, sections); diff != "" {
		t.Errorf("-alerts +sections of the manual:\n%s", diff)
	}
}

// The dashboard's queries are valid. It selects its data source with a variable, because
// provisioning does not prompt for one.
func TestDashboard(t *testing.T) {
	t.Parallel()
	var d struct {
		ID         *int
		UID        string
		Templating struct {
			List []struct{ Name, Type, Query string }
		}
		Panels []struct {
			Title      string
			Datasource struct{ UID string }
			Targets    []struct{ Expr, LegendFormat string }
		}
	}
	if err := json.Unmarshal([]byte(mustReadFile(t, dashboard)), &d); err != nil {
		t.Fatal(err)
	}
	variables := d.Templating.List
	if d.ID != nil || d.UID == "" || len(variables) != 2 || variables[0].Name != "datasource" || variables[0].Type != "datasource" {
		t.Errorf("id %v, uid %q, variables %+v", d.ID, d.UID, variables)
	}
	if variables[1].Query != "label_values("+metricBuild.name+", instance)" {
		t.Errorf("unexpected query for the node variable: %s", variables[1].Query)
	}
	for _, p := range d.Panels {
		if p.Datasource.UID != "${datasource}" || len(p.Targets) == 0 {
			t.Errorf("%s: data source %s, %d queries", p.Title, p.Datasource.UID, len(p.Targets))
		}
		for _, q := range p.Targets {
			if wrong := queryError(q.Expr, q.LegendFormat); wrong != "" {
				t.Errorf("%s: %s", p.Title, wrong)
			}
		}
	}
}

var update = flag.Bool("update", false, "rewrite the table of metrics in the manual")

// The table omits the descriptions, because /metrics prints them. The next release's
// TestReleasedMetricsAndJSONFieldsAreKept reads the names, types and labels from it.
func TestGeneratedMetricsTableIsCurrent(t *testing.T) {
	var rows strings.Builder
	for _, m := range metrics {
		fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", m.name, kindNames[m.kind], strings.Join(m.labels, ", "))
	}
	wiretest.WantGenerated(t, manualPage, "| Name | Type | Labels |\n|---|---|---|", rows.String(), *update)
}
