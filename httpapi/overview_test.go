package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

// fakeOverview is the Overview of node n1, which knows one other node, n2.
type fakeOverview struct {
	Overview
	n2 *Client
}

func (o fakeOverview) At(_ context.Context, node string, _ bool) (*Client, error) {
	switch node {
	case "n1":
		return nil, nil
	case "n2":
		return o.n2, nil
	}
	return nil, ErrNotFound
}

// newProxyingAdmin returns the admin API of a node that can proxy requests to n2. Queue changes at
// n2 are appended to changes.
func newProxyingAdmin(t *testing.T, authorize Authorize, changes *[]QueueChange) http.Handler {
	t.Helper()
	n2 := newQueueNode()
	n2.change = func(_ string, c QueueChange) (QueueChanged, error) {
		*changes = append(*changes, c)
		return QueueChanged{Files: 3}, nil
	}
	srv := httptest.NewServer(validateResponses(t, n2.admin(new(strings.Builder))))
	t.Cleanup(srv.Close)
	c, err := NewClient(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return NewAdmin(AdminConfig{Node: newFakeNode(), Overview: fakeOverview{n2: c}, Authorize: authorize})
}

func TestNodeParameterProxiesRequest(t *testing.T) {
	t.Parallel()
	var changes []QueueChange
	h := newProxyingAdmin(t, nil, &changes)
	for target, want := range map[string]string{
		"/v1/queues?node=n2": `"images@c1"`, "/v1/queues?node=n1": `"queues":[]`, "/v1/queues": `"queues":[]`,
		"/v1/queues?node=n3": "not-found", "/v1/dead?node=n2&limit=abc": "limit=", "/v1/dead?node=n1&limit=1": `"dead":[]`,
	} {
		if got := mustRead(t, request(h, http.MethodGet, target, "localhost", nil)); !strings.Contains(got, want) {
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
		for chunk, sent := make([]byte, 1<<20), 0; sent <= maxResponseBytes; sent += len(chunk) {
			_, _ = w.Write(chunk) // the reader stops early
		}
	}))
	t.Cleanup(site.Close)
	c, err := NewClient(site.URL)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	var sent atomic.Int64
	w := &httptest.ResponseRecorder{} // discards the body
	NewAdmin(AdminConfig{Node: newFakeNode(), Overview: fakeOverview{n2: c}}).
		ServeHTTP(countingWriter{w, &sent}, httptest.NewRequest(http.MethodGet, "http://localhost/v1/queues?node=n2", nil))
	if kind := w.Header().Get("Content-Type"); kind != "application/json" || sent.Load() != maxResponseBytes {
		t.Errorf("got %d bytes of %s", sent.Load(), kind)
	}
}

// The target node trusts the proxying node, so the proxying node must check the caller's right and
// origin.
func TestUnauthorizedRequestIsNotProxied(t *testing.T) {
	t.Parallel()
	var changes []QueueChange
	reader := func(_ *http.Request, right Right, _ string) error {
		if right == RightOperate {
			return ErrForbidden
		}
		return nil
	}
	for what, c := range map[string]struct {
		authorize Authorize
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
		if wantProblem(t, w.Code, w.Body.Bytes(), http.StatusForbidden, c.code); len(changes) > 0 {
			t.Errorf("%s changed %+v", what, changes)
		}
	}
}

// The page and all its assets need the read right. WWW-Authenticate makes a browser prompt for the
// token.
func TestThePageNeedsAToken(t *testing.T) {
	t.Parallel()
	h := NewAdmin(AdminConfig{Node: newFakeNode(), Page: http.NotFoundHandler(), Authorize: func(*http.Request, Right, string) error { return ErrNoToken }})
	for _, path := range []string{"/", "/page/page.js", "/page/network.json"} {
		r := request(h, http.MethodGet, "https://localhost"+path, "localhost", nil)
		if r.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(r.Header.Get("WWW-Authenticate"), "Basic ") {
			t.Errorf("%s: %d %v", path, r.StatusCode, r.Header)
		}
	}
}
