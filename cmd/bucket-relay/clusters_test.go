package main

import "testing"

const twoClusters = `{"index":7,"clusters":{
	"images":{"mode":"key","key":"^(.)","failover_after":"167h59m59.999s","collectors":[
		{"id":"i1","node":"id-2","address":"::1","port":10100,"state":"active","alive":false}]},
	"logs":{"mode":"all","collectors":[
		{"id":"l1","node":"","address":"10.0.0.9","port":10101,"state":"draining","alive":true,"external":true}]}}}`

func TestClustersAndCollectorsTables(t *testing.T) {
	const members = `{"members":[{"node_id":"id-2","name":"n2"}]}`
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters": {twoClusters},
		"GET /v1/members":  {members, members, members, "501 static-network"},
	})
	f.runAt(t, "clusters").check(t, 0,
		`CLUSTER  MODE  KEY   INBOXES       FAILOVER`,
		`images   key   ^(.)  images on n2  never`,
		`logs     all         l1`)
	f.runAt(t, "collectors").check(t, 0,
		`INBOX         CLUSTER  ADDRESS         NODE  STATE`,
		`images on n2  images   [::1]:10100     n2    active, unreachable`,
		`l1            logs     10.0.0.9:10101        draining, separate program`)
	f.runAt(t, "collectors", "--wide").check(t, 0,
		`INBOX              CLUSTER  ADDRESS         NODE  STATE`,
		`images on n2 (i1)  images   [::1]:10100     n2    active, unreachable`,
		`l1                 logs     10.0.0.9:10101        draining, separate program`)
	// If the node cannot list the members, the table shows node ids instead of names.
	f.runAt(t, "collectors").check(t, 0,
		`INBOX  CLUSTER  ADDRESS         NODE  STATE`,
		`i1     images   [::1]:10100     id-2  active, unreachable`,
		`l1     logs     10.0.0.9:10101        draining, separate program`)
}

func TestEmptyTablesPrintAMessage(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters": {`{"index":1,"clusters":{}}`}, "GET /v1/members": {`{"members":[]}`},
	})
	f.runAt(t, "clusters").check(t, 0, "there are no clusters")
	f.runAt(t, "collectors").check(t, 0, "there are no inboxes")
}

func TestClusterSetAndRemove(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"PUT /v1/clusters/images": {""}, "DELETE /v1/clusters/images": {"", "409 conflict"}})
	f.runAt(t, "clusters", "set", "images", "--mode", "key", "--key", "^(.)", "--failover-after", "1m").
		check(t, 0, "cluster images: files with the same routing key now go to the same inbox; the pattern ^(.) finds the routing key; "+
			"a file without a receipt may go to another inbox after 1m")
	if !f.received(`PUT /v1/clusters/images {"mode":"key","key":"^(.)","failover_after":"1m0s"}`) {
		t.Errorf("received %q", f.requests)
	}
	f.runAt(t, "clusters", "rm", "images", "--json").check(t, 0, "{", `  "removed": "images"`, "}")
	got := f.runAt(t, "clusters", "rm", "images")
	got.check(t, 1, "")
	got.checkStderr(t, "the reason (conflict)")
}

func TestClustersSetAndRemove(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"PUT /v1/clusters/sales": {"{}"}, "DELETE /v1/clusters/sales": {"{}"}})
	f.runAt(t, "clusters", "set", "sales", "--mode", "one").check(t, 0, "cluster sales: each file now goes to one of its inboxes")
	f.runAt(t, "clusters", "rm", "sales").check(t, 0, "cluster sales is removed")
}

func TestClustersSetWarnsOfAClusterWithoutInboxes(t *testing.T) {
	const table = `{"clusters":{"empty":{"mode":"all"},"files":{"mode":"all","collectors":[{"id":"i1"}]}}}`
	for name, want := range map[string]string{"fiels": "cluster fiels is new and has no inboxes", "empty": "cluster empty has no inboxes", "files": ""} {
		f := newFakeNode(t, map[string][]string{"GET /v1/clusters": {table}, "PUT /v1/clusters/" + name: {""}})
		got := f.runAt(t, "clusters", "set", name, "--mode", "one", "--json")
		got.check(t, 0, "{", `  "cluster": "`+name+`"`, "}")
		got.checkStderr(t, want)
		if want == "" && got.err != "" {
			t.Errorf("unexpected warning: %s", got.err)
		}
	}
}

func TestClustersSetTellsAChosenFailoverFromTheDefault(t *testing.T) {
	for _, tc := range []struct{ flag, stored, want string }{
		{"30s", "30.001s", "may go to another inbox after 30s"},
		{"default", "30s", "waits for its inbox, unless that inbox has the option processed or worker"},
	} {
		f := newFakeNode(t, map[string][]string{"GET /v1/clusters": {twoClusters}, "PUT /v1/clusters/images": {""}})
		f.runAt(t, "clusters", "set", "images", "--failover-after", tc.flag).check(t, 0, "cluster images: a file without a receipt "+tc.want)
		if !f.received(`PUT /v1/clusters/images {"failover_after":"` + tc.stored + `"}`) {
			t.Errorf("%s is not stored as %s", tc.flag, tc.stored)
		}
	}
}

func TestClustersSetPromisesNoFailoverInModeAll(t *testing.T) {
	const none, failover = "--failover-after is saved, but has no effect in mode all", "a file without a receipt may go to another inbox after 1m"
	for _, tc := range []struct{ name, mode, want string }{
		{"images", "all", "each file now goes to all of its inboxes; " + none},
		{"logs", "one", "each file now goes to one of its inboxes; " + failover},
		{"images", "", failover},
		{"logs", "", none},
		{"new", "", none},
	} {
		f := newFakeNode(t, map[string][]string{"GET /v1/clusters": {twoClusters}, "PUT /v1/clusters/" + tc.name: {""}})
		f.runAt(t, "clusters", "set", tc.name, "--mode", tc.mode, "--failover-after", "1m").check(t, 0, "cluster "+tc.name+": "+tc.want)
	}
}

func TestClustersRemoveNamesTheInboxes(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/clusters":           {twoClusters},
		"GET /v1/members":            {`{"members":[{"node_id":"id-2","name":"n2"}]}`},
		"DELETE /v1/clusters/images": {"409 conflict"},
	})
	got := f.runAt(t, "clusters", "rm", "images")
	got.check(t, 1, "")
	got.checkStderr(t, "cluster images still has 1 inbox: images on n2 (conflict); ", "close DIRECTORY", "collectors rm images@n2")
}
