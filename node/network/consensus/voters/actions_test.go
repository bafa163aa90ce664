package voters

import (
	"cmp"
	"strconv"
	"strings"
	"testing"
	"time"

	gocmp "github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/fsm"
)

var testPolicy = Policy{MaxVoters: 5, DeadAfter: 72 * time.Hour}

// scene parses a situation such as "1V 2V:dead=40s 3N:alive=3s 4F". V is a voter, N a nonvoter, and
// F a node outside the configuration. The first node is the leader. All nodes are alive, responsive
// and in the catalogue, unless the options after the colon say otherwise.
func scene(spec string) *situation {
	now, self := time.Unix(1_000_000, 0), ""
	var members []Member
	state, remembered := State{NetworkID: "net", Contacts: make(map[string]Contact), Collecting: make(map[string]bool)}, make(memory)
	for word := range strings.FieldsSeq(spec) {
		what, marks, _ := strings.Cut(word, ":")
		id, kind := what[:len(what)-1], what[len(what)-1]
		self = cmp.Or(self, id)
		m := Member{ID: id, Name: "n" + id, Raft: "h" + id + ":1", HTTP: "h" + id + ":2", NetworkID: "net", HasState: true, Alive: true, Since: now.Add(-time.Hour), Level: 2}
		server := Server{ID: id, Address: m.Raft, Voter: kind == 'V'}
		contact := Contact{Recent: true}
		known, entry := true, true
		for mark := range strings.SplitSeq(marks, ",") {
			key, value, _ := strings.Cut(mark, "=")
			d, _ := time.ParseDuration(value)
			switch key {
			case "dead":
				m.Alive, m.Since, contact.Recent = false, now.Add(-d), false
				remembered[id] = absence{deadSince: m.Since}
			case "alive":
				m.Since = now.Add(-d)
			case "leaving":
				m.Leaving = true
			case "silent":
				contact.Recent = false
				remembered[id] = absence{silentSince: now.Add(-d)}
			case "lag":
				contact.Lag, _ = strconv.ParseUint(value, 10, 64)
			case "name":
				m.Name = value
			case "raft":
				m.Raft = value
			case "conf":
				server.Address = value
			case "http":
				m.HTTP = value
			case "net":
				m.NetworkID = value
			case "old": // the state needs a level that the node does not support
				m.Level, state.Level = 1, 2
			case "inbox":
				state.Collecting[id] = true
			case "forgotten":
				known = false
			case "new":
				entry = false
			}
		}
		if known {
			members = append(members, m)
		}
		if kind != 'F' {
			state.Servers = append(state.Servers, server)
			state.Contacts[id] = contact
		}
		if entry {
			state.Nodes = append(state.Nodes, fsm.Node{ID: id, Name: m.Name, HTTP: m.HTTP})
		}
	}
	s := newSituation(now, self, testPolicy, members, state)
	s.memory = remembered
	s.classify()
	return s
}

func steps(actions []Action) []string {
	list := []string{}
	for _, a := range actions {
		text := string(a.Step) + " " + a.subject()
		if a.Step == SetAddress {
			text += " " + a.Server.Address
		}
		list = append(list, text)
	}
	return list
}

