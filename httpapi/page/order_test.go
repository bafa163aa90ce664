package page

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestListsUseNaturalOrder(t *testing.T) {
	t.Parallel()
	var s survey
	s.clusters.Clusters = map[string]httpapi.Cluster{}
	for _, name := range []string{"n10", "n9", "n1"} {
		s.nodes = append(s.nodes, NodeReport{
			Name: name, NodeID: "id of " + name, Status: httpapi.Status{Pauses: []httpapi.Pause{{}}},
			Spools: []httpapi.Spool{{Name: "out", Dead: 1}},
		})
		s.clusters.Clusters[name] = httpapi.Cluster{}
	}
	s.clusters.Clusters["n1"] = httpapi.Cluster{Collectors: []httpapi.ClusterCollector{{ID: "n10"}, {ID: "n9"}, {ID: "n1"}}}
	s.queues = s.queueRows()
	v := newView(s, 0, 0, 0, 0)
	want := []string{"n1", "n9", "n10"}
	for list, got := range map[string][]string{
		"nodes":      names(v.Nodes.Rows, func(r NodeRow) string { return r.Name }),
		"clusters":   names(v.Clusters.Rows, func(r ClusterRow) string { return r.Name }),
		"collectors": names(s.queues["n1"], func(r QueueRow) string { return r.Collector }),
		"dead":       names(v.Dead.Rows, func(r DeadRow) string { return r.Name }),
		"pauses":     names(v.Pauses.Rows, func(r PauseRow) string { return r.Node }),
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
