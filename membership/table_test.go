package membership

import (
	"testing"
	"time"
)

func memberAt(i int, generation uint64) Member {
	m := Member{Meta: testMeta(i), Address: address(i)}
	m.Generation = generation
	return m
}

// Messages about an older generation can arrive late and in any order. They must change nothing.
func TestOlderGenerationDoesNotAffectNewer(t *testing.T) {
	now := time.Now()
	tab := newTable(memberAt(1, 1))
	tab.setAlive(memberAt(2, 1), now)
	tab.setAlive(memberAt(2, 2), now.Add(time.Second))
	if !tab.isSuperseded(memberAt(2, 1).Meta) || tab.isSuperseded(memberAt(2, 2).Meta) || tab.isSuperseded(memberAt(2, 3).Meta) {
		t.Error("which start is newer is judged wrong")
	}
	old := memberAt(2, 1).gossipName()
	if _, gone := tab.setGone(old, now); gone {
		t.Error("the older start took the newer with it")
	}
	if tab.setSuspect(old) || tab.setResponsive(old, true) || tab.setTCPOnly(old) || tab.drop(old) {
		t.Error("the older start changed the newer")
	}
	if e := tab.others[nodeID(2)]; e == nil || e.Generation != 2 || e.State != StateAlive {
		t.Errorf("%+v", e)
	}
	for _, name := range []string{"", ".", nodeID(2), nodeID(2) + ".x", "rubbish"} {
		if tab.find(name) != nil {
			t.Errorf("%q was found", name)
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
		t.Error("came")
	}
	if joined := tab.setAlive(memberAt(2, 1), at(2)); joined || !since().Equal(at(1)) {
		t.Error("said something new")
	}
	if tab.setSuspect(name); !since().Equal(at(1)) {
		t.Error("is suspected")
	}
	if tab.setGone(name, at(3)); !since().Equal(at(3)) {
		t.Error("failed")
	}
	if tab.setGone(name, at(4)); !since().Equal(at(3)) {
		t.Error("is still gone")
	}
	if joined := tab.setAlive(memberAt(2, 1), at(5)); !joined || !since().Equal(at(5)) {
		t.Error("is back")
	}
	if joined := tab.setAlive(memberAt(2, 2), at(6)); !joined || !since().Equal(at(6)) {
		t.Error("was started again")
	}
}

func TestMemberHTTPAndRaftAddresses(t *testing.T) {
	m := Member{Meta: Meta{HTTPPort: 1, RaftPort: 2}, Address: "[fd00::1]:10090"}
	if m.HTTP() != "[fd00::1]:1" || m.Raft() != "[fd00::1]:2" {
		t.Errorf("%s, %s", m.HTTP(), m.Raft())
	}
	m.Advertise = "n1.example.org"
	if m.HTTP() != "n1.example.org:1" || m.Raft() != "n1.example.org:2" {
		t.Errorf("%s, %s", m.HTTP(), m.Raft())
	}
	m.RaftPort = 0
	if m.Raft() != "" || (Member{}).HTTP() != "" {
		t.Error("an address without a port")
	}
}

func TestHasPriority(t *testing.T) {
	plain, state := memberAt(2, 5), memberAt(9, 1)
	state.HasState = true
	often := memberAt(3, 7)
	for _, c := range []struct{ a, b Member }{{state, plain}, {often, plain}, {state, often}, {memberAt(1, 1), memberAt(2, 1)}} {
		if !hasPriority(c.a, c.b) || hasPriority(c.b, c.a) {
			t.Errorf("%s of start %d is to be the older of %s", c.a.NodeID, c.a.Generation, c.b.NodeID)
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
		t.Errorf("%d are kept", len(rs))
	}
	if rs.record(Refusal{NodeID: nodeID(0), Reason: "x", At: now.Add(time.Second)}) {
		t.Error("a repetition is new")
	}
	if rs.expire(now.Add(refusalRetention + time.Millisecond)); len(rs) != 1 {
		t.Errorf("%d are left, want the one that was repeated", len(rs))
	}
}
