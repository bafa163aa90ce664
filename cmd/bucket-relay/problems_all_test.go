package main

import (
	"encoding/json"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

const problemsOfAll = `{"problems":[
	{"severity":"critical","kind":"outbox","name":"out","node":"n2","status":"stuck","reason":"it is full","remedy":"free space"},
	{"severity":"warning","kind":"member","name":"n3","node":"n3","status":"waiting","reason":"did not respond in time"}],
	"nodes":[{"name":"n1"},{"name":"n2"},{"name":"n3","error":"did not respond in time"}]}`

func TestHealthListsTheProblemsOfAllNodes(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/health": {`{"healthy":true,"leader":"n1","voters":3,"failure_tolerance":1}`}, "GET /v1/problems": {problemsOfAll}})
	f.runAt(t, "health").check(t, 0,
		"leader n1, 3 voters: can lose 1 more node",
		"critical: n2: outbox out: it is full; free space",
		"warning: n3: did not respond in time",
		"unknown: the problems of n3, which did not respond")
	var doc struct {
		httpapi.Health
		Surveyed []httpapi.SurveyedNode
	}
	got := f.runAt(t, "health", "--json")
	if err := json.Unmarshal([]byte(got.out), &doc); err != nil || !doc.Healthy || len(doc.Problems) != 2 || len(doc.Surveyed) != 3 {
		t.Errorf("got %+v, %v", got, err)
	}
	if !f.received("GET /v1/problems?all") {
		t.Error("the command did not ask for all nodes")
	}
}

func TestCheckOfAllNodes(t *testing.T) {
	for name, c := range map[string]struct {
		list string
		code int
		want []string
	}{
		"ok": {`{"problems":[],"nodes":[{"name":"n1","backlog":{"files":2}},{"name":"n2","backlog":{"files":3}},{"name":"x","error":"static","skipped":true}]}`, 0, []string{
			"BUCKET-RELAY OK - the network: 5 files queued | queued=5;;;0 oldest=0s;900;;0 dead=0;;;0",
			"unknown: the problems of x, which cannot be queried from here",
		}},
		"late file": {`{"problems":[],"nodes":[{"name":"n1","backlog":{"files":1,"oldest_s":5}},{"name":"n2","backlog":{"files":1,"oldest_s":1200,"where":"the outbox out","why":"no route","remedy":"add one"}}]}`, 1, []string{
			"BUCKET-RELAY WARNING - n2: a file has waited for 20m in the outbox out: no route | queued=2;;;0 oldest=1200s;900;;0 dead=0;;;0",
			"remedy: add one",
		}},
		"stuck": {problemsOfAll, 2, []string{
			"BUCKET-RELAY CRITICAL - n2 is stuck: outbox out: it is full | queued=0;;;0 oldest=0s;900;;0 dead=0;;;0",
			"remedy: free space",
			"warning: n3: did not respond in time",
			"unknown: the problems of n3, which did not respond",
		}},
	} {
		t.Run(name, func(t *testing.T) {
			newFakeNode(t, map[string][]string{"GET /v1/problems": {c.list}}).runAt(t, "status", "--check", "--all").check(t, c.code, c.want...)
		})
	}
}
