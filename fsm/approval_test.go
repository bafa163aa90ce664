package fsm

import (
	"slices"
	"testing"
	"time"
)

func TestApprovalsSurviveAChangeOfRightsAndASnapshot(t *testing.T) {
	r, want := newReplica(t), []Approval{{Node: "far", Key: "k:00000002", Signature: "s"}}
	r.must(token("a", time.Hour), renewing("a", 0, year, "send:orders"))
	r.must(ApprovalPut{[]GrantApprovals{{"a", want}, {"unknown", want}}})
	if v := r.View(); v.Level() != LevelApprovals || v.Table.Index != r.index || len(v.Table.Grants) != 1 || v.Table.Grants[0].Revision != 0 {
		t.Errorf("level %d, table %+v", v.Level(), v.Table)
	}
	r.mustFail(ErrInvalid, ApprovalPut{[]GrantApprovals{{"a", nil}, {"a", slices.Repeat(want, maxApprovals+1)}}})
	r.must(renewing("a", 1, year, "send:alarms"))
	checkReplica(t, r)
	if g, _ := restored(t, r.snapshot(), r.index).View().Table.Grant("a"); !slices.Equal(g.Approvals, want) {
		t.Errorf("restored %+v", g)
	}
	r.must(ApprovalPut{[]GrantApprovals{{Token: "a"}}})
	if g, _ := r.View().Table.Grant("a"); g.Approvals != nil {
		t.Errorf("after a withdrawal: %+v", g)
	}
}
