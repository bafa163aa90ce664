package main

import (
	"strings"
	"testing"
)

func TestCommandsShowRetainedFiles(t *testing.T) {
	const (
		total  = `"retained":{"files":120,"oldest_s":250,"failed":2}`
		detail = `"retained":{"files":120,"oldest_s":250,"failed":2,"failed_name":"a\n.json","failed_reason":"exit code 65","remedy":"dead ls"}`
		line   = "120 retained: 118 waiting or running, 2 failed, oldest 4m10s"
	)
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"name":"n1","ready":true,"status":"ok"}`},
		"GET /v1/spools": {`{"spools":[{"name":"o1","kind":"outbox","path":"/out","status":"ok",` + total + `,
			"targets":[{"collector":"k1","state":"ok","unprotected":"same machine",` + detail + `}]},
			{"name":"k1","kind":"inbox","status":"ok","inbox":{"acknowledge":"processed","unprotected":{"files":3,"senders":["a","b"]}}}]}`},
		"GET /v1/queues": {`{"queues":[{"spool":"o1","queue":"c@k1","status":"ok",` + detail + `}]}`},
		"GET /v1/sites":  {`{"sites":[{"name":"shop-1","version":"0.13.0","status":"ok",` + total + `}]}`},
	})
	for command, fragments := range map[string][]string{
		"spools": {line + ` (a\n.json: exit code 65)`, "remedy: dead ls", "unprotected: same machine", "acknowledges processed files",
			"unprotected: 3 files came from senders that retain nothing, such as a, b"},
		"queue ls":         {line + ` (a\n.json: exit code 65)`, "remedy: dead ls"},
		"sites --problems": {"shop-1", line},
		"status --check":   {"OK - n1: 0 files queued; " + line + " | queued=0;"},
	} {
		got := f.runAt(t, strings.Fields(command)...)
		for _, want := range fragments {
			if got.code != 0 || !strings.Contains(got.out, want) {
				t.Errorf("%s: exit code %d, want %q in\n%s%s", command, got.code, want, got.out, got.err)
			}
		}
	}

	got := f.runAt(t, "leave")
	got.check(t, 1, "")
	got.checkStderr(t, "outbox o1 (/out) holds the second copy of 120 files that are delivered and not processed", "--force")
}

func TestStatusCheckWarnsOfRetainedFilesNearALimit(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"name":"n1","status":"waiting"}`}, "GET /v1/queues": {`{}`},
		"GET /v1/spools": {`{"spools":[{"name":"out","kind":"outbox","status":"waiting","reason_code":"retained","reason":"half","remedy":"start it"}]}`},
		"GET /v1/problems": {`{"problems":[{"severity":"warning","kind":"outbox","name":"out",
			"status":"waiting","reason_code":"retained","reason":"half","remedy":"start it"}]}`},
	})
	f.runAt(t, "status", "--check").check(t, 1, "BUCKET-RELAY WARNING - n1: outbox out: half | queued=0;;;0 oldest=0s;900;;0 dead=0;;;0", "remedy: start it")
}
