package main

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

func TestCollectorsOutputStaysCompatibleWithScripts(t *testing.T) {
	sender := `{"name":"van","node_id":"van-id","spools":[{"name":"out","kind":"outbox"}]},`
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters": {twoClusters},
		"GET /v1/members":  {`{"members":[],"sites":[` + strings.Repeat(sender, 12) + `{"name":"shop","node_id":"id-2","collectors":["i1"]}]}`},
	})
	got := f.runAt(t, "collectors")
	got.checkStderr(t, "sites that only send", "\nvan ", "and 2 more sites")
	if strings.Contains(got.out, "van") {
		t.Errorf("standard output has a line that is not a collector:\n%s", got.out)
	}
	var table, printed httpapi.Clusters
	if err := errors.Join(json.Unmarshal([]byte(twoClusters), &table), json.Unmarshal([]byte(f.runAt(t, "collectors", "--json").out), &printed)); err != nil {
		t.Fatal(err)
	}
	table.Clusters["images"].Collectors[0].NodeName = "shop"
	if diff := cmp.Diff(table, printed); diff != "" {
		t.Errorf("the JSON differs from the table (-want +got):\n%s", diff)
	}
}

func TestCollectorsRemoveReportsAHandover(t *testing.T) {
	handedOver := strings.Replace(twoClusters, "id-2", "id-3", 1)
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters":                         {twoClusters, twoClusters, handedOver, twoClusters, twoClusters, handedOver, twoClusters, twoClusters, "503 no-leader"},
		"GET /v1/members":                          {`{"members":[]}`},
		"DELETE /v1/clusters/images/collectors/i1": {""},
	})
	f.runAt(t, "collectors", "rm", "i1").
		check(t, 0, "inbox i1 passed to node id-3, which was waiting for it; do not repeat this command")
	f.runAt(t, "collectors", "rm", "i1", "--json").check(t, 0, "{", `  "handed_over_to": "id-3",`, `  "removed": "i1"`, "}")
	f.runAt(t, "collectors", "rm", "i1").checkStderr(t, "cannot determine whether inbox i1 passed")
}

func TestCollectorsRemoveWarnsOfARunningInbox(t *testing.T) {
	for state, want := range map[string]string{"active": "To only stop new files, run 'bucket-relay drain i1", "draining": "It is still draining"} {
		running := strings.Replace(twoClusters, `"active","alive":false`, `"`+state+`","alive":true`, 1)
		f := newFakeNode(t, map[string][]string{
			"GET /v1/clusters":                             {running, running, `{"index":8}`, running},
			"DELETE /v1/clusters/images/collectors/i1":     {""},
			"POST /v1/clusters/images/collectors/i1/drain": {""},
		})
		got := f.runAt(t, "collectors", "rm", "i1")
		got.check(t, 0, "inbox i1 was removed, and has registered again")
		got.checkStderr(t, "will register again", "close DIRECTORY", want)
		if isDrained := f.received("POST /v1/clusters/images/collectors/i1/drain"); isDrained != (state == "draining") {
			t.Errorf("%s: received %q", state, f.requests)
		}
	}
}

func TestCollectorsRemoveAndDrain(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters":                             {twoClusters, twoClusters, `{"index":8}`, twoClusters},
		"DELETE /v1/clusters/images/collectors/i1":     {""},
		"POST /v1/clusters/images/collectors/i1/drain": {""},
	})
	f.runAt(t, "collectors", "rm", "i1").check(t, 0, "inbox i1 is removed")
	f.runAt(t, "drain", "i1").check(t, 0, "inbox i1 is draining and receives no new files")
	f.runAt(t, "drain", "i1", "--undo").check(t, 0, "inbox i1 is active again")
	got := f.runAt(t, "collectors", "rm", "nobody")
	got.check(t, 1, "")
	got.checkStderr(t, `"nobody"`, "not found", "'bucket-relay collectors --addr "+f.url+"' lists")
	f.runAt(t, "drain", "nobody").checkStderr(t, "'bucket-relay collectors --addr "+f.url+"' lists")
}
