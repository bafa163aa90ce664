package main

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// newDeadPages starts a fake node that lists n dead letters in pages of two.
func newDeadPages(t *testing.T, n int) (url string) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		after, _ := strconv.Atoi(r.FormValue("after")) // 0 for the first page
		page := httpapi.DeadList{Dead: []httpapi.DeadFile{}, Time: time.Now()}
		if after == 0 {
			page.Total = n
		}
		for i := after + 1; i <= min(after+2, n); i++ {
			page.Dead = append(page.Dead, httpapi.DeadFile{
				ID: strconv.Itoa(i), Spool: "o1", Name: strings.Repeat("a", n+1-i) + "\n", Code: "too-large", Reason: "<big>", At: time.Now(),
			})
		}
		if after+2 < n {
			page.Next, page.More = strconv.Itoa(after+2), true
		}
		_ = json.NewEncoder(w).Encode(page)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

func TestDeadListFollowsPagination(t *testing.T) {
	url := newDeadPages(t, 5)
	got := runLocal(t, "dead", "ls", "--addr", url)
	got.check(t, 0,
		`ID  NAME     SIZE  AGE  OUTBOX/INBOX  WHY`,
		`1   aaaaa\n   0 B   0s  o1            <big>`,
		`2   aaaa\n    0 B   0s  o1            <big>`,
		`3   aaa\n     0 B   0s  o1            <big>`,
		`4   aa\n      0 B   0s  o1            <big>`,
		`5   a\n       0 B   0s  o1            <big>`)
	got = runLocal(t, "dead", "ls", "--json", "--addr", url)
	var list httpapi.DeadList
	if err := json.Unmarshal([]byte(got.out), &list); err != nil || len(list.Dead) != 5 || list.Total != 5 || list.More {
		t.Errorf("%v\n%s", err, got.out)
	}
	if !strings.Contains(got.out, "\n    {\n      \"id\": \"1\",\n") || !strings.Contains(got.out, `"<big>"`) {
		t.Errorf("JSON is not indented, or is HTML-escaped:\n%s", got.out)
	}
	runLocal(t, "dead", "ls", "--json", "--addr", newDeadPages(t, 0)).check(t, 0,
		"{", `  "dead": [],`, `  "total": 0,`, `  "more": false`, "}")
}

func TestDeadAllIsOneRequest(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/dead":         {`{"dead":[],"total":50000,"time":"2026-07-01T12:00:00Z"}`},
		"POST /v1/dead/retry":  {`{"files":5000}`, `{"files":1,"ids":["z"],"failed":3,"errors":{"x\u001b":"gone (not-found)"}}`},
		"POST /v1/dead/remove": {`{"files":5000}`},
	})
	f.runAt(t, "dead", "retry", "--all", "--code", "too-large").check(t, 0, "5000 files retried")
	if len(f.requests) != 2 || f.requests[1] != `POST /v1/dead/retry {"code":"too-large"}` { // the first asks for failed jobs
		t.Errorf("received %q", f.requests)
	}
	got := f.runAt(t, "dead", "retry", "x\x1b", "y")
	got.check(t, 1, "1 file retried")
	got.checkStderr(t, `x\x1b: gone (not-found)`, "2 other files also failed")
	got = f.runAt(t, "dead", "rm", "--all", "--name", "*.png")
	got.check(t, 2, "")
	got.checkStderr(t, "this would remove up to 50000 files permanently; add --yes")
	if !f.received("GET /v1/dead?limit=0&name=%2A.png") || f.received("POST /v1/dead/remove") {
		t.Errorf("received %q", f.requests)
	}
	f.runAt(t, "dead", "rm", "--all", "--name", "*.png", "--yes").check(t, 0, "5000 files removed permanently")
	got = f.runAt(t, "dead", "rm", "--all", "--name", "[", "--yes")
	got.check(t, 2, "")
	got.checkStderr(t, "--name")
}

// Programs rely on these fields: the ids, "failed" and "more".
func TestDeadJSONNamesEveryFile(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/dead":         {`{"dead":[]}`},
		"POST /v1/dead/retry":  {`{"files":2,"ids":["a","b"],"failed":1,"errors":{"c":"gone (not-found)"},"more":true}`, `{"files":0}`},
		"POST /v1/dead/remove": {`{"files":300000,"ids":["a"],"cut":true}`},
	})
	got := f.runAt(t, "dead", "retry", "a", "b", "c", "--json")
	got.check(t, 1, "{", `  "cut": false,`, `  "failed": {`, `    "c": "gone (not-found)"`, `  },`, `  "failures": 1,`, `  "files": 2,`,
		`  "more": false,`, `  "retried": [`, `    "a",`, `    "b"`, `  ]`, `}`)
	got.checkStderr(t, "c: gone (not-found)")
	f.runAt(t, "dead", "retry", "--all", "--json").check(t, 0,
		"{", `  "cut": false,`, `  "failed": {},`, `  "failures": 0,`, `  "files": 0,`, `  "more": false,`, `  "retried": []`, `}`)
	got = f.runAt(t, "dead", "rm", "--all", "--yes", "--json")
	got.check(t, 0, "{", `  "cut": true,`, `  "failed": {},`, `  "failures": 0,`, `  "files": 300000,`, `  "more": false,`,
		`  "removed": [`, `    "a"`, `  ]`, `}`)
	got.checkStderr(t, "the list of ids is truncated")
}

// A file that two collectors rejected has two dead letters with one id.
func TestDeadCountsEachFileOnce(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"GET /v1/dead": {`{"dead":[{"id":"1","collector":"a"},{"id":"1","collector":"b"}],"total":2}`}})
	f.runAt(t, "dead", "rm", "--all").checkStderr(t, "this would remove 1 file permanently")
	f.runAt(t, "dead", "rm", "1", "1").checkStderr(t, "this would remove 1 file permanently")
	f.runAt(t, "dead", "ls").checkStderr(t, "rows with the same id are one file")
}
