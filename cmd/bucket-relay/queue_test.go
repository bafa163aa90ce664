package main

import (
	"strings"
	"testing"
)

const someQueues = `{"queues":[
	{"spool":"o1","queue":"x@c1","cluster":"x","collector":"c1","files":3,"oldest_s":75,"status":"ok"},
	{"spool":"o1","queue":"x@","cluster":"x","files":0,"oldest_s":0,"status":"waiting","reason":"c2 is full"},
	{"spool":"o1","queue":"x@gone","cluster":"x","collector":"gone","files":12,"at_least":true,"oldest_s":90000,"status":"stuck",
		"reason":"not in the table\u001b[2J","remedy":"bucket-relay queue move x@gone"},
	{"spool":"o2","queue":"y@both","cluster":"y","collector":"both","files":1,"oldest_s":1,"status":"ok"},
	{"spool":"o1","queue":"y@both","cluster":"y","collector":"both","files":1,"oldest_s":1,"status":"ok"}]}`

func TestQueueListShowsStuckQueuesFirst(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}})
	f.runAt(t, "queue", "ls").check(t, 0,
		`QUEUE   OUTBOX  FILES  OLDEST  STATE`,
		`x@gone  o1        12+    1d1h  stuck: not in the table\x1b[2J`,
		`                               remedy: bucket-relay queue move x@gone`,
		`x@      o1          0       -  waiting: c2 is full`,
		`x@c1    o1          3   1m15s  ok`,
		`y@both  o1          1      1s  ok`,
		`y@both  o2          1      1s  ok`)
	f.runAt(t, "queue", "ls", "--outbox", "o2").check(t, 0,
		`QUEUE   OUTBOX  FILES  OLDEST  STATE`,
		`y@both  o2          1      1s  ok`)
	f.runAt(t, "queue", "ls", "--outbox", "o3").check(t, 0, "there are no queues in an outbox named o3 on this node")
	if got := f.runAt(t, "queue", "ls", "--json"); got.code != 0 || !strings.Contains(got.out, `"remedy": "bucket-relay queue move x@gone"`) {
		t.Errorf("as JSON: %+v", got)
	}
}

const counted = `{"files":12,"time":"2026-07-01T12:00:00Z"}`

func TestQueueMove(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/queues": {someQueues}, "POST /v1/queues/move": {counted, counted, `{"files":12}`, counted, `{"files":9,"left":3}`},
	})
	f.runAt(t, "queue", "move", "gone", "--dry-run").check(t, 0,
		"this would move 12 files of queue x@gone in outbox o1, the oldest 1d1h old")
	got := f.runAt(t, "queue", "move", "gone", "--to", "c1")
	got.check(t, 0, "12 files moved")
	got.checkStderr(t, "about to move 12 files of queue x@gone in outbox o1 to x@c1, the oldest 1d1h old")
	// Files that arrive after the count are not affected.
	if !f.received(`POST /v1/queues/move {"spool":"o1","queue":"x@gone","to":"x@c1","before":"2026-07-01T12:00:00Z"}`) {
		t.Errorf("received %q", f.requests)
	}
	got = f.runAt(t, "queue", "move", "x@gone")
	got.check(t, 1, "9 files moved")
	got.checkStderr(t, "3 files stayed", "run the command again", "use --to")
	if !f.received(`POST /v1/queues/move {"spool":"o1","queue":"x@gone","before":"2026-07-01T12:00:00Z"}`) {
		t.Errorf("received %q", f.requests)
	}
}

func TestQueueDropRequiresConfirmation(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}, "POST /v1/queues/drop": {counted, counted, `{"files":12}`}})
	got := f.runAt(t, "queue", "drop", "x@gone")
	got.check(t, 2, "")
	got.checkStderr(t, "this would permanently drop 12 files of queue x@gone in outbox o1 on this node, the oldest 1d1h old; add --yes")
	if len(f.responses["POST /v1/queues/drop"]) != 2 {
		t.Errorf("received %q", f.requests)
	}
	f.runAt(t, "queue", "drop", "x@gone", "--yes", "--json").check(t, 0, "{", `  "files": 12`, "}")

	// An empty queue needs no confirmation, so the command must not drop files that arrive later.
	f = newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}, "POST /v1/queues/drop": {`{"files":0}`, `{"files":12}`}})
	f.runAt(t, "queue", "drop", "x@gone").check(t, 0, "0 files dropped permanently")
}

