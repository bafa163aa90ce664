package main

import (
	"fmt"
	"strings"
	"testing"
)

const copiedSpool = `{"name":"lab","kind":"outbox","copy":{"path":"/lab"},"options":["subdirectories"],"clusters":["runs"],
	"targets":[{"collector":"runs-1","cluster":"runs","collector_name":"runs on hub"}],
	"account":{"delivered":4,"to_go":2,"left_out":3,"delivered_bytes":1024,"to_go_bytes":3072,"sent_bytes":512,"bytes_per_s":3,"left_s":890},
	"left_out":[{"kind":"hidden","entries":3,"sample":".env"}]}`

const copiedProgress = "4 of 6 files delivered, 1.5 of 4.0 KiB, 3 B/s, about 15m left"

func TestStatusListsTheDirectories(t *testing.T) {
	newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"ready":true}`},
		"GET /v1/spools": {`{"spools":[` + copiedSpool + `,
			{"kind":"outbox","path":"/out\n","clusters":["a","b","c","d"],"account":{"delivered":7,"failed":1}},
			{"kind":"outbox","path":"/any","account":{"delivered":2},"targets":[{"collector":"k1","cluster":"c"}]},
			{"kind":"outbox","path":"/closed","closed":true,"queued":1},
			{"kind":"outbox","path":"/missing","state":"no disk"},
			{"kind":"inbox","path":"/in","options":["replace"],"in_flight":1,"inbox":{"cluster":"prices","address":"hub:10100"}}]}`},
	}).runAt(t, "status").check(t, 0,
		"ready    yes",
		"up for   0s",
		"copy     /lab -> runs on hub   (subdirectories)",
		"         "+copiedProgress,
		"         3 left out: 3 hidden (.env)",
		`outbox   /out\n -> a, b, c and 1 more cluster`,
		"         0 files to go, 1 failed; 7 delivered since the outbox was opened",
		"outbox   /any -> c (1 inbox)",
		"         0 files to go; 2 delivered since the outbox was opened",
		"outbox   /closed",
		"         closed with 1 unsent file",
		"outbox   /missing",
		"         not open",
		"inbox    /in <- prices   (replace)   1 arriving")
}

func TestStatusWarnsOfMissingDirectories(t *testing.T) {
	got := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"ready":true,"warnings":["old"]}`}, "GET /v1/problems": {"503 unavailable"},
	}).runAt(t, "status")
	got.check(t, 0, "ready    yes", "up for   0s", "warning  old")
	got.checkStderr(t, "cannot list the directories", "cannot list the problems")
}

func TestStatusDoesNotRepeatItsOwnLines(t *testing.T) {
	got := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"reason":"no table","status":"waiting","why":"no table","needs_restart":["gossip"],
			"pauses":[{"kind":"outbox","name":"lab"}],"expectations":[{"name":"sales","state":"missing","reason":"no file"}]}`},
		"GET /v1/problems": {`{"problems":[{"kind":"node","reason":"no table","remedy":"check the link"},{"kind":"node","reason":"changed: gossip","detail":{"cause":"restart"}},
			{"kind":"outbox","name":"lab","reason_code":"paused"},{"kind":"expect","name":"sales","reason":"no file"}]}`},
	}).runAt(t, "status")
	for _, text := range []string{"no table", "check the link", "gossip", "lab", "no file"} {
		if got.code != 1 || strings.Count(got.out, text) != 1 {
			t.Errorf("want %q once, got %+v", text, got)
		}
	}
}

func TestLostMemberIsDownAndHasOneRemedy(t *testing.T) {
	const (
		problems = `"problems":[
			{"severity":"warning","kind":"member","name":"n2","status":"waiting","reason_code":"absent","reason":"member n2 is down since noon","remedy":"start n2"},
			{"severity":"warning","kind":"network","status":"waiting","reason":"no spare voter","remedy":"start n2"},
			{"severity":"notice","kind":"queue","status":"waiting","reason":"refused","remedy":"move the files"}]`
		warnings = `"warnings":["member n2 is down since noon; start n2","no spare voter; start n2"]`
	)
	for _, state := range []string{"failed", "left"} {
		f := newFakeNode(t, map[string][]string{
			"GET /v1/status": {`{"ready":true,"network_id":"net","status":"waiting","source":"node","reason_code":"absent",
				"why":"member n2 is down since noon","remedy":"start n2",` + warnings + `}`},
			"GET /v1/problems": {`{` + problems + `}`},
			"GET /v1/health":   {`{"nodes":[{"name":"n2","state":"` + state + `","reason":"down since noon"}],` + warnings + `,` + problems + `}`},
			"GET /v1/members":  {`{"members":[{"name":"n2","state":"` + state + `","reason":"down since noon; start n2"}]}`},
		})
		for command, own := range map[string]string{"status": "move the files", "health": "1 member is down", "members": "n2    down"} {
			got := f.runAt(t, command).out
			for text, want := range map[string]int{"start n2": 1, "since noon": 1, own: 1, state: 0} {
				if strings.Count(got, text) != want {
					t.Errorf("%s: want %q %d times, got\n%s", command, text, want, got)
				}
			}
		}
		if got := f.runAt(t, "members", "--json").out; !strings.Contains(got, state) {
			t.Errorf("got %s", got)
		}
	}
}

func TestHubShowsTheAccountOfASite(t *testing.T) {
	const site = `{"name":"a","spools":[` + copiedSpool + `]}`
	f := newFakeNode(t, map[string][]string{"GET /v1/sites": {`{"sites":[` + site + `]}`}, "GET /v1/spools": {`{"nodes":[` + site + `]}`}})
	for _, got := range []outcome{f.runAt(t, "sites"), f.runAt(t, "spools", "--all")} {
		if !strings.Contains(got.out, copiedProgress) || !strings.Contains(got.out, "left out") {
			t.Errorf("got %+v", got)
		}
	}
}

func TestWaitFailsWithoutAFinalState(t *testing.T) {
	for response, want := range map[string]string{
		"404 not-found": "not-found", `{"directories":[{"outcome":"pending"}]}`: "the node has stopped",
	} {
		got := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{}`}, "POST /v1/wait": {response}}).runAt(t, "wait", "--json")
		got.checkStderr(t, want)
		if got.code != 1 || !strings.Contains(got.out, `"ok": false`) {
			t.Errorf("got %+v", got)
		}
	}
}

