package main

import (
	"strings"
	"testing"
)

func TestCollectorsRemoveReportsAHandover(t *testing.T) {
	handedOver := strings.Replace(twoClusters, "id-2", "id-3", 1)
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters":                         {twoClusters, handedOver, twoClusters, handedOver, twoClusters, "503 no-leader"},
		"GET /v1/members":                          {`{"members":[]}`},
		"DELETE /v1/clusters/images/collectors/i1": {""},
	})
	f.runAt(t, "collectors", "rm", "i1").
		check(t, 0, "collector i1 passed to node id-3, which was waiting for it; do not repeat this command")
	f.runAt(t, "collectors", "rm", "i1", "--json").check(t, 0, "{", `  "handed_over_to": "id-3",`, `  "removed": "i1"`, "}")
	f.runAt(t, "collectors", "rm", "i1").checkStderr(t, "cannot determine whether collector i1 passed")
}

func TestCollectorsRemoveAndDrain(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters":                             {twoClusters},
		"DELETE /v1/clusters/images/collectors/i1":     {""},
		"POST /v1/clusters/images/collectors/i1/drain": {""},
	})
	f.runAt(t, "collectors", "rm", "i1").check(t, 0, "collector i1 is removed")
	f.runAt(t, "drain", "i1").check(t, 0, "collector i1 is draining and receives no new files")
	f.runAt(t, "drain", "i1", "--undo").check(t, 0, "collector i1 is active again")
	got := f.runAt(t, "collectors", "rm", "nobody")
	got.check(t, 1, "")
	got.checkStderr(t, `"nobody"`, "not found", "'bucket-relay collectors' lists")
	f.runAt(t, "drain", "nobody").checkStderr(t, "'bucket-relay collectors' lists")
}
