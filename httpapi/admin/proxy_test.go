package admin

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/apitest"
)

// spoolsOf returns handlers whose responses name the node. Moves are appended to changes.
func spoolsOf(node string, changes *[]httpapi.QueueChange) Handlers {
	return Handlers{
		"GET /v1/queues": func(w http.ResponseWriter, r *Request) error {
			return WriteJSON(w, httpapi.QueueList{Queues: []httpapi.Queue{{Spool: node + "?" + r.URL.RawQuery, Status: httpapi.StatusOK}}})
		},
		"POST /v1/queues/move": func(w http.ResponseWriter, r *Request) error {
			var c httpapi.QueueChange
			if err := r.Decode(&c); err != nil {
				return err
			}
			*changes = append(*changes, c)
			return WriteJSON(w, httpapi.QueueChanged{Files: 3})
		},
		"GET /v1/dead": func(w http.ResponseWriter, r *Request) error {
			if _, err := r.Flag("limit"); err != nil {
				return err
			}
			return WriteJSON(w, httpapi.DeadList{Total: 1, Dead: []httpapi.DeadFile{{Name: "a.json", Code: "exit-65", Reason: "exit code 65: secret", Output: "secret\n"}}})
		},
	}
}

// at returns Config.At for the node n1, which knows one other node, n2.
func at(n2 *httpapi.Client) func(context.Context, string, bool) (*httpapi.Client, error) {
	return func(_ context.Context, node string, _ bool) (*httpapi.Client, error) {
		c, known := map[string]*httpapi.Client{"n1": nil, "n2": n2}[node]
		if !known {
			return nil, httpapi.ErrNotFound
		}
		return c, nil
	}
}

// newProxyingAdmin returns the admin API of n1. Moves at n2 are appended to changes.
func newProxyingAdmin(t *testing.T, authorize httpapi.Authorize, changes *[]httpapi.QueueChange) http.Handler {
	t.Helper()
	n2 := apitest.NewClient(t, New(Config{}, spoolsOf("n2", changes)))
	return New(Config{At: at(n2), Authorize: authorize}, spoolsOf("n1", new([]httpapi.QueueChange)))
}

// Otherwise the route would ignore the parameter, and change the wrong node.
func TestEveryRouteThatEndsInNodeIsProxied(t *testing.T) {
	t.Parallel()
	for _, r := range Routes() {
		if takesNode := strings.HasSuffix(r.Request, "?node") || strings.HasSuffix(r.Request, "&node"); takesNode != r.has(proxied) {
			t.Errorf("%s: proxied is %t", r.Request, r.has(proxied))
		}
	}
}

func TestNodeParameterProxiesRequest(t *testing.T) {
	t.Parallel()
	var changes []httpapi.QueueChange
	h := newProxyingAdmin(t, nil, &changes)
	for target, want := range map[string]string{
		"/v1/queues?node=n2": `"n2?"`, "/v1/queues?node=n1&a=b": `"n1?a=b"`, "/v1/queues": `"n1?"`,
		"/v1/queues?node=n3": "not-found", "/v1/dead?node=n2&limit=abc": "limit=",
	} {
		if got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, target, "localhost", nil)); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", target, got, want)
		}
	}
	r := httptest.NewRequest(http.MethodPost, "/v1/queues/move?node=n2", strings.NewReader(`{"spool":"o1","queue":"images@c1"}`))
	r.Host = "localhost"
	w := httptest.NewRecorder()
	if h.ServeHTTP(w, r); w.Code != http.StatusOK || len(changes) != 1 || changes[0].Queue != "images@c1" || !strings.Contains(w.Body.String(), `"files":3`) {
		t.Errorf("%d %s, changed %+v", w.Code, w.Body, changes)
	}
}

func TestThreatProxiedResponseIsBoundedJSON(t *testing.T) {
	t.Parallel()
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		for chunk, sent := make([]byte, 1<<20), 0; sent <= httpapi.MaxResponseBytes; sent += len(chunk) {
			_, _ = w.Write(chunk) // the reader stops early
		}
	}))
	t.Cleanup(site.Close)
	c, err := httpapi.NewClient(site.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var sent atomic.Int64
	w := &httptest.ResponseRecorder{} // discards the body
	New(Config{At: at(c)}).
		ServeHTTP(countingWriter{w, &sent}, httptest.NewRequest(http.MethodGet, "http://localhost/v1/activity?node=n2", nil))
	if kind := w.Header().Get("Content-Type"); kind != "application/json" || sent.Load() != httpapi.MaxResponseBytes {
		t.Errorf("got %d bytes of %s", sent.Load(), kind)
	}
}

