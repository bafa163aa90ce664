package display

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

func hubOf(site httpapi.Site) View {
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{"videos": {Collectors: []fsm.Collector{{ID: "v1", Node: "n1"}}}}}
	names := httpapi.NewCollectorNames(table, map[string]string{"n1": site.Name}).WithSystemsOf([]httpapi.Site{site})
	return Viewer{Place: message.Place{Node: "nas", Member: true}, Names: func() httpapi.CollectorNames { return names }}.View()
}

func TestRemedyNamesTheHostOfAWorkerOnce(t *testing.T) {
	worker := httpapi.Site{Name: "farm-1", WorkerOf: "farm", Host: "desk", Address: "10.0.0.5"}
	inbox := message.Collector("v1", "")
	for want, remedy := range map[string]message.Text{
		"check inbox videos on farm-1 (host desk), and restart inbox videos on farm-1": message.Format("check %s, and restart %s", inbox, inbox),
		"restart farm-1 (host desk)":                              message.Format("restart %s", message.Site("farm-1")),
		"run `bucket-relay dead ls` on farm-1 (host desk)":        message.Format("run %s", message.RunAtCollector("v1", "dead ls")),
		"run `bucket-relay sites rm farm-1` (host desk)":          message.Format("run %s", message.RunOnMember("sites rm", message.Site("farm-1"))),
		"run `bucket-relay queue move videos@farm-1` (host desk)": message.Format("run %s", message.Run("queue move", message.Queue("videos@v1"))),
	} {
		if got := hubOf(worker).Text(remedy); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}

	own := reported(t, spool.Stuck(spool.CodeDisk, "full", message.Format("run %s", message.Run("spools"))), message.Place{Node: "farm-1"})
	older := httpapi.Site{Name: "farm-1", WorkerOf: "farm", Address: "10.0.0.5"}
	for want, site := range map[string]httpapi.Site{
		"run `bucket-relay spools` on farm-1 (host desk)":     worker,
		"run `bucket-relay spools` on farm-1 (host 10.0.0.5)": older,
		"run `bucket-relay spools` on farm-1":                 {Name: "farm-1", Address: "10.0.0.5"},
	} {
		if got := hubOf(site).OfSite(site).Condition(own).Remedy; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	own.Detail = &message.Detail{Site: true, Node: "farm-1", Local: true, Remedy: message.Of("free up space")}
	if got := hubOf(worker).OfSite(worker).Condition(own).Remedy; got != "on farm-1 (host desk): free up space" {
		t.Errorf("got %s", got)
	}
}

func TestReportedHostIsAPlainName(t *testing.T) {
	for host, want := range map[string]string{"desk.lan": "desk.lan", "x); run `rm -r /`": ""} {
		if got := (httpapi.SiteReport{Host: host}).Bounded().Host; got != want {
			t.Errorf("%q has become %q", host, got)
		}
	}
}
