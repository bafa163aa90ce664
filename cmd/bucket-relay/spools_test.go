package main

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/view"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// An interrupt is the normal way to end --watch, so it is not a failure.
func TestSpoolsWatchSucceedsWhenInterrupted(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	requests := 0
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if requests++; requests == 3 {
			interrupt()
		}
		_, _ = w.Write([]byte(`{"spools":[{"name":"o1","kind":"outbox","queued":3,"oldest_s":75,"status":"ok"}]}`))
	}))
	defer server.Close()
	var out, err bytes.Buffer
	code := run(ctx, []string{"spools", "--watch", "--interval", "100ms", "--addr", server.URL}, streams{nil, &out, &err})
	if code != 0 || err.Len() > 0 {
		t.Errorf("exit code %d, standard error %q", code, err.String())
	}
	if n := strings.Count(out.String(), "outbox o1          3          0     0   1m15s  ok\n"); n < 2 {
		t.Errorf("shown %d times:\n%s", n, out.String())
	}
}

// spools and status print the status and the remedy that the node reports.
func TestStatusAndRemedyComeFromTheNode(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/spools": {`{"spools":[{"name":"o1","kind":"outbox","queued":1,"dead":1,"status":"stuck","reason":"the outbox has dead letters","remedy":"dead ls"}]}`},
		"GET /v1/status": {`{"name":"n1","ready":true,"status":"stuck","why":"the outbox has dead letters","remedy":"dead ls"}`},
	})
	for command, want := range map[string]string{
		"spools": `(?m)^outbox o1 .* - +stuck: the outbox has dead letters\n +remedy: dead ls$`,
		"status": `(?m)^ready    yes\nstatus   stuck: the outbox has dead letters\nremedy   dead ls$`,
	} {
		if got := f.runAt(t, command); got.code != 0 || !regexp.MustCompile(want).MatchString(got.out) {
			t.Errorf("%s: exit code %d, got\n%s", command, got.code, got.out)
		}
	}
}

func TestSpoolsOfAllNodes(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {
		`{"spools":[],"nodes":[{"name":"n1","spools":[{"name":"o1","kind":"outbox","queued":3,"oldest_s":75,"status":"ok"}]},{"name":"n2","spools":[],"error":"gone"},{"name":"n3","spools":[]}]}`,
	}})
	f.runAt(t, "spools", "--all").check(t, 0,
		"OUTBOX/INBOX  QUEUED  IN FLIGHT  DEAD  OLDEST  STATE",
		"node n1",
		"outbox o1          3          0     0   1m15s  ok",
		"node n2                                        unknown: gone",
		"node n3                                        no outbox and no inbox")
}

func TestSpoolsShowsTheAgeOfFilesInFlightAndEachRemedyOnce(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{"spools":[{"name":"o1","kind":"outbox","in_flight":2,"oldest_s":5,"status":"waiting","reason":"a is down","remedy":"start a",
		"targets":[{"collector":"a","in_flight":2,"oldest_s":5,"state":"backoff","status":"waiting","reason":"a is down","remedy":"start a"},
			{"collector":"b","state":"backoff","status":"waiting","reason":"b is down","remedy":"start b"}],
		"waiting":[{"files":1,"reason":"cluster x is unknown","sample":"f"}]}]}`}})
	f.runAt(t, "spools").check(t, 0,
		"OUTBOX/INBOX  QUEUED  IN FLIGHT  DEAD  OLDEST  STATE",
		"outbox o1          0          2     0      5s  waiting: a is down",
		"                                               remedy: start a",
		"  to a             0          2            5s  backoff: a is down",
		"  to b             0          0             -  backoff: b is down",
		"                                               remedy: start b",
		"  not queued       1                           cluster x is unknown (example file: f)")
}

func TestSpoolsShowsPools(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/spools": {`{"spools":[{"name":"o1","kind":"outbox","queued":2,
		"pools":[{"queue":"orders@","cluster":"orders","files":2,"oldest_s":5,"status":"waiting","reason":"paused"}]}]}`}})
	if got := f.runAt(t, "spools"); !regexp.MustCompile(`(?m)^  to any inbox of orders +2 +0 +5s +waiting: paused$`).MatchString(got.out) {
		t.Errorf("got\n%s", got.out)
	}
}

func TestSpoolsSortsInboxesByName(t *testing.T) {
	var got string
	for _, s := range view.InDisplayOrder([]httpapi.Spool{{Name: "d", CollectorName: "rota on shop"}, {Name: "b"}, {Name: "a"}, {Name: "e", CollectorName: "news on shop"}}) {
		got += s.Name
	}
	if got != "baed" {
		t.Errorf("got the order %s", got)
	}
}
