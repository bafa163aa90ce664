package main

import (
	"strings"
	"testing"
)

func TestVerifyPrintsEachInbox(t *testing.T) {
	const state = `{"done":true,"directories":[{"path":"/out","outcome":"delivered"},
		{"path":"/srv/A","copied":true,"outcome":"failed","verification":{"stage":"done","inboxes":[
		{"queue":"files@1","node":"b","files":1271,"identical":1009,"replaces":true,"different":{"missing":261,"differs":1},
		 "differences":[{"kind":"differs","path":"a\u001b"},{"kind":"missing","path":"b"}]},
		{"queue":"files@2","node":"c","files":1271,"error":"it is numbered"},{"queue":"pool@","error":"it is shared"}]}}]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{}`}, "POST /v1/wait": {strings.ReplaceAll(state, "\n", "")}})
	f.runAt(t, "wait", "--verify").check(t, 1,
		"/out: 0 files to go; 0 delivered since the outbox was opened",
		"  not verified, because an outbox keeps no files",
		"/srv/A: 1,009 of 1,271 files are identical on b",
		"  missing: b",
		`  differs: a\x1b`,
		"  and 260 more",
		"  note: if other senders use this inbox, a missing file may be there as another sender's file, which --repair overwrites only in an inbox with `replace`, or with `tree` before version 0.13.0",
		"/srv/A: not verified on c: it is numbered",
		"/srv/A: not verified in the cluster pool: it is shared")
}
