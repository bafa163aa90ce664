package fsm

import (
	"bytes"
	"slices"
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

func renewing(id string, revision uint64, lifetime time.Duration, scopes ...string) GrantPut {
	return GrantPut{[]Grant{{Token: id, Site: "shop", Revision: revision, Scopes: scopes, LifetimeMS: lifetime.Milliseconds()}}}
}

// mustAt applies a body at a time after noon.
func (r *replica) mustAt(after time.Duration, b Body) {
	r.tb.Helper()
	if _, err := r.run(Command{ReqID: after.String(), Time: noon.Add(after), Body: b}); err != nil {
		r.tb.Fatalf("%#v: %v", b, err)
	}
}

func TestGrantRemembersWithdrawnScopesAndRemovesTheirCollectors(t *testing.T) {
	r := newReplica(t)
	r.must(token("a", time.Hour), token("b", time.Hour), renewing("a", 1, year, "collect:*"))
	for i, c := range []Collector{{ID: "kept", Cluster: "menus", Token: "a"}, {ID: "lost", Cluster: "prices", Token: "a"}, {ID: "other", Cluster: "prices", Token: "b"}} {
		r.must(CollectorPut{ID: c.ID, Cluster: c.Cluster, Node: "far", Address: "10.0.0.1", Port: i + 1, External: true, Token: c.Token})
	}
	before := r.View().Table
	r.must(renewing("a", 2, year, "collect:menus"))
	table := r.View().Table
	if g, _ := table.Grant("a"); !slices.Equal(g.Withdrawn, []string{"collect:*", "send:orders"}) || table.Index != r.index || before.Grants[0].Revision != 1 {
		t.Errorf("the grant is %+v at index %d, and was %+v", g, table.Index, before.Grants)
	}
	for id, want := range map[CollectorID]bool{"kept": true, "lost": false, "other": true} {
		if _, listed := table.Collector(id); listed != want {
			t.Errorf("collector %s is listed: %v", id, listed)
		}
	}
	if level := r.View().Level(); level != LevelGrants {
		t.Errorf("level %d", level)
	}
	checkReplica(t, r)
	if back := restored(t, r.snapshot(), r.index).View().Table; !slices.EqualFunc(back.Grants, table.Grants, Grant.Equal) {
		t.Errorf("restored %+v", back.Grants)
	}
	raw, err := EncodeTable(table)
	if err != nil {
		t.Fatal(err)
	}
	if back, err := DecodeTable(golden(t, "table-grants-v1.json", raw)); err != nil || !slices.EqualFunc(back.Grants, table.Grants, Grant.Equal) {
		t.Errorf("read from disk: %+v, %v", back.Grants, err)
	}
}

func TestRejectedGrantChangesNothing(t *testing.T) {
	r := newReplica(t)
	r.must(token("a", time.Hour), token("b", time.Hour), token("c", time.Hour), TokenRevoke{"c"}, renewing("b", 0, year, "read"))
	r.mustFail(ErrTaken, GrantPut{slices.Concat(renewing("a", 1, year, "read").Grants, renewing("b", 0, year, "read").Grants)})
	r.mustFail(ErrTaken, renewing("a", 2, year, "read"))
	r.mustFail(ErrNotFound, renewing("c", 1, year, "read"))
	r.mustFail(ErrNotFound, renewing("d", 1, year, "read"))
	r.mustFail(ErrInvalid, renewing("a", 1, year, "admin"))
	r.mustFail(ErrInvalid, renewing("a", 1, year))
	r.mustFail(ErrInvalid, renewing("a", 1, 0, "read"))
}

// The token of the last renewal before the shorter lifetime is valid until year 4.
func TestRevocationOutlastsEveryRenewedToken(t *testing.T) {
	for name, shorten := range map[string]bool{"same lifetime": false, "shorter lifetime": true} {
		r := newReplica(t)
		r.must(token("a", year), renewing("a", 0, year, "send:orders"))
		r.mustAt(3*year, token("b", 9*year))
		if shorten {
			r.mustAt(3*year+time.Second, renewing("a", 1, time.Hour, "send:orders"))
		}
		r.mustAt(3*year+time.Minute, TokenRevoke{"a"})
		r.mustAt(4*year, token("c", 9*year))
		if table := r.View().Table; len(table.Revoked) != 1 || len(table.Grants) != 1 {
			t.Errorf("%s: the revocation ended early: %+v", name, table)
		}
		r.mustAt(5*year, token("d", 9*year))
		if table := r.View().Table; len(table.Revoked)+len(table.Grants) > 0 {
			t.Errorf("%s: the records were not dropped: %+v", name, table)
		}
	}
}

func TestRestoredSnapshotKeepsAWithdrawal(t *testing.T) {
	r := newReplica(t)
	r.must(token("a", time.Hour), renewing("a", 0, year, "send:orders"))
	old := r.snapshot()
	r.must(renewing("a", 1, year, "send:alarms"))
	now := r.View()
	var merged bytes.Buffer
	if err := CopySnapshot(&merged, bytes.NewReader(old), Target{Index: 100, Tokens: now.Tokens, Grants: now.Table.Grants, MinLevel: now.MinLevel}); err != nil {
		t.Fatal(err)
	}
	if g, _ := restored(t, merged.Bytes(), 100).View().Table.Grant("a"); g.Allows("send:orders") {
		t.Errorf("restored %+v", g)
	}
}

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
