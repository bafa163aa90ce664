package query

import (
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestBacklogSaysWhenItIsPartial(t *testing.T) {
	t.Parallel()
	jobs := []httpapi.Stage{{Cluster: "other", Unfinished: 100, AtLeast: true}, {Cluster: "work", Unfinished: 5, Failed: 1}}
	member := func(spools ...httpapi.Spool) httpapi.NodeSpools { return httpapi.NodeSpools{Name: "n", Spools: spools} }
	site := func(s httpapi.Site) httpapi.NodeSpools { return httpapi.NodeSpools{Name: "n", Site: &s} }
	sending := httpapi.Spool{Clusters: []string{"work"}, Stages: jobs}
	for name, tc := range map[string]struct {
		node       httpapi.NodeSpools
		unfinished int
		gap        string
	}{
		"two outboxes":          {member(sending, sending), 10, ""},
		"unrelated member":      {member(httpapi.Spool{Clusters: []string{"other"}}), 0, ""},
		"member without stages": {member(httpapi.Spool{Targets: []httpapi.Target{{Cluster: "work"}}}), 0, "not open"},
		"pending outbox":        {member(sending, httpapi.Spool{Clusters: []string{"work"}}), 5, "not open"},
		"counting":              {member(httpapi.Spool{Stages: []httpapi.Stage{{Cluster: "work", AtLeast: true}}}, sending), 5, "not counted"},
		"stopped member":        {httpapi.NodeSpools{Name: "n", Error: "the node is stopped"}, 0, "n: the node is stopped"},
		"site":                  {site(httpapi.Site{Stages: jobs}), 5, ""},
		"silent site":           {site(httpapi.Site{Stages: jobs, Silent: true}), 5, "silent"},
		"silent worker":         {site(httpapi.Site{Silent: true}), 0, ""},
		"site without stages":   {site(httpapi.Site{Sends: []httpapi.SiteQueue{{Cluster: "work"}}}), 0, "does not report"},
		"site without queues":   {site(httpapi.Site{Backlog: 3}), 0, "does not report"},
		"unrelated site":        {site(httpapi.Site{Backlog: 3, Sends: []httpapi.SiteQueue{{Cluster: "other"}}}), 0, ""},
	} {
		got := backlogOf([]httpapi.NodeSpools{member(sending), tc.node}, "work")
		hasCounts := got.Unfinished == 5+tc.unfinished && got.Failed == got.Unfinished/5
		if !hasCounts || got.Partial != (tc.gap != "") || !strings.Contains(strings.Join(got.Gaps, ""), tc.gap) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestBacklogNamesFewGaps(t *testing.T) {
	t.Parallel()
	got := backlogOf(slices.Repeat([]httpapi.NodeSpools{{Error: "is off"}}, 100), "work")
	if len(got.Gaps) != httpapi.MaxBacklogGaps {
		t.Errorf("%d gaps", len(got.Gaps))
	}
}
