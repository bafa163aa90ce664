package fsm

import (
	"testing"
	"time"
)

func TestDecisionsNeedTheirLevel(t *testing.T) {
	r := newReplica(t)
	put := renewing("a", 1, year, "send:orders")
	put.Grants[0].Decisions = Decisions{"send:orders": {Revision: 1, AtS: noon.Unix()}}
	r.must(token("a", time.Hour), put)
	if back := restored(t, r.snapshot(), r.index).View(); back.Level() != LevelDecisions || !back.Table.Grants[0].Equal(put.Grants[0]) {
		t.Errorf("level %d, %+v", back.Level(), back.Table.Grants)
	}
	put = renewing("a", 2, year, "send:orders")
	put.Grants[0].Decisions = Decisions{"": {}}
	r.mustFail(ErrInvalid, put)
}
