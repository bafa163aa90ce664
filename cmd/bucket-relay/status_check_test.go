package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

func TestStatusCheck(t *testing.T) {
	const (
		ok      = `{"problems":[]}`
		waiting = `{"problems":[{"severity":"notice","kind":"node","name":"n1","status":"waiting","reason":"c1 is unreachable"}]}`
		stuck   = `{"problems":[{"severity":"critical","kind":"node","name":"n1","status":"stuck","reason":"file a|b=1\nc","remedy":"rm a|b"}]}`
		spools  = `{"spools":[{"name":"out","kind":"outbox","queued":3,"oldest_s":99999,"waiting":[{"reason":"filtered","files":1,"status":"ok","since":"2020-01-01T00:00:00Z"}]}]}`
	)
	queue := func(oldestS, lateS int) string {
		return fmt.Sprintf(`{"queues":[{"spool":"out","queue":"a@c1","oldest_s":%d,"late_s":%d,"status":"waiting","reason":"c1 is unreachable","remedy":"start it"}]}`, oldestS, lateS)
	}
	for name, tc := range map[string]struct {
		problems, queues, warnAfter string
		code                        int
		want                        []string
	}{
		"filtered files are not late": {ok, `{}`, "15m", 0, []string{"BUCKET-RELAY OK - n1: 3 files queued | queued=3;;;0 oldest=0s;900;;0 dead=0;;;0"}},
		"young backlog": {waiting, queue(900, 900), "15m", 0, []string{
			"BUCKET-RELAY OK - n1: 3 files queued; waiting: c1 is unreachable | queued=3;;;0 oldest=900s;900;;0 dead=0;;;0"}},
		"paused or outside the send window": {ok, queue(9999, 0), "15m", 0, []string{"BUCKET-RELAY OK - n1: 3 files queued | queued=3;;;0 oldest=0s;900;;0 dead=0;;;0"}},
		"old backlog": {waiting, queue(61, 61), "1m", 1, []string{
			"BUCKET-RELAY WARNING - n1: a file has waited for 1m1s in the queue a@c1 of the outbox out: c1 is unreachable | queued=3;;;0 oldest=61s;60;;0 dead=0;;;0",
			"remedy: start it"}},
		"stuck, with a name that looks like output": {stuck, queue(61, 61), "1m", 2, []string{
			`BUCKET-RELAY CRITICAL - n1 is stuck: file a¦b=1\nc | queued=3;;;0 oldest=61s;60;;0 dead=0;;;0`, "remedy: rm a¦b"}},
		"no token": {"401 no-token", `{}`, "1m", 3, []string{"BUCKET-RELAY UNKNOWN - the reason (no-token)", "remedy: " + credentials.TokenHint}},
		"bad flag": {ok, `{}`, "soon", 3, []string{`BUCKET-RELAY UNKNOWN - --warn-after "soon": want a duration of at least 1s, such as 15m or 2d`}},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFakeNode(t, map[string][]string{
				"GET /v1/status": {`{"name":"n1"}`}, "GET /v1/problems": {tc.problems}, "GET /v1/spools": {spools}, "GET /v1/queues": {tc.queues},
			})
			f.runAt(t, "status", "--check", "--warn-after", tc.warnAfter).check(t, tc.code, tc.want...)
		})
	}
}

func TestStatusCheckCountsFilesThatWaitForATable(t *testing.T) {
	since := time.Now().Add(-time.Hour).Format(time.RFC3339)
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"name":"n1","status":"waiting"}`}, "GET /v1/queues": {`{}`},
		"GET /v1/spools": {`{"spools":[{"name":"out","kind":"outbox","waiting":[{"reason":"no table","status":"waiting","since":"` + since + `"}]}]}`},
	})
	if got := f.runAt(t, "status", "--check", "--json"); got.code != 1 || !strings.Contains(got.out, `"state": "WARNING"`) {
		t.Errorf("got %+v", got)
	}
}

func TestStatusCheckCountsFilesThatWaitForEach(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"name":"n1","status":"waiting"}`}, "GET /v1/queues": {`{}`},
		"GET /v1/spools": {`{"spools":[{"name":"k1","kind":"inbox","status":"waiting","reason":"s3 is unreachable","remedy":"start it","each":{"backlog":3,"backlog_s":61}}]}`},
	})
	f.runAt(t, "status", "--check", "--warn-after", "1m").check(t, 1,
		"BUCKET-RELAY WARNING - n1: a file has waited for 1m1s in the inbox k1: s3 is unreachable | queued=3;;;0 oldest=61s;60;;0 dead=0;;;0", "remedy: start it")
}

