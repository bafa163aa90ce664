package main

import (
	"slices"
	"strings"
	"testing"
)

const (
	pausedLyon  = `{"kind":"collector","name":"lyon"}`
	sendsToLyon = `{"spools":[{"name":"o1","kind":"outbox","targets":[{"collector":"lyon","cluster":"audit"}]}]}`
)

func TestPauseWarnsIfItStopsNothing(t *testing.T) {
	for spools, want := range map[string]string{
		`{"spools":[{"name":"lyon","kind":"inbox"}]}`: "this node has no outbox",
		`{"spools":[{"name":"o1","kind":"outbox"}]}`:  "no outbox of this node sends to collector lyon",
	} {
		f := newFakeNode(t, map[string][]string{"POST /v1/pause": {pausedLyon}, "GET /v1/spools": {spools}})
		got := f.runAt(t, "pause", "collector", "lyon")
		got.check(t, 0, "collector lyon is paused")
		got.checkStderr(t, want, "on each sending node")
	}
	f := newFakeNode(t, map[string][]string{"POST /v1/pause": {pausedLyon}, "GET /v1/spools": {sendsToLyon}})
	if got := f.runAt(t, "pause", "collector", "lyon"); got.code != 0 || got.warnings() != "" {
		t.Errorf("an effective pause: %+v", got)
	}
}

func TestPauseAndResumeAcceptShortQueueNames(t *testing.T) {
	for _, queues := range []string{
		`{"queues":[]}`, // the queue has had no files yet
		`{"queues":[{"spool":"o1","queue":"audit@lyon","cluster":"audit","collector":"lyon"},{"spool":"o2","queue":"audit@lyon","cluster":"audit","collector":"lyon"}]}`,
	} {
		f := newFakeNode(t, map[string][]string{
			"GET /v1/queues": {queues}, "GET /v1/spools": {sendsToLyon}, "GET /v1/status": {`{"pauses":[{"kind":"queue","name":"audit@lyon"}]}`},
			"POST /v1/pause": {`{"kind":"queue","name":"audit@lyon"}`}, "POST /v1/resume": {""},
		})
		f.runAt(t, "pause", "queue", "lyon")
		if !slices.ContainsFunc(f.requests, func(r string) bool { return strings.HasPrefix(r, `POST /v1/pause {"kind":"queue","name":"audit@lyon"`) }) {
			t.Errorf("received %q", f.requests)
		}
		f.runAt(t, "resume", "queue", "lyon").check(t, 0, "queue audit@lyon resumed")
	}
}

func TestPauseRejectsAnUnknownKind(t *testing.T) {
	for _, command := range []string{"pause", "resume"} {
		got := newFakeNode(t, nil).runAt(t, command, "thing", "x")
		got.check(t, 1, "")
		got.checkStderr(t, `the first argument must be outbox, queue or collector, not "thing"`)
	}
}
