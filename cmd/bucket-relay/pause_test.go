package main

import (
	"testing"
)

func TestPauseAtAnotherNode(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"POST /v1/pause": {`{"kind":"collector","name":"i1","inbox":true,"collector_name":"files on b"}`}})
	f.runAt(t, "pause", "collector", "b", "--node", "b").check(t, 0, "inbox files on b is paused", "all senders keep their files or use other inboxes")
	if !f.received("POST /v1/pause?node=b") {
		t.Errorf("received %q", f.requests)
	}
}

func TestResumeWarnsIfAnotherPauseRemains(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"POST /v1/resume": {""},
		"GET /v1/queues": {`{"queues":[{"spool":"o1","queue":"audit@lyon","collector":"lyon",
			"status":"waiting","reason_code":"paused","reason":"paused by ops","remedy":"resume outbox o1"}]}`},
	})
	got := f.runAt(t, "resume", "collector", "lyon")
	got.check(t, 0, "inbox lyon resumed")
	got.checkStderr(t, "queue audit@lyon is still paused by ops; resume outbox o1")
}

func TestPauseRejectsAnUnknownKind(t *testing.T) {
	for _, command := range []string{"pause", "resume"} {
		got := newFakeNode(t, nil).runAt(t, command, "thing", "x")
		got.check(t, 1, "")
		got.checkStderr(t, `the first argument must be outbox, queue or collector, not "thing"`)
	}
}