func TestStatusCheckWarnsOfASlowWorkerOnlyInAPoolOrOnRequest(t *testing.T) {
	const data = " | queued=0;;;0 oldest=0s;900;;0 dead=0;;;0"
	lines := [][]string{
		{"BUCKET-RELAY OK - the network: 0 files queued; workers have 3 jobs waiting or running" + data},
		{
			"BUCKET-RELAY WARNING - shop: the consumer of inbox k1 is behind: 3 waiting or running, the oldest for 20m1s" + data,
			"remedy: check that 'each' or the inbox's other consumer runs; if it is only behind, process more files at a time",
		},
	}
	for name, c := range map[string]struct {
		isUrgent bool
		flags    string
		code     int
	}{
		"each":                     {false, "", 0},
		"each with a limit":        {false, "--warn-unfinished 19m", 1},
		"each with a higher limit": {false, "--warn-unfinished 21m", 0},
		"a pool":                   {true, "", 1},
		"a pool with two limits":   {true, "--warn-unfinished 1d", 1},
	} {
		t.Run(name, func(t *testing.T) {
			list := fmt.Sprintf(`{"problems":[],"nodes":[{"name":"n1"}],
				"unfinished":[{"node":"shop","inbox":"k1","files":3,"oldest_s":1201,"state":"behind","urgent":%t}]}`, c.isUrgent)
			f := newFakeNode(t, map[string][]string{"GET /v1/problems": {list}, "GET /v1/health": {`{"healthy":true}`}})
			f.runAt(t, strings.Fields("status --check --all "+c.flags)...).check(t, c.code, lines[c.code]...)
			if got := f.runAt(t, "health"); !strings.Contains(got.out, "jobs: shop: the consumer of inbox k1 is behind: 3 ") {
				t.Errorf("health: %+v", got)
			}
		})
	}
}

func TestStatusCheckWarnsOfALateFetcher(t *testing.T) {
	since := time.Now().Add(-20 * time.Minute).Format(time.RFC3339)
	f := newFakeNode(t, map[string][]string{
		"GET /v1/status": {`{"name":"n1","status":"waiting"}`}, "GET /v1/queues": {`{}`},
		"GET /v1/spools": {`{"spools":[{"name":"out","kind":"outbox","fetchers":[{"status":"waiting","reason":"no progress","since":"` + since + `"}]}]}`},
	})
	if got := f.runAt(t, "status", "--check"); got.code != 1 || !strings.Contains(got.out, "in a source of the outbox out: no progress") {
		t.Errorf("got %+v", got)
	}
}

// Each response is within the limit, but the three responses together exceed it.
func TestStatusCheckHasOneTimeLimitOnALAN(t *testing.T) {
	tier.Full(t) // waits for the limit of 8 s
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		select {
		case <-time.After(6 * time.Second):
			_, _ = io.WriteString(w, `{"name":"n1","ready":true,"status":"ok"}`)
		case <-r.Context().Done():
		}
	}))
	defer server.Close()
	got := runLocal(t, "status", "--check", "--addr", server.URL)
	if got.code != 2 || !strings.HasPrefix(got.out, "BUCKET-RELAY CRITICAL - no response from "+server.URL+" within ") || !strings.Contains(got.out, "\nremedy: ") {
		t.Errorf("exit code %d: %s", got.code, got.out)
	}
}

func TestStatusCheckWithoutANode(t *testing.T) {
	addr := fmt.Sprintf("http://127.0.0.1:%d", nodetest.FreePort(t))
	if got := runLocal(t, "status", "--check", "--addr", addr); got.code != 2 || !strings.HasPrefix(got.out, "BUCKET-RELAY CRITICAL - ") {
		t.Errorf("got %+v", got)
	}
	runLocal(t, "status", "--typo", "--check", "--addr", addr).check(t, 3, "BUCKET-RELAY UNKNOWN - unknown flag: --typo")
	runLocal(t, "status", "--warn-after", "1h", "--addr", addr).check(t, 2)
}
