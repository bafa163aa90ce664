package page

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestListProblemsMergesTheListsOfAllNodes(t *testing.T) {
	t.Parallel()
	reports := func(name string, problems ...httpapi.ListedProblem) NodeReport {
		return NodeReport{Name: name, Problems: append([]httpapi.ListedProblem{}, problems...)}
	}
	full := httpapi.ListedProblem{ID: "a", Severity: spool.SeverityCritical, Kind: "outbox", Name: "out", Reason: "full"}
	even := httpapi.ListedProblem{ID: "b", Severity: spool.SeverityAdvice, Kind: httpapi.SourceNetwork, Reason: "even"}
	brief := httpapi.ListedProblem{ID: "c", Severity: spool.SeverityNotice, Kind: httpapi.SourceMember, Name: "n2", Code: spool.CodeAbsent, Reason: "n2 is down"}
	silent := NodeReport{Name: "n2", Error: "timeout"}
	paused := reports("n2")
	paused.Status.Pauses = []httpapi.Pause{{Kind: httpapi.PauseOutbox, Name: "out"}}
	withoutList := NodeReport{Name: "n2", Spools: []httpapi.Spool{{Kind: httpapi.KindOutbox, Name: "out", Dead: 1}}}
	for name, c := range map[string]struct {
		nodes []NodeReport
		want  []string
	}{
		"own problem":         {[]NodeReport{reports("n1", full)}, []string{"critical n1: outbox out: full"}},
		"shared problem":      {[]NodeReport{reports("n1", even), reports("n2", full, even)}, []string{"critical n2: outbox out: full", "advice even"}},
		"another's view":      {[]NodeReport{reports("n1"), reports("n2", even)}, []string{"advice n2: even"}},
		"silent member":       {[]NodeReport{reports("n1"), silent}, []string{"warning n2: timeout"}},
		"brief absence":       {[]NodeReport{reports("n1", brief), silent}, []string{"warning n2 is down"}},
		"absent, not queried": {[]NodeReport{reports("n1", brief)}, []string{"warning n2 is down"}},
		"absent and replaced": {[]NodeReport{reports("n1", brief), reports("n2"), silent}, []string{"warning n2 is down"}},
		"absent, responds":    {[]NodeReport{reports("n1", brief), reports("n2")}, []string{"notice n2 is down"}},
		"no member":           {[]NodeReport{reports("n1"), {Name: "x", Error: "static", NotQueryable: true}}, nil},
		"version 0.7.0":       {[]NodeReport{reports("n1"), paused}, []string{"notice n2: an operator has set a pause"}},
		"version 0.6.0":       {[]NodeReport{reports("n1"), withoutList}, []string{"critical n2: outbox out: it has dead letters"}},
	} {
		var got []string
		for _, p := range ListProblems(c.nodes) {
			got = append(got, string(p.Severity)+" "+p.Summary())
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