// The target node trusts the proxying node, so the proxying node must check the caller's right and
// origin.
func TestUnauthorizedRequestIsNotProxied(t *testing.T) {
	t.Parallel()
	var changes []httpapi.QueueChange
	reader := func(_ *http.Request, right httpapi.Right, _ string) error {
		if right == httpapi.RightOperate {
			return httpapi.ErrForbidden
		}
		return nil
	}
	for what, c := range map[string]struct {
		authorize httpapi.Authorize
		header    map[string]string
		code      string
	}{
		"a read-only token":      {reader, nil, "forbidden"},
		"a cross-origin request": {nil, map[string]string{"Sec-Fetch-Site": "cross-site", "Origin": "http://elsewhere.example"}, "cross-origin"},
	} {
		r := httptest.NewRequest(http.MethodPost, "/v1/queues/move?node=n2", strings.NewReader(`{"spool":"o1","queue":"images@c1"}`))
		r.Host = "localhost"
		for key, value := range c.header {
			r.Header.Set(key, value)
		}
		w := httptest.NewRecorder()
		newProxyingAdmin(t, c.authorize, &changes).ServeHTTP(w, r)
		if apitest.WantRejection(t, what, w.Result(), http.StatusForbidden, c.code); len(changes) > 0 {
			t.Errorf("%s changed %+v", what, changes)
		}
	}
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	w.sent.Add(int64(len(p)))
	return w.ResponseWriter.Write(p)
}

func TestOnlyAdminReadsCommandOutput(t *testing.T) {
	t.Parallel()
	for _, isAdmin := range []bool{true, false} {
		h := newProxyingAdmin(t, func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && !isAdmin {
				return httpapi.ErrForbidden
			}
			return nil
		}, nil)
		for _, target := range []string{"/v1/dead", "/v1/dead?node=n2"} {
			got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, target, "localhost", nil))
			if strings.Count(got, "secret") != map[bool]int{true: 2}[isAdmin] || !strings.Contains(got, "exit code 65") || !strings.Contains(got, `"total":1`) {
				t.Errorf("%s, admin %t: %s", target, isAdmin, got)
			}
		}
	}
}

func TestOnlyAdminReadsTheLastOutputOfAJob(t *testing.T) {
	t.Parallel()
	jobs := Handlers{"GET /v1/jobs": func(w http.ResponseWriter, _ *Request) error {
		return WriteJSON(w, httpapi.JobList{Running: []httpapi.RunningJob{{Name: "film", LastOutput: "secret"}}})
	}}
	n2 := apitest.NewClient(t, New(Config{}, jobs))
	for _, mayOperate := range []bool{false, true} {
		h := New(Config{At: at(n2), Authorize: func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && !mayOperate {
				return httpapi.ErrForbidden
			}
			return nil
		}}, jobs)
		for _, target := range []string{"/v1/jobs", "/v1/jobs?node=n2"} {
			got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, target, "localhost", nil))
			if !strings.Contains(got, "film") || strings.Contains(got, "secret") != mayOperate {
				t.Errorf("%s, operator %t: %s", target, mayOperate, got)
			}
		}
	}
}

// The other node sees the rights of the forwarding member, so it includes the output of a command.
func TestForwardedSpoolsHideOutputFromReaders(t *testing.T) {
	t.Parallel()
	spools := Handlers{"GET /v1/spools": func(w http.ResponseWriter, _ *Request) error {
		each := &httpapi.EachCounts{Failed: httpapi.FailedCommand{LastLine: "secret"}}
		return WriteJSON(w, httpapi.Spools{Spools: []httpapi.Spool{{Name: "in", Targets: []httpapi.Target{}, Each: each}}})
	}}
	n2 := apitest.NewClient(t, New(Config{}, spools))
	for _, mayOperate := range []bool{false, true} {
		h := New(Config{At: at(n2), Authorize: func(_ *http.Request, right httpapi.Right, _ string) error {
			if right == httpapi.RightOperate && !mayOperate {
				return httpapi.ErrForbidden
			}
			return nil
		}})
		got := apitest.MustRead(t, apitest.Request(h, http.MethodGet, "/v1/spools?node=n2", "localhost", nil))
		if !strings.Contains(got, `"name":"in"`) || strings.Contains(got, "secret") != mayOperate {
			t.Errorf("operator %t: %s", mayOperate, got)
		}
	}
}

