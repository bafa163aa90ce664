package httpapi

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

func namedTable() (Clusters, CollectorNames) {
	table := Clusters{Clusters: map[string]Cluster{
		"prices": {Collectors: []ClusterCollector{
			{ID: "prices-e87b", Node: "n4"}, {ID: "prices-11aa", Node: "n5"}, {ID: "legacy"}, {ID: "old", Node: "n9"}, {ID: "prices", Node: "n6"},
		}},
		"alarms": {Collectors: []ClusterCollector{{ID: "alarms-77", Node: "n4"}, {ID: "a1", Node: "n1"}, {ID: "a2", Node: "n1"}, {ID: "shop-6", Node: "n7"}}},
	}}
	return table, table.CollectorNames(map[string]string{"n1": "hq", "n4": "shop-4", "n5": "shop-5", "n6": "shop-6", "n7": "shop-7", "n9": "n9"})
}

func TestCollectorsAreNamedByClusterAndNode(t *testing.T) {
	_, names := namedTable()
	for id, want := range map[string]string{
		"prices-e87b": "prices on shop-4", "a1": "alarms on hq (a1)", "a2": "alarms on hq (a2)", "legacy": "", "old": "", "gone": "",
	} {
		if got := names.Name(id); got != want {
			t.Errorf("Name(%s) = %q, want %q", id, got, want)
		}
	}
	if got := names.OfQueue("alarms@prices-e87b") + names.OfQueue("prices@"); got != "" {
		t.Errorf("a queue of another cluster or an unassigned queue is named %q", got)
	}
}

func TestArgumentsResolveToOneCollector(t *testing.T) {
	table, names := namedTable()
	for arg, want := range map[string]string{
		"prices-e87b": "prices-e87b", "prices@prices-e87b": "prices-e87b", "legacy": "legacy", "SHOP-5": "prices-11aa",
		"prices@shop-4": "prices-e87b", "alarms on shop-4": "alarms-77", "alarms on hq (a2)": "a2",
		"shop-6": "shop-6", "prices@shop-6": "prices", "alarms@shop-5": "", "": "", "prices@": "",
		"shop-4": "give one of alarms@shop-4, prices@shop-4", "alarms@hq": "give one of a1, a2",
	} {
		_, got, err := names.Resolve(arg, table.QueueNames())
		if err != nil {
			_, got, _ = strings.Cut(err.Error(), "; ")
		}
		if got != want {
			t.Errorf("Resolve(%q) = %q, want %q", arg, got, want)
		}
	}
	for _, queue := range table.QueueNames() {
		_, id, _ := CutQueueName(queue)
		if _, got, err := names.Resolve(names.Argument(id), table.QueueNames()); got != id {
			t.Errorf("the argument %q of %s resolves to %q, %v", names.Argument(id), id, got, err)
		}
	}
}

func TestSummaryText(t *testing.T) {
	now := time.Now()
	s := TraceSummary{Delivered: 3, Missing: []Recipient{
		{Name: "shop-2", Step: StepWaiting, SilentSince: new(now.Add(-190 * time.Minute))}, {Name: "shop-5", Step: StepWaiting},
	}}
	if got, want := s.Text(now, 5), "delivered to 3 of 5; waiting for shop-2 (silent for 3 h) and shop-5"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	s.Missing = append(s.Missing, Recipient{Name: "shop-6", Step: StepWaiting}, Recipient{Queue: "prices@old", Step: StepSetAside})
	if got, want := s.Text(now, 1), "delivered to 3 of 7; waiting for shop-2 (silent for 3 h) and 2 more; a dead letter for prices@old"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestCompareNamesUsesNaturalOrder(t *testing.T) {
	t.Parallel()
	want := []string{"", "007", "7", "10", "99999999999999999999998", "99999999999999999999999", "a", "n", "n1", "n01b", "n1b", "n2", "n2-9", "n2-10", "n10", "n10a", "na", "ü2", "ü10"}
	got := slices.Clone(want)
	for range 20 {
		rand.Shuffle(len(got), func(i, j int) { got[i], got[j] = got[j], got[i] })
		slices.SortFunc(got, CompareNames)
		if !slices.Equal(got, want) {
			t.Fatalf("got  %q\nwant %q", got, want)
		}
	}
}
