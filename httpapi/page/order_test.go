package page

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestListsUseNaturalOrder(t *testing.T) {
	t.Parallel()
	f := &fakeNetwork{table: httpapi.Clusters{Clusters: map[string]httpapi.Cluster{}}}
	for _, name := range []string{"n10", "n9", "n1"} {
		f.nodes = append(f.nodes, NodeReport{Name: name, NodeID: "id of " + name, Spools: []httpapi.Spool{{Name: "out", Dead: 1}}})
		f.sites, f.dead = append(f.sites, httpapi.Site{Name: name}), make([]httpapi.DeadFile, 1)
		f.table.Clusters[name] = httpapi.Cluster{Collectors: []httpapi.ClusterCollector{{ID: "n10"}, {ID: "n9"}, {ID: "n1"}}}
	}
	s, err := takeSurvey(t.Context(), f, f.rights, &survey{})
	if err != nil {
		t.Fatal(err)
	}
	want := []string{"n1", "n9", "n10"}
	for list, got := range map[string][]string{
		"nodes":      names(s.nodeRows, func(r NodeRow) string { return r.Name }),
		"clusters":   names(s.clusterRows, func(r ClusterRow) string { return r.Name }),
		"collectors": names(s.queues["n1"], func(r QueueRow) string { return r.Collector }),
		"dead":       names(s.deadRows, func(r DeadRow) string { return r.Name }),
		"sites":      names(s.sites, func(r SiteRow) string { return r.Name }),
	} {
		if !slices.Equal(got, want) {
			t.Errorf("%s: %q", list, got)
		}
	}
}

func names[T any](rows []T, name func(T) string) (all []string) {
	for _, r := range rows {
		all = append(all, name(r))
	}
	return all
}
