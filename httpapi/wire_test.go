package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// TestWireForm pins the JSON that other programs rely on.
func TestWireForm(t *testing.T) {
	t.Parallel()
	noon, contact, lag := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC), 1.5, uint64(0)
	const testID = "3f0c8a52-0a1b-4c3d-8e4f-5a6b7c8d9e0f.00c0ffee00c0ffee.2a"
	for _, c := range []struct {
		value any
		want  string
	}{
		{Status{Version: "v1", NodeID: "id", Name: "n1", Role: RoleStatic, Index: 7, Ready: true, UptimeS: 1.5},
			`{"version":"v1","node_id":"id","name":"n1","network_id":"","role":"static","leader":"","index":7,` +
				`"ready":true,"reason":"","uptime_s":1.5,"insecure":false}`},
		{Spools{Spools: []Spool{{
			Name: "/out", Kind: KindOutbox, Path: "/out", Queued: 3, InFlight: 1, Dead: 2, OldestS: 4.5,
			Targets: []Target{{Collector: "c1", Queued: 3, State: TargetBackoff, Reason: "connection refused"}},
		}}},
			`{"spools":[{"name":"/out","kind":"outbox","path":"/out","queued":3,"in_flight":1,"dead":2,"oldest_s":4.5,` +
				`"targets":[{"collector":"c1","queued":3,"in_flight":0,"oldest_s":0,"state":"backoff","reason":"connection refused"}]}]}`},
		{DeadList{Total: 1, Dead: []DeadFile{{
			ID: testID, Spool: "/out", Name: "a.json", Size: 5, Code: "too-large", Reason: "more than 4 bytes",
			At: time.Date(2026, 7, 1, 0, 0, 0, 0, time.UTC),
		}}},
			`{"dead":[{"id":"` + testID + `","spool":"/out","name":"a.json","size":5,"code":"too-large",` +
				`"reason":"more than 4 bytes","at":"2026-07-01T00:00:00Z"}],"total":1}`},
		{QueueList{Queues: []Queue{
			{Spool: "o1", Queue: "images@c1", Cluster: "images", Collector: "c1", Files: 3, AtLeast: true, OldestS: 4.5, Status: StatusOK},
			{Spool: "o1", Queue: "images@", Cluster: "images", Files: 2, OldestS: 60, Status: StatusStuck, Reason: "no collector", Remedy: "start one", Since: &noon},
		}},
			`{"queues":[{"spool":"o1","queue":"images@c1","cluster":"images","collector":"c1","files":3,"at_least":true,"oldest_s":4.5,"status":"ok"},` +
				`{"spool":"o1","queue":"images@","cluster":"images","files":2,"oldest_s":60,"status":"stuck","reason":"no collector",` +
				`"remedy":"start one","since":"2026-07-01T12:00:00Z"}]}`},
		{Members{
			Members: []Member{{
				NodeID: "id1", Name: "n1", Address: "10.0.0.1:10090", HTTP: "10.0.0.1:10088", Raft: "10.0.0.1:10089",
				State: "alive", Role: RoleLeader, Leader: true, Generation: 3,
			}, {NodeID: "id2", Name: "n2", State: "failed", Role: RoleNonvoter, Reason: "stable for 3 s of 10"}},
			Refused: []Refusal{{Name: "n9", NodeID: "id9", Address: "10.0.0.9:10090", Reason: "of another network", At: time.Unix(0, 0).UTC()}},
		},
			`{"members":[{"node_id":"id1","name":"n1","address":"10.0.0.1:10090","http":"10.0.0.1:10088",` +
				`"raft":"10.0.0.1:10089","state":"alive","role":"leader","leader":true,"generation":3},` +
				`{"node_id":"id2","name":"n2","address":"","http":"","raft":"","state":"failed","role":"nonvoter","leader":false,` +
				`"reason":"stable for 3 s of 10"}],` +
				`"refused":[{"name":"n9","node_id":"id9","address":"10.0.0.9:10090","reason":"of another network","at":"1970-01-01T00:00:00Z"}]}`},
		{Health{
			Healthy: false, Leader: "n1", Voters: 1, FailureTolerance: 0, Index: 9, Warnings: []string{"add a node"},
			Nodes: []NodeHealth{
				{NodeID: "id1", Name: "n1", State: "alive", Alive: true, Voter: true, Leader: true, Role: RoleLeader, LastContactMS: &contact, Lag: &lag},
				{NodeID: "id2", Name: "n2", State: "failed", Role: RoleFollower, Reason: "unreachable"},
			},
		},
			`{"healthy":false,"leader":"n1","voters":1,"failure_tolerance":0,"index":9,"nodes":[` +
				`{"node_id":"id1","name":"n1","state":"alive","alive":true,"voter":true,"leader":true,"role":"leader","last_contact_ms":1.5,"lag":0},` +
				`{"node_id":"id2","name":"n2","state":"failed","alive":false,"voter":false,"leader":false,"role":"follower",` +
				`"last_contact_ms":null,"lag":null,"reason":"unreachable"}],"warnings":["add a node"]}`},
		{Registered{ID: "c9", Port: 10107, Index: 12}, `{"id":"c9","port":10107,"index":12}`},
		{Probe{From: "id2", Name: "n2", Expect: 3, Members: []string{"id1"}, Version: 1}, `{"from":"id2","name":"n2","expect":3,"members":["id1"],"version":1}`},
		{ProbeAnswer{OK: true, HasState: true, NetworkID: "net", Expect: 3, Members: []string{"id1"}, Reason: "why"},
			`{"ok":true,"has_state":true,"network_id":"net","expect":3,"members":["id1"],"reason":"why"}`},
		{Registration{Node: "id1", Address: "n1.example", Port: 7, SkipPorts: []int{10100}, PortStart: 10100, External: true, Heartbeat: "10s"},
			`{"node":"id1","address":"n1.example","port":7,"skip_ports":[10100],"port_start":10100,"external":true,"heartbeat":"10s"}`},
		{NewClusters(fsm.Table{Index: 7, Clusters: map[fsm.ClusterName]fsm.Cluster{
			"cluster1": {Collectors: []fsm.Collector{{ID: "c1", Address: "127.0.0.1", Port: 10100}}},
			"keyed":    {Mode: fsm.ModeKey, Key: regexp.MustCompile(`^(\d+)-`), FailoverAfter: 30 * time.Second},
		}}, nil),
			`{"index":7,"clusters":{"cluster1":{"mode":"all","collectors":[` +
				`{"id":"c1","node":"","address":"127.0.0.1","port":10100,"state":"active","alive":true}]},` +
				`"keyed":{"mode":"key","key":"^(\\d+)-","failover_after":"30s","collectors":[]}}}`},
	} {
		if got, err := json.Marshal(c.value); err != nil || string(got) != c.want {
			t.Errorf("%T: got %v\n%s\nwant\n%s", c.value, err, got, c.want)
		}
	}
}

func TestLongListOfMistakesIsCut(t *testing.T) {
	t.Parallel()
	c := newTestClient(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		WriteProblem(w, r, Mistaken(slices.Repeat([]message.Text{message.Of("relay.yaml:1:1: no such key; remove it")}, 102)...))
	}))
	_, err := c.Reload(t.Context())
	p, ok := errors.AsType[*Problem](err)
	if !ok || !errors.Is(err, ErrInvalid) || len(p.Mistakes) != 101 || p.Mistakes[0] != "relay.yaml:1:1: no such key; remove it" || !strings.HasPrefix(p.Mistakes[100], "and 2 more") {
		t.Errorf("mistakes: %v, %+v", err, p)
	}
}
