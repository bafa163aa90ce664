package main

import "testing"

// Removing the old network key while a voter is stopped would lock that voter out.
func TestKeyStatusCountsStoppedVoters(t *testing.T) {
	members := `{"members":[{"name":"n1","state":"alive","role":"leader","keys":["k:00000002","k:00000001"]},
		{"name":"n2","state":"left","role":"voter","keys":["k:00000001"]},{"name":"gone","state":"left","role":"follower","keys":["k:00000001"]}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/members": {members}})
	f.runAt(t, "key", "status").check(t, 1, "k:00000002  1 of 2 nodes; missing: n2", "k:00000001  2 of 2 nodes",
		"next: add the new key to the nodes that lack it, or remove the old key from the nodes that still have it, and reload")
}
