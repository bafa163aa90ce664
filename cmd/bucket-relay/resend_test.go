package main

import "testing"

// An unarchived file that enters the archive after the count would be missing from the counted period.
func TestResendKeepsThePeriodOpenForUnarchivedFiles(t *testing.T) {
	for counted, until := range map[string]string{
		`{"files":2,"until":"2026-07-02T00:00:00Z"}`:                `"until":"2026-07-02T00:00:00Z",`,
		`{"files":2,"unarchived":1,"until":"2026-07-02T00:00:00Z"}`: "",
	} {
		f := newFakeNode(t, map[string][]string{"POST /v1/resend": {counted, `{"files":2,"queued":2,"done":true}`}})
		f.runAt(t, "resend", "--since", "2026-07-01T00:00:00Z", "--yes").check(t, 0, "2 files queued")
		if !f.received(`POST /v1/resend {"since":"2026-07-01T00:00:00Z",` + until + `"progress":true}`) {
			t.Errorf("after %s: received %q", counted, f.requests)
		}
	}
}
