package ui

import (
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/ui/uitest"
)

func TestMembersAreDiscoveredAndRemoved(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	s := follow(t, mustServe(t, mustOpen(t, r, "n1")))
	s.want("all nodes, discovered through n1", states("n1 up, n2 up, n3 up"))
	r.Kill("n3")
	s.want("n3 down", states("n1 up, n2 up, n3 down"))
	r.Forget("n3")
	s.want("n3 removed", states("n1 up, n2 up"))
}

// A node that is down from the start gets its name from the member list.
func TestADeadNodeHasItsName(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2", "n3")
	r.Kill("n2")
	s := follow(t, mustServe(t, mustOpen(t, r)))
	p := s.want("its name", states("n1 up, n2 down, n3 up"))
	if n := p.Nodes[1]; n.Reason != "unreachable" {
		t.Errorf("reason: %q", n.Reason)
	}
}

// upRecord adds a node that has responded with st.
func upRecord(t *testing.T, m *model, addr string, configured bool, st httpapi.Status) *record {
	t.Helper()
	r, err := m.add(addr, configured)
	if err != nil {
		t.Fatal(err)
	}
	r.apply(pollResult{at: time.Now(), status: st}, m.flows)
	return r
}

// A member with several addresses is drawn once.
func TestANodeIsDrawnOnce(t *testing.T) {
	t.Parallel()
	m := newModel()
	one := upRecord(t, m, "n1:1", true, httpapi.Status{NodeID: "a", Name: "n1"})
	upRecord(t, m, "10.0.0.1:1", false, httpapi.Status{NodeID: "a", Name: "n1"})
	one.members = &httpapi.Members{Members: []httpapi.Member{{NodeID: "a", Name: "n1", HTTP: "10.0.0.1:1", State: "alive"}}}
	if added := m.discover(); len(added) != 0 || len(m.records) != 1 || m.records[0] != one {
		t.Errorf("discovered %d, nodes %d", len(added), len(m.records))
	}
}

// A failed member may be the configured node that does not respond, under another address, so it
// is not added. An alive member is added.
func TestFailedMemberIsNotAddedBesideAnUnidentifiedNode(t *testing.T) {
	t.Parallel()
	m := newModel()
	one := upRecord(t, m, "n1:1", true, httpapi.Status{NodeID: "a", Name: "n1"})
	two, err := m.add("n2:1", true)
	if err != nil {
		t.Fatal(err)
	}
	two.apply(pollResult{err: errTimeout}, m.flows)
	one.members = &httpapi.Members{Members: []httpapi.Member{
		{NodeID: "a", Name: "n1", HTTP: "10.0.0.1:1", State: "alive"},
		{NodeID: "b", Name: "n2", HTTP: "10.0.0.2:1", State: "failed"},
		{NodeID: "c", Name: "n3", HTTP: "10.0.0.3:1", State: "alive"},
		{NodeID: "d", Name: "n4", HTTP: "10.0.0.4:1", State: "left"},
	}}
	added := m.discover()
	if len(added) != 1 || added[0].displayName() != "n3" || len(m.records) != 3 {
		t.Errorf("discovered %d nodes, %d in all, want n3 alone", len(added), len(m.records))
	}
}

// A partitioned leader does not know about its successor, but the other nodes do.
func TestMajorityDecidesBetweenTwoLeaders(t *testing.T) {
	t.Parallel()
	m := newModel()
	upRecord(t, m, "n1:1", true, httpapi.Status{NodeID: "1", Name: "n1", Role: httpapi.RoleLeader, Leader: "n1"})
	upRecord(t, m, "n2:1", true, httpapi.Status{NodeID: "2", Name: "n2", Role: httpapi.RoleLeader, Leader: "n2"})
	upRecord(t, m, "n3:1", true, httpapi.Status{NodeID: "3", Name: "n3", Role: httpapi.RoleVoter, Leader: "n2"})
	if p := m.picture(); p.Leader != "n2" || p.Nodes[0].Leader || !p.Nodes[1].Leader {
		t.Errorf("leader %q, nodes %+v", p.Leader, p.Nodes)
	}
}

func TestStaticNetworkNeedsNoLeader(t *testing.T) {
	t.Parallel()
	m := newModel()
	upRecord(t, m, "n1:1", true, httpapi.Status{NodeID: "1", Name: "n1", Role: httpapi.RoleStatic})
	if p := m.picture(); p.Leader != "" || p.NoLeader {
		t.Errorf("leader %q, no leader: %v", p.Leader, p.NoLeader)
	}
}

func TestStatesOutliveAReload(t *testing.T) {
	t.Parallel()
	m := newModel()
	r := upRecord(t, m, "n1:1", true, httpapi.Status{NodeID: "1", Name: "n1"})
	then := time.Now()
	m.begin(then)
	r.setState(StateDown, then, "not responding")
	m.pause(then.Add(time.Minute))
	m.begin(then.Add(time.Minute + forgetAfter))
	if r.state != StateDown || !r.since.Equal(then) {
		t.Errorf("after a reload: %s since %s", r.state, r.since)
	}
	m.pause(then.Add(2 * time.Minute))
	m.begin(then.Add(2*time.Minute + forgetAfter + 1))
	if r.state != StateUnknown {
		t.Errorf("after a long time without viewers: %s", r.state)
	}
}