func TestDecide(t *testing.T) {
	for _, test := range []struct{ name, scene, want string }{
		{"alone", "1V", ""},
		{"three healthy voters", "1V 2V 3V", ""},
		{"five healthy voters", "1V 2V 3V 4V 5V", ""},
		{"new node", "1V 2F:alive=1s,new", "put node 2, add nonvoter 2"},
		{"from one to three only when two are ready", "1V 2N 3N:alive=9s", ""},
		{"from one to three", "1V 2N 3N", "promote 2, promote 3"},
		{"half way to three", "1V 2V 3N", "promote 3"},
		{"half way to three, not yet ready", "1V 2V 3N:lag=251", ""},
		{"half way to three, then alone", "1V 2V", "demote 2"},
		{"half way to three, candidate just died", "1V 2V 3N:dead=5s", ""},
		{"half way to three, candidate is dead", "1V 2V 3N:dead=31s", "demote 2"},
		{"half way to three, candidate never answers", "1V 2V 3N:silent=61s", "demote 2"},
		{"two nodes: one voter and a standby", "1V 2N", ""},
		{"four nodes: three voters and a standby", "1V 2V 3V 4N", ""},
		{"from three to five", "1V 2V 3V 4N 5N", "promote 4, promote 5"},
		{"lag", "1V 2N:lag=251 3N", ""},
		{"lag is small", "1V 2N:lag=250 3N", "promote 2, promote 3"},
		{"no contact", "1V 2N:silent=1s 3N", ""},
		{"no contact yet", "1V 2N:silent 3N", ""},
		{"a sixth follows the table", "1V 2V 3V 4V 5V 6F:new 7F", "put node 6"},
		{"standby voters up to five", "1V 2V 3V 4N 5F 6F", "add nonvoter 5"},
		{"too old a version for the state", "1V 2V 3V 4F:old 5F", "add nonvoter 5"},
		{"nonvoter not needed", "1V 2V 3V 4V 5V 6N", "remove 6"},
		{"nonvoter not needed, but unresponsive", "1V 2V 3V 4V 5V 6N:silent=5s", ""},
		{"nonvoter not needed, but it lacks an entry", "1V 2V 3V 4V 5V 6N:lag=1", ""},
		{"nonvoter not needed, dead", "1V 2V 3V 4V 5V 6N:dead=1h", ""},
		{"nonvoter never answers, another is tried", "1V 2V 3V 4V 5N:silent=2m 6F", "add nonvoter 6"},
		{"nonvoter is only briefly silent", "1V 2V 3V 4V 5N:silent=30s 6F", ""},

		{"voter dead for a moment", "1V 2V 3V:dead=29s 4N", ""},
		{"voter dead, standby ready", "1V 2V 3V:dead=30s 4N", "promote 4"},
		{"voter dead, standby not ready", "1V 2V 3V:dead=30s 4N:lag=1000", ""},
		{"swapped", "1V 2V 3V:dead=40s 4V", "demote 3"},
		{"swap of five begins", "1V 2V 3V 4V 5V:dead=30s 6F", "add nonvoter 6"},
		{"swap of five", "1V 2V 3V 4V 5V:dead=50s 6N", "promote 6"},
		{"swap of five ends", "1V 2V 3V 4V 5V:dead=50s 6V", "demote 5"},
		{"swap of five, the dead voter returns", "1V 2V 3V 4V 5V 6V", "demote 6"},
		{"swap of five, the dead voter has just failed again", "1V 2V 3V 4V 5V:dead=3s 6V", ""},
		{"two of five dead", "1V 2V 3V 4V:dead=50s 5V:dead=50s 6N 7N", "promote 6, promote 7"},
		{"two of five dead, one swapped half", "1V 2V 3V 4V:dead=50s 5V:dead=60s 6V 7N", "demote 5"},
		{"dead voter stays without a replacement", "1V 2V 3V:dead=1h", ""},
		{"no promotion while the quorum is in doubt", "1V 2V:silent=1s 3V:silent=1s 4N 5N", ""},
		{"no swap ends while the quorum is in doubt", "1V 2V:silent=1s 3V:silent=1s 4V:dead=40s", ""},
		{"ready nonvoter leaves", "1V 2N:leaving 3N", "remove 2"},

		{"leaver", "1V 2V 3V:leaving", "remove 3"},
		{"leaver with a standby", "1V 2V 3V:leaving 4N", "promote 4, remove 3"},
		{"leaver would cost the quorum", "1V 2V:dead=5s 3V:leaving", ""},
		{"leaver of two", "1V 2V:leaving", "remove 2"},
		{"nonvoter leaves", "1V 2N:leaving", "remove 2"},
		{"follower leaves", "1V 2F:leaving", "delete node 2"},
		{"leaver that is gone", "1V 2V 3V:leaving,dead=1s", "remove 3"},
		{"leader leaves", "1V:leaving 2V 3V", "transfer leadership 2"},
		{"leader leaves, first is not healthy", "1V:leaving 2V:silent=1s 3V", "transfer leadership 3"},
		{"leader leaves, a standby takes over", "1V:leaving 2N", "promote 2"},
		{"leader leaves, the standby took over", "1V:leaving 2V", "transfer leadership 2"},
		{"leader leaves, last of all", "1V:leaving", ""},

		{"dead for long", "1V 2V 3V 4N:dead=72h", "remove 4"},
		{"dead for almost as long", "1V 2V 3V 4N:dead=71h", ""},
		{"dead for long, with an inbox", "1V 2V 3V 4N:dead=72h,inbox", ""},
		{"voter of three dead for long", "1V 2V 3V:dead=72h", ""},
		{"voter of five dead for long", "1V 2V 3V 4V 5V:dead=72h", ""},
		{"voter dead for long, standby not ready", "1V 2V 3V:dead=72h 4N:lag=1000", ""},
		{"third member dead for long before it voted", "1V 2N 3N:dead=72h", ""},
		{"four voters become three", "1V 2V 3V 4V", "demote 4"},
		{"dead for long, no healthy majority without", "1V 2V 3V:silent=1s 4V:dead=80h 5V:dead=80h", ""},
		{"only standby dead for long", "1V 2N:dead=72h", ""},
		{"follower dead for long", "1V 2V 3V 4V 5V 6F:dead=72h", "delete node 6"},
		{"follower dead for long, with an inbox", "1V 2V 3V 4V 5V 6F:dead=72h,inbox", ""},
		{"forgotten by gossip", "1V 2V 3V:forgotten,dead=1h", ""},
		{"forgotten by gossip for long", "1V 2V 3V 4F:forgotten,dead=72h", "delete node 4"},
		{"no demotion while a voter is silent", "1V 2V 3V 4V:silent=1s", ""},

		{"wiped", "1V 2V 3V:dead=15s 4F:name=n3,alive=15s,new", "put node 4, add nonvoter 4"},
		{"wiped, just now", "1V 2V 3V:dead=9s 4F:name=n3,alive=15s,new", ""},
		{"wiped, ready", "1V 2V 3V:dead=20s 4N:name=n3", "promote 4"},
		{"wiped, a voter again", "1V 2V 3V:dead=20s 4V:name=n3", "demote 3"},
		{"wiped, old node demoted", "1V 2V 3N:dead=20s 4V:name=n3", "remove 3"},
		{"wiped, old node removed", "1V 2V 3F:dead=20s 4V:name=n3", "delete node 3"},
		{"wiped, the new node lacks an inbox", "1V 2V 3F:dead=80h,inbox 4V:name=n3,inbox", ""},
		{"wiped, the new node is dead too", "1V 2V 3F:dead=2h,inbox 4N:name=n3,dead=1h 5V", ""},
		{"wiped, with a standby", "1V 2V 3V:dead=20s 4V:name=n3 5N", "demote 3"},
		{"wiped, and counted among five", "1V 2V 3V:dead=20s 4V:name=n3 5V", "demote 3"},
		{"wiped, same address", "1V 2V 3V:dead=15s,raft=x:1,conf=x:1 4F:name=n3,alive=15s,raft=x:1", "set address 3 3.invalid:1"},
		{"wiped of five", "1V 2V 3V 4V 5V:dead=15s 6F:name=n5,alive=15s", "add nonvoter 6"},
		{"name clash", "1V 2N 3F:name=n2,new", ""},
		{"name clash with the leader", "1V 2F:name=n1,alive=2h,new", ""},
		{"name clash of new ones", "1V 2F:name=x,alive=5s,new 3F:name=x,alive=20s,new", "put node 3, add nonvoter 3"},
		{"name passes on when its node leaves", "1V 2F:leaving 3F:name=n2,new", "put node 3, add nonvoter 3, delete node 2"},
		{"other network", "1V 2F:net=other,new", ""},
		{"other network, as yet without id", "1V 2F:net=,new", ""},

		{"address changed", "1V 2V:conf=old:1 3V", "set address 2 h2:1"},
		{"own address changed", "1V:conf=old:1 2V 3V", "set address 1 h1:1"},
		{"addresses in a chain", "1V 2V:conf=h3:1 3V:conf=old:1", "set address 2 h2:1, set address 2 2.invalid:1"},
		{"addresses in a chain, the other way", "1V 2V:conf=old:1 3V:conf=h2:1", "set address 3 h3:1, set address 3 3.invalid:1"},
		{"addresses in a ring", "1V 2V:conf=h3:1 3V:conf=h2:1", "set address 3 3.invalid:1, set address 2 2.invalid:1"},
		{"two at one address", "1V 2V 3V:raft=h2:1,conf=h3:1", ""},
		{"address of a dead server", "1V 2V:dead=5s,conf=old:1 3V", ""},
		{"no admin API yet", "1V 2N:http=,new", ""},
		{"no raft yet", "1V 2F:raft=", ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			want := []string{}
			if test.want != "" {
				want = strings.Split(test.want, ", ")
			}
			if diff := gocmp.Diff(want, steps(scene(test.scene).decide())); diff != "" {
				t.Errorf("%s: -want +got\n%s", test.scene, diff)
			}
		})
	}
}

// A leadership can last for years, so the memory must drop nodes that are no longer known anywhere.
func TestMemoryForgets(t *testing.T) {
	var m memory
	s := scene("1V 2N:dead=10s 3N:silent=10s")
	m.remember(s)
	if s.deadFor("2") == 0 || m["3"].silentSince.IsZero() {
		t.Fatalf("unexpected result: %+v", m)
	}
	if m.remember(scene("1V")); len(m) != 1 {
		t.Errorf("the memory still has %+v", m)
	}
}
