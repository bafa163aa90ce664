package main

import (
	"net/url"
	"strings"
	"testing"
)

func TestTraceDescribesEachStep(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/trace": {`{"steps":[
		{"at":"2026-07-01T12:00:00Z","node":"n1","step":"taken","name":"a\n\u001b[31m.json","spool":"out"},
		{"at":"2026-07-01T12:00:01Z","node":"n1","step":"moved","name":"a","queue":"c@c1","to":"c@","reason":"it was away"},
		{"at":"2026-07-01T12:00:02Z","node":"n1","step":"delivered","name":"a","published_as":"a~2","queue":"c@c2","peer":"n2","attempts":3,"reason":"busy","possible_duplicate":true},
		{"at":"2026-07-01T12:00:03Z","node":"n1","step":"vanished","name":"a","queue":"c@c3"},
		{"at":"2026-07-01T12:00:04Z","node":"n9","step":"beamed","name":"a","reason":"of a later version"},
		{"now":true,"node":"n1","step":"tried","name":"a","queue":"c@c1","attempts":2,"reason":"its command runs"},
		{"at":"2026-07-01T12:00:00Z","now":true,"node":"n1","step":"waiting","name":"a","spool":"out","queue":"c@","remedy":"start one"}],
		"nodes":[{"name":"n1","since":"2026-06-01T00:00:00Z","missed":7,"more":true},{"name":"n3","error":"it does not answer in time"}]}`}})
	got := f.runAt(t, "trace", "a&b=c #1.json")
	got.check(t, 0,
		`TIME (UTC)               NODE  FILE              WHAT HAPPENED`,
		`2026-07-01 12:00:00.000  n1    a\n\x1b[31m.json  was taken from outbox out`,
		`2026-07-01 12:00:01.000  n1    a                 was moved from queue c@c1 to c@: it was away`,
		`2026-07-01 12:00:02.000  n1    a                 was delivered to inbox c2 on n2 as a~2 after 3 attempts; last error: busy; possible duplicate: it may have been published before`,
		`2026-07-01 12:00:03.000  n1    a                 disappeared from queue c@c3 for an unknown reason`,
		`2026-07-01 12:00:04.000  n9    a                 beamed: of a later version`,
		`now                      n1    a                 was taken from inbox c1 by 'bucket-relay each': its command runs (2 attempts)`,
		`now                      n1    a                 is waiting in outbox out for any inbox of cluster c since 2026-07-01 12:00:00: queued for sending`,
		`                                                 remedy: start one`)
	got.checkStderr(t, "n1 failed to record 7 events\n", "n1 has older events that are not shown\n", "no results from n3: it does not answer in time\n")
	if !f.received("GET /v1/trace?name=" + url.QueryEscape("a&b=c #1.json")) {
		t.Errorf("received %q", f.requests)
	}
}

func TestTraceToAThousandSitesIsShort(t *testing.T) {
	nodes := strings.Repeat(`{"name":"shop","error":"not queried"},`, 1000)
	f := newFakeNode(t, map[string][]string{"GET /v1/trace": {`{"steps":[{"node":"n1","step":"taken","name":"a"}],
		"nodes":[` + nodes + `{"name":"n1","more":true}],"sites":[{"name":"shop","status":"ok"}],"more_sites":999}`}})
	got := f.runAt(t, "trace", "a")
	got.checkStderr(t, "results from 990 more nodes", "n1 has older events", "and 999 more sites")
	if all := got.out + got.err; strings.Count(all, "\n") > 20 || strings.Contains(got.out, "shop") {
		t.Errorf("got\n%s", all)
	}
}

func TestTraceExitCodesMatchGrep(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/trace": {`{"steps":[],"nodes":[{"name":"n1","since":"2026-06-01T00:00:00Z"},{"name":"n2"}]}`, "404 not-found"}})
	got := f.runAt(t, "trace", "a\xff\n.json")
	got.check(t, 1, "")
	got.checkStderr(t, `no responding node has a record of a\xff\n.json`+"\n", "n1 has history since 2026-06-01 00:00 UTC\n", "n2 has no history\n")
	f.runAt(t, "trace", "").check(t, 2, "")
	got = f.runAt(t, "trace", "a")
	got.check(t, 2, "")
	got.checkStderr(t, "not-found")
}