func TestQueueRejectsAmbiguousAndUnknownNames(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}, "POST /v1/queues/move": {counted}})
	for _, tc := range []struct {
		args   []string
		code   int
		stderr string
	}{
		{[]string{"x"}, 2, `"x" matches 3 queues, such as x@ and x@c1; give the full name`},
		{[]string{"both"}, 2, "2 outboxes have a queue y@both; select one, for example with --outbox"},
		{[]string{"nobody"}, 1, `there is no queue "nobody"`},
		{[]string{"y@c1"}, 1, `there is no queue "y@c1"`},
		{[]string{""}, 1, `there is no queue ""`},
		{[]string{"x@c1", "--outbox", "o2"}, 1, `there is no queue "x@c1"`},
		{[]string{"c1", "--to", "@c2"}, 2, "want an inbox of cluster x, CLUSTER@INBOX or CLUSTER@"},
		{[]string{"c1", "--to", ""}, 2, "want an inbox"}, // an unset variable in a script
		{nil, 2, "got 0 arguments; usage: bucket-relay queue move "},
	} {
		got := f.runAt(t, append([]string{"queue", "move"}, tc.args...)...)
		got.check(t, tc.code, "")
		got.checkStderr(t, tc.stderr)
	}
	f.runAt(t, "queue", "move", "both", "--outbox", "o2", "--dry-run").check(t, 0,
		"this would move 12 files of queue y@both in outbox o2, the oldest 1s old")
	f.runAt(t, "queue", "move", "x@", "--dry-run").check(t, 0, "this would move 12 files of queue x@ in outbox o1")
}

func TestQueueMoveAcceptsShortTargets(t *testing.T) {
	for to, want := range map[string]string{"c2": "x@c2", "y": "x@y", "y@both": "y@both", "y@": "y@"} {
		f := newFakeNode(t, map[string][]string{"GET /v1/queues": {someQueues}, "POST /v1/queues/move": {counted}})
		f.runAt(t, "queue", "move", "gone", "--to", to).check(t, 0, "12 files moved")
		if !f.received(`POST /v1/queues/move {"spool":"o1","queue":"x@gone","to":"` + want + `","before":"2026-07-01T12:00:00Z"}`) {
			t.Errorf("--to %s: asked %q", to, f.requests)
		}
	}
}

func TestNodesWithoutQueues(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {"501 no-queues"}})
	got := f.runAt(t, "queue", "drop", "x", "--yes")
	got.check(t, 1, "")
	got.checkStderr(t, "the reason (no-queues)")
}

func TestQueueChangesReportDeliveredFiles(t *testing.T) {
	const changed = `{"files":12,"delivered":5}`
	f := newFakeNode(t, map[string][]string{
		"GET /v1/queues": {someQueues}, "POST /v1/queues/move": {changed, changed}, "POST /v1/queues/drop": {changed, changed},
	})
	got := f.runAt(t, "queue", "move", "gone")
	got.check(t, 0, "12 files moved, 5 of them already delivered")
	got.checkStderr(t, "this includes 5 files that the inbox has received", "flagged as possible duplicates")
	got = f.runAt(t, "queue", "drop", "gone", "--yes")
	got.check(t, 0, "12 files dropped permanently, 5 of them already delivered")
	got.checkStderr(t, "this outbox has the last copy")
}

func TestQueueNamesTheStandInOfItsFiles(t *testing.T) {
	const queues = `{"queues":[{"spool":"o1","queue":"x@gone","cluster":"x","collector":"gone","status":"ok",` +
		`"retained":{"files":12,"at_stand_ins":12,"stand_ins":"collector x on m2"}}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {queues}, "POST /v1/queues/move": {`{"files":0,"at_stand_ins":12}`}})
	if got := f.runAt(t, "queue", "ls"); !strings.Contains(got.out, "; 12 failed over to collector x on m2") {
		t.Errorf("queue ls printed %q", got.out)
	}
	got := f.runAt(t, "queue", "move", "gone")
	got.check(t, 0, "0 files moved")
	got.checkStderr(t, "no move is needed for 12 files that have failed over to collector x on m2")
}

func TestMovesBetweenWorkersAreNoFailures(t *testing.T) {
	const queues = `{"queues":[{"spool":"o1","queue":"x@a","cluster":"x","collector":"a","status":"ok",` +
		`"retained":{"files":12,"at_stand_ins":3,"stand_ins":"inbox x on b","at_workers":true}}]}`
	const steps = `{"steps":[{"step":"moved","worker":true,"queue":"x@a","collector_name":"x on a","to":"x@b","to_name":"x on b"},` +
		`{"step":"withdrawn","queue":"x@a","collector_name":"x on a"}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/queues": {queues}, "GET /v1/trace": {steps}})
	got := f.runAt(t, "queue", "ls").out + f.runAt(t, "trace", "job").out
	for _, want := range []string{"; 3 moved to inbox x on b", "was moved from inbox x on a to x on b", "was withdrawn from inbox x on a"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
}
