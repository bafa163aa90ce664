package main

import "testing"

func TestLeaderTransferPrintsTheNewLeader(t *testing.T) {
	const one = `{"members":[{"node_id":"id-1","name":"n1","leader":true},{"node_id":"id-2","name":"n2"}]}`
	const none = `{"members":[{"node_id":"id-1","name":"n1"},{"node_id":"id-2","name":"n2"}]}`
	const two = `{"members":[{"node_id":"id-1","name":"n1"},{"node_id":"id-2","name":"n2","leader":true}]}`
	for name, c := range map[string]struct {
		args []string
		seen []string
	}{
		"to any":             {nil, []string{one, one, none, two}},
		"by name":            {[]string{"--to", "N2"}, []string{one, none, two}},
		"by id":              {[]string{"--to", "id-2"}, []string{one, one, two}},
		"already the leader": {[]string{"--to", "n2"}, []string{two}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeNode(t, map[string][]string{"GET /v1/members": c.seen, "POST /v1/leader/transfer": {""}})
			f.runAt(t, append([]string{"leader", "transfer"}, c.args...)...).check(t, 0, "node n2 is now the leader")
		})
	}
	f := newFakeNode(t, map[string][]string{"GET /v1/members": {one}, "POST /v1/leader/transfer": {"503 no-quorum"}})
	got := f.runAt(t, "leader", "transfer")
	got.check(t, 1, "")
	got.checkStderr(t, "(no-quorum)")
}