// A probe needs no token, but the other node would answer a member, with the reason why it is not ready.
func TestForwardedProbeNeedsTheRightToRead(t *testing.T) {
	t.Parallel()
	notReady := Handlers{"GET /readyz": func(w http.ResponseWriter, _ *Request) error {
		return WriteText(w, http.StatusServiceUnavailable, "the disk is full")
	}}
	n2 := apitest.NewClient(t, New(Config{}, notReady))
	resp := apitest.Request(New(Config{At: at(n2)}), http.MethodGet, "/readyz?node=n2", "localhost", nil)
	if got := apitest.MustRead(t, resp); resp.StatusCode != http.StatusServiceUnavailable || got != "the disk is full\n" {
		t.Errorf("got %d %q", resp.StatusCode, got)
	}
	anonymous := func(*http.Request, httpapi.Right, string) error { return httpapi.ErrNoToken }
	resp = apitest.Request(New(Config{At: at(n2), Authorize: anonymous}), http.MethodGet, "/readyz?node=n2", "localhost", nil)
	apitest.WantRejection(t, "no token", resp, http.StatusUnauthorized, "no-token")
}

func TestForwardedProgressIsNotHeldBack(t *testing.T) {
	t.Parallel()
	wait := Handlers{"POST /v1/wait": func(w http.ResponseWriter, r *Request) error {
		_, _ = io.Copy(io.Discard, r.Body) // the server then notices the disconnection
		w.Header().Set("Content-Type", "application/x-ndjson")
		_, _ = io.WriteString(w, "first\n")
		_ = http.NewResponseController(w).Flush()
		<-r.Context().Done()
		return nil
	}}
	n1 := httptest.NewServer(New(Config{At: at(apitest.NewClient(t, New(Config{}, wait)))}))
	t.Cleanup(n1.Close)
	resp, err := n1.Client().Post(n1.URL+"/v1/wait?node=n2", "application/json", strings.NewReader("{}"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if line, err := bufio.NewReader(resp.Body).ReadString('\n'); line != "first\n" {
		t.Errorf("got %q, %v", line, err)
	}
}

// A node takes a reload without a body for consent to a lockout, if it follows a cancelled reload on its connection.
func TestForwardedReloadAlwaysHasABody(t *testing.T) {
	t.Parallel()
	var got string
	n2 := apitest.NewClient(t, New(Config{}, recordingInto(&got)))
	if _, response := apitest.Send(t, New(Config{At: at(n2)}), "POST /v1/reload?node=n2"); got != "{}" {
		t.Errorf("the node got %q; %s", got, response)
	}
}

func TestForwardedPauseHasAnID(t *testing.T) {
	t.Parallel()
	var got string
	h := New(Config{At: at(apitest.NewClient(t, New(Config{}, recordingInto(&got)))), Names: testNames{}})
	for body, want := range map[string]string{
		`{"kind":"collector","name":"logs@b"}`: `{"kind":"collector","name":"logs-1"}`,
		`{"kind":"queue","name":"logs on b"}`:  `{"kind":"queue","name":"logs@logs-1"}`,
		`{"kind":"collector","name":"b"}`:      `{"kind":"collector","name":"b"}`, // it has two inboxes
		`{"kind":"outbox","name":"logs@b"}`:    `{"kind":"outbox","name":"logs@b"}`,
	} {
		if _, response := apitest.Send(t, h, "POST /v1/pause?node=n2 "+body); got != want {
			t.Errorf("%s: the node got %s; %s", body, got, response)
		}
	}
}

func TestForwardedReadEndsIfTheNodeHangs(t *testing.T) {
	t.Parallel()
	n2 := apitest.NewClient(t, New(Config{}, Handlers{"GET /v1/status": func(_ http.ResponseWriter, r *Request) error {
		<-r.Context().Done()
		return httpapi.ErrBusy
	}}))
	ctx := httpapi.WithResponseTime(t.Context(), time.Millisecond)
	w := httptest.NewRecorder()
	New(Config{At: at(n2)}).ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/v1/status?node=n2", nil))
	apitest.WantRejection(t, "a hung node", w.Result(), http.StatusServiceUnavailable, "unavailable")
}
