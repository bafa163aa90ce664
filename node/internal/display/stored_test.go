package display

import (
	"testing"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// viewAt returns the view of a member. Collector p1 has left the table.
func viewAt(node string) View {
	table := fsm.Table{Clusters: map[fsm.ClusterName]fsm.Cluster{
		"prices": {Collectors: []fsm.Collector{{ID: "legacy"}, {ID: "prices-11aa", Node: "n5"}, {ID: "prices-e87b", Node: "n4"}}},
		"alarms": {Collectors: []fsm.Collector{{ID: "a1", Node: "n1"}, {ID: "a2", Node: "n1"}}},
	}}
	names := httpapi.NewCollectorNames(table, map[string]string{"n1": "hq", "n4": "shop-4", "n5": "shop-5"}).WithFormer(map[string]string{"prices@p1": "shop-2"})
	return Viewer{message.Place{Node: node, Member: true}, func() httpapi.CollectorNames { return names }, func() fsm.Table { return table }}.View()
}

func TestMessagesGetNames(t *testing.T) {
	view := viewAt("")
	for text, want := range map[string]string{
		"queue prices@prices-e87b: collector prices-e87b on shop-4 is unreachable":           "queue prices on shop-4: collector prices on shop-4 is unreachable",
		"inbox prices-11aa: full. Check collector prices-e87b.":                              "inbox prices on shop-5: full. Check collector prices on shop-4.",
		"restore the collector, or run `bucket-relay drain prices-e87b`":                     "restore the collector, or run `bucket-relay drain prices@shop-4`",
		"run `bucket-relay queue drop prices@prices-e87b` or `x collectors rm prices-11aa`":  "run `bucket-relay queue drop prices@shop-4` or `x collectors rm prices@shop-5`",
		"collector a1 is paused; `bucket-relay resume collector a1`, `queue drop alarms@a1`": "collector alarms on hq (a1) is paused; `bucket-relay resume collector a1`, `queue drop alarms@a1`",
		"open /out/.relay/queues/prices@prices-e87b: denied; file prices@prices-e87b/a.csv":  "",
		"file prices-e87b cannot be read; collector legacy; queue alarms@prices-e87b":        "",
	} {
		if want == "" {
			want = text
		}
		if got := view.Stored(text); got != want || view.Stored(got) != want {
			t.Errorf("got %q and then %q, want %q", got, view.Stored(got), want)
		}
	}
}

func TestCollectorThatLostItsIDIsNotNamedAfterTheOwner(t *testing.T) {
	const text = "collector prices-e87b: not registered"
	for node, want := range map[string]string{"shop-4": "prices on shop-4", "shop-5": ""} {
		current := spool.Stuck(spool.CodeUnregistered, message.Format("collector %s: not registered", message.Inbox("prices-e87b")), "")
		spools := []httpapi.Spool{{Kind: httpapi.KindInbox, Name: "prices-e87b"}}
		spools[0].SetCondition(current.At(message.Place{Node: node}))
		if viewAt("hq").Of(node).NamedSpools(spools); spools[0].CollectorName != want || (spools[0].Reason == text) != (want == "") {
			t.Errorf("%s: got %+v", node, spools[0])
		}
	}
}

func TestTargetKeepsANameThatOnlyItsNodeKnows(t *testing.T) {
	spools := []httpapi.Spool{{Targets: []httpapi.Target{{Cluster: "prices", Collector: "p0", CollectorName: "prices on shop-0"}}}}
	if viewAt("hq").Of("shop-1").NamedSpools(spools); spools[0].Targets[0].CollectorName != "prices on shop-0" {
		t.Errorf("got %+v", spools[0].Targets[0])
	}
}