func TestEachRemedyIsPrintedOnce(t *testing.T) {
	outbox := func(name, argument string) string {
		return fmt.Sprintf(`{"kind":"outbox","name":%[1]q,"path":%[1]q,"status":"stuck","outcome":"failed","reason":"dead letters",
			"remedy":"retry %[2]s","detail":{"remedy":[{"step":{"command":"retry","args":[{"id":%[2]q}]}}]},
			"left_out":[{"kind":"needs-tree","entries":1,"remedy":"add tree"}]}`, name, argument)
	}
	all := "[" + strings.Join([]string{outbox("/a", "/a"), outbox("/b", "/b"), outbox("/c", "other"), outbox("/d", "other")}, ",") + "]"
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status":   {`{"source":"outbox","status":"stuck","remedy":"retry /a"}`},
		"GET /v1/spools":   {`{"spools":` + all + `}`},
		"GET /v1/problems": {`{"problems":` + all + `}`},
		"GET /v1/health":   {`{"problems":` + all + `}`},
		"POST /v1/wait":    {`{"done":true,"directories":` + strings.ReplaceAll(all, "\n", "") + `}`},
	})
	for command, leftOut := range map[string]int{"status": 1, "wait": 1, "health": 0} {
		got := f.runAt(t, command)
		for text, want := range map[string]int{"retry /a": 1, "retry /b": 0, "with /b in place of /a": 1, "retry other": 1, "add tree": leftOut} {
			if strings.Count(got.out+got.err, text) != want {
				t.Errorf("%s: want %q %d times, got %+v", command, text, want, got)
			}
		}
	}
}

func TestStatusOfAHubPointsToItsSites(t *testing.T) {
	newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"ready":true,"status":"ok"}`},
		"GET /v1/problems": {`{"problems":[{"severity":"critical","kind":"site","name":"a","reason":"disk full"},` +
			`{"severity":"critical","kind":"site","name":"orders.n2-1","host":"n2","reason":"no program"}]}`},
	}).runAt(t, "status").check(t, 0,
		"ready    yes",
		"status   ok",
		"sites    1 site has a problem (see below); the status above does not cover sites",
		"workers  1 worker has a problem (see below); the status above does not cover workers",
		"up for   0s",
		"critical site a: disk full",
		"critical worker orders.n2-1 on n2: no program")
}

func TestStatusExplainsEachWaitOnce(t *testing.T) {
	newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"ready":true}`},
		"GET /v1/spools": {`{"spools":[{"kind":"outbox","copy":{"path":"/lab"},"account":{"to_go":2},"waiting":[
			{"status":"ok","files":1,"reason":"is sent last","sample":"DONE"},
			{"status":"ok","files":1,"reason":"is excluded","left_out":true},
			{"status":"waiting","files":1,"reason":"is a listed problem"}]}]}`},
	}).runAt(t, "status").check(t, 0,
		"ready    yes",
		"up for   0s",
		"copy     /lab",
		"         0 of 2 files delivered, 0 of 0 B",
		"         1 not queued yet: is sent last (example file: DONE)")
}
