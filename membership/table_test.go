package membership

import (
	"testing"
	"time"
)

func memberAt(i int, incarnation uint64) Member {
	m := Member{Meta: testMeta(i), Address: address(i)}
	m.Incarnation = incarnation
	return m
}

// Messages about an older incarnation can arrive late and in any order. They must change nothing.
func TestOlderIncarnationDoesNotAffectNewer(t *testing.T) {
	now := time.Now()
	tab := newTable(memberAt(1, 1))
	tab.setAlive(memberAt(2, 1), now)
	tab.setAlive(memberAt(2, 2), now.Add(time.Second))
	if !tab.isSuperseded(memberAt(2, 1).Meta) || tab.isSuperseded(memberAt(2, 2).Meta) || tab.isSuperseded(memberAt(2, 3).Meta) {
		t.Error("isSuperseded compares incarnations incorrectly")
	}
	old := memberAt(2, 1).gossipName()
	if _, gone := tab.setGone(old, now); gone {
		t.Error("the older incarnation's failure marked the newer one as gone")
	}
	if tab.setSuspect(old) || tab.setResponsive(old, true) || tab.setTCPOnly(old) || tab.drop(old) {
		t.Error("a message about the older incarnation changed the newer one")
	}
	if e := tab.others[nodeID(2)]; e == nil || e.Incarnation != 2 || e.State != StateAlive {
		t.Errorf("unexpected result: %+v", e)
	}
	for _, name := range []string{"", ".", nodeID(2), nodeID(2) + ".x", "rubbish"} {
		if tab.find(name) != nil {
			t.Errorf("the invalid gossip name %q was found", name)
		}
	}
}

func TestSinceMovesWhenANodeComesOrGoes(t *testing.T) {
	t0 := time.Now()
	at := func(s int) time.Time { return t0.Add(time.Duration(s) * time.Second) }
	tab := newTable(memberAt(1, 1))
	since := func() time.Time { return tab.others[nodeID(2)].Since }
	name := memberAt(2, 1).gossipName()
	if joined := tab.setAlive(memberAt(2, 1), at(1)); !joined || !since().Equal(at(1)) {
		t.Error("a join must set Since")
	}
	if joined := tab.setAlive(memberAt(2, 1), at(2)); joined || !since().Equal(at(1)) {
		t.Error("a metadata update must not change Since")
	}
	if tab.setSuspect(name); !since().Equal(at(1)) {
		t.Error("a suspicion must not change Since")
	}
	if tab.setGone(name, at(3)); !since().Equal(at(3)) {
		t.Error("a failure must set Since")
	}
	if tab.setGone(name, at(4)); !since().Equal(at(3)) {
		t.Error("a repeated failure must not change Since")
	}
	if joined := tab.setAlive(memberAt(2, 1), at(5)); !joined || !since().Equal(at(5)) {
		t.Error("a return must set Since")
	}
	if joined := tab.setAlive(memberAt(2, 2), at(6)); !joined || !since().Equal(at(6)) {
		t.Error("a restart must set Since")
	}
}

func TestMemberHTTPAndRaftAddresses(t *testing.T) {
	m := Member{Meta: Meta{HTTPPort: 1, RaftPort: 2}, Address: "[fd00::1]:10090"}
	if m.HTTP() != "[fd00::1]:1" || m.Raft() != "[fd00::1]:2" {
		t.Errorf("unexpected result: %s, %s", m.HTTP(), m.Raft())
	}
	m.Advertise = "n1.example.org"
	if m.HTTP() != "n1.example.org:1" || m.Raft() != "n1.example.org:2" {
		t.Errorf("unexpected result: %s, %s", m.HTTP(), m.Raft())
	}
	m.RaftPort = 0
	if m.Raft() != "" || (Member{}).HTTP() != "" {
		t.Error("a member without a port has an address")
	}
}

func TestHasPriority(t *testing.T) {
	plain, state := memberAt(2, 5), memberAt(9, 1)
	state.HasState = true
	often := memberAt(3, 7)
	for _, c := range []struct{ a, b Member }{{state, plain}, {often, plain}, {state, often}, {memberAt(1, 1), memberAt(2, 1)}} {
		if !hasPriority(c.a, c.b) || hasPriority(c.b, c.a) {
			t.Errorf("%s with incarnation %d must have priority over %s", c.a.NodeID, c.a.Incarnation, c.b.NodeID)
		}
	}
}

func TestRefusalsAreBounded(t *testing.T) {
	rs := make(refusals)
	now := time.Now()
	for i := range 10 * maxRefusals {
		rs.record(Refusal{NodeID: nodeID(i), Reason: "x", At: now})
	}
	if len(rs) != maxRefusals {
		t.Errorf("%d refusals are stored, want maxRefusals", len(rs))
	}
	if rs.record(Refusal{NodeID: nodeID(0), Reason: "x", At: now.Add(time.Second)}) {
		t.Error("a repeated refusal was reported as new")
	}
	if rs.expire(now.Add(refusalRetention + time.Millisecond)); len(rs) != 1 {
		t.Errorf("%d are left, want the one that was repeated", len(rs))
	}
}

func TestShortReturnsDoNotEndAnOutage(t *testing.T) {
	t0 := time.Now()
	at := func(s int) time.Time { return t0.Add(time.Duration(s) * time.Second) }
	tab := newTable(memberAt(1, 1))
	for _, visit := range []struct {
		incarnation uint64
		from, until int
		want        Outage
		isFlapping  bool
	}{
		{1, 0, 1, Outage{Since: at(1)}, false},
		{1, 10, 11, Outage{Since: at(1), Relapses: 1}, false},
		{1, 20, 29, Outage{Since: at(1), Relapses: 2}, true},
		{2, 30, 31, Outage{Since: at(1), Relapses: 3, Crashes: 1}, true},
		{2, 40, 50, Outage{Since: at(50)}, false},
	} {
		m := memberAt(2, visit.incarnation)
		tab.setAlive(m, at(visit.from))
		tab.setAlive(m, at(visit.from)) // an update of its metadata
		got, _ := tab.setGone(m.gossipName(), at(visit.until))
		if got.Outage != visit.want || got.IsFlapping(at(visit.until)) != visit.isFlapping {
			t.Errorf("after the return at %d s: got %+v, want %+v", visit.from, got.Outage, visit.want)
		}
	}
}
