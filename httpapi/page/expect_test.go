package page

import (
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/spool"
)

func TestMissingFilesAreOneProblemForAllMembers(t *testing.T) {
	t.Parallel()
	s := newHealthyNetwork("n1", "n2", "n3")
	for i := range s.nodes {
		st := &s.nodes[i].Status
		e := httpapi.Expectation{Name: "sales", State: httpapi.ExpectUnknown}
		if st.Role = httpapi.RoleVoter; i == 1 {
			st.Role, e.State = httpapi.RoleLeader, httpapi.ExpectMissing
		}
		e.SetCondition(spool.Stuck("no file arrived", "check the export"))
		st.SetCondition(e.Condition())
		st.Source, st.Expectations = httpapi.SourceExpect, []httpapi.Expectation{e}
	}
	v := viewOf(t, s, "")
	if got := titles(v.Problems.Rows); !slices.Equal(got, []string{"stuck: Expected files of sales did not arrive"}) {
		t.Errorf("got %q", got)
	}
	var nodes List[NodeRow]
	get(t, New(Config{Network: s}), "/page/rows.json?list=nodes", &nodes)
	for _, n := range nodes.Rows {
		if !n.OK() {
			t.Errorf("member %s is %s", n.Name, n.Status)
		}
	}
}
