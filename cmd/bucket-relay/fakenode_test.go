package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// fakeNode serves the admin API from lists of responses, keyed by "METHOD /path". A response is a
// document, or a status followed by a problem code, such as "409 in-use". The responses for one
// request are used in order, and the last one is repeated.
type fakeNode struct {
	url string

	mu        sync.Mutex
	responses map[string][]string
	requests  []string // "METHOD /path?query body", in order of arrival
}

func newFakeNode(t *testing.T, responses map[string][]string) *fakeNode {
	t.Helper()
	f := &fakeNode{responses: responses}
	server := httptest.NewServer(f)
	t.Cleanup(server.Close)
	f.url = server.URL
	return f
}

func (f *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // a truncated body is recorded as it is
	f.mu.Lock()
	defer f.mu.Unlock()
	f.requests = append(f.requests, strings.TrimSpace(r.Method+" "+r.URL.RequestURI()+" "+string(body)))
	response, ok := f.next(r.Method + " " + r.URL.Path)
	if !ok && r.URL.Path == "/v1/problems" {
		response, ok = `{"problems":[]}`, true
	}
	if !ok {
		http.Error(w, "unexpected request", http.StatusTeapot)
		return
	}
	var status int
	var code string
	if n, _ := fmt.Sscanf(response, "%d %s", &status, &code); n != 2 {
		if r.URL.Path == "/v1/queues" && r.URL.Query().Get("queue")+r.URL.Query().Get("spool") != "" {
			serveSelectedQueues(w, r, response)
			return
		}
		_, _ = io.WriteString(w, response)
		return
	}
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_, _ = fmt.Fprintf(w, `{"type":"about:blank","title":"T","status":%d,"code":%q,"detail":"the reason"}`, status, code)
}

// serveSelectedQueues applies the parameters queue and spool to a list of queues, as a node does.
func serveSelectedQueues(w http.ResponseWriter, r *http.Request, document string) {
	var list httpapi.QueueList
	err := json.Unmarshal([]byte(document), &list)
	if err == nil {
		list.Queues, err = httpapi.Catalog{}.SelectQueues(r.URL.Query().Get("queue"), r.URL.Query().Get("spool"), list.Queues)
	}
	if err != nil {
		_ = httpapi.WriteProblem(w, r, httpapi.Problemf(httpapi.ErrInvalid, "%v", err))
		return
	}
	list.Selected = true
	_ = json.NewEncoder(w).Encode(list)
}

func (f *fakeNode) next(request string) (string, bool) {
	list := f.responses[request]
	if len(list) == 0 {
		return "", false
	}
	if len(list) > 1 {
		f.responses[request] = list[1:]
	}
	return list[0], true
}

// received reports whether the node has received a request that starts with the given words.
func (f *fakeNode) received(request string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.requests, func(s string) bool { return s == request || strings.HasPrefix(s, request+" ") })
}

// changes returns the requests that were no GET.
func (f *fakeNode) changes() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(f.requests), func(s string) bool { return strings.HasPrefix(s, "GET ") })
}

// outcome is the exit code and the output of a command.
type outcome struct {
	code     int
	out, err string
}

// runAt runs a command against the node.
func (f *fakeNode) runAt(t *testing.T, args ...string) outcome {
	t.Helper()
	return runLocal(t, append(args, "--addr", f.url)...)
}

func runLocal(t *testing.T, args ...string) outcome {
	t.Helper()
	var out, err bytes.Buffer
	code := run(context.WithoutCancel(t.Context()), args, streams{strings.NewReader(""), &out, &err})
	return outcome{code, out.String(), err.String()}
}

// check fails the test unless the command exited with code and printed exactly the lines in want.
func (o outcome) check(t *testing.T, code int, want ...string) {
	t.Helper()
	if o.code != code {
		t.Errorf("exit code %d, want %d; standard error: %s", o.code, code, o.err)
	}
	if got := strings.TrimSuffix(o.out, "\n"); got != strings.Join(want, "\n") {
		t.Errorf("got\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

// checkStderr fails the test unless standard error contains every fragment.
func (o outcome) checkStderr(t *testing.T, fragments ...string) {
	t.Helper()
	for _, w := range fragments {
		if !strings.Contains(o.err, w) {
			t.Errorf("standard error lacks %q:\n%s", w, o.err)
		}
	}
}

// mustServe returns a node that responds to one request with a document.
func mustServe[T any](t *testing.T, request string, document T) *fakeNode {
	t.Helper()
	text, err := json.Marshal(document)
	if err != nil {
		t.Fatal(err)
	}
	return newFakeNode(t, map[string][]string{request: {string(text)}})
}
