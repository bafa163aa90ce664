package fsm

import (
	"strings"
	"testing"
	"time"
)

func TestSendOptionsNeedTheirLevel(t *testing.T) {
	r := newReplica(t)
	put := renewing("a", 1, year, "send:orders")
	put.Grants[0].SendOptions = SendOptions{"orders": {"rate": "1MB/s"}, "withdrawn": {"ordered": "true"}}
	r.must(token("a", time.Hour), put)
	back := restored(t, r.snapshot(), r.index).View()
	if back.Level() != LevelSendOptions || !back.Table.Grants[0].Equal(put.Grants[0]) {
		t.Errorf("level %d, %+v", back.Level(), back.Table.Grants)
	}
	if got := put.Grants[0].ActiveSendOptions(); !got.Equal(SendOptions{"orders": {"rate": "1MB/s"}}) {
		t.Errorf("active: %v", got)
	}
	for _, settings := range []map[string]string{{"": "x"}, {"rate": strings.Repeat("1", MaxSendOptionBytes)}} {
		put = renewing("a", 2, year, "send:orders")
		put.Grants[0].SendOptions = SendOptions{"orders": settings}
		r.mustFail(ErrInvalid, put)
	}
}
