package ui

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/ui/uitest"
)

func TestHandler(t *testing.T) {
	t.Parallel()
	w := mustOpen(t, uitest.New(t, "n1"))
	for _, c := range []struct {
		method, path string
		status       int
		typ, has     string
	}{
		{"GET", "/relay.js", 200, "text/javascript; charset=utf-8", "export function mount("},
		{"GET", "relay.js", 200, "text/javascript; charset=utf-8", "export function mount("},
		{"HEAD", "/relay.js", 200, "text/javascript; charset=utf-8", ""},
		{"GET", "/relay.css", 200, "text/css; charset=utf-8", ".relay-picture"},
		{"GET", "/picture", 200, "application/json", `"name":"n1"`},
		{"HEAD", "/events", 204, "", ""},
		{"POST", "/picture", 405, "text/plain; charset=utf-8", "only GET"},
		{"GET", "/", 404, "text/plain; charset=utf-8", ""},
		{"GET", "/../doc.go", 404, "text/plain; charset=utf-8", ""},
		{"GET", "/static/relay.js", 404, "text/plain; charset=utf-8", ""},
	} {
		rec := httptest.NewRecorder()
		req := httptest.NewRequest(c.method, "http://x/", nil)
		req.URL.Path = c.path
		w.Handler().ServeHTTP(rec, req)
		h := rec.Result().Header
		if rec.Code != c.status || h.Get("Content-Type") != c.typ || !strings.Contains(rec.Body.String(), c.has) {
			t.Errorf("%s %s: %d %s %.60q", c.method, c.path, rec.Code, h.Get("Content-Type"), rec.Body)
		}
		if h.Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s %s: nosniff header is missing", c.method, c.path)
		}
	}
}

func TestPictureOnceWaitsForEveryNode(t *testing.T) {
	t.Parallel()
	r := uitest.New(t, "n1", "n2")
	r.Hang("n2")
	base := mustServe(t, mustOpen(t, r))
	resp, err := http.Get(base + "picture")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	var p Picture
	if err := json.NewDecoder(resp.Body).Decode(&p); err != nil {
		t.Fatal(err)
	}
	if mismatch := states("n1 up, n2 down")(p); mismatch != "" {
		t.Error(mismatch)
	}
}

// Heartbeats let the page distinguish an idle relay from a broken connection.
func TestStreamIsKeptAlive(t *testing.T) {
	t.Parallel()
	s := follow(t, mustServe(t, mustOpen(t, uitest.New(t, "n1"))))
	want := map[string]bool{": keep-alive": true, "event: alive": true}
	limit := time.After(time.Minute)
	for len(want) > 0 {
		select {
		case line := <-s.lines:
			delete(want, line)
		case <-limit:
			t.Fatalf("not seen: %v", want)
		}
	}
}

func TestTooManyWatchers(t *testing.T) {
	t.Parallel()
	w := mustOpen(t, uitest.New(t, "n1"))
	base := mustServe(t, w)
	for range MaxWatchers {
		if _, err := w.subscribe(); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"events", "picture"} {
		resp, err := http.Get(base + path)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
			t.Errorf("%s: %s", path, resp.Status)
		}
	}
}

func TestValidate(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		what string
		cfg  Config
		want string // empty if the configuration is valid
	}{
		{"defaults", Config{Nodes: []string{"127.0.0.1:1", "http://[::1]:1"}}, ""},
		{"no nodes", Config{}, "at least one address is required"},
		{"no address", Config{Nodes: []string{"https://n1:1"}}, "want http://host:port"},
		{"twice", Config{Nodes: []string{"n1:1", "http://n1:1"}}, "listed twice"},
		{"many", Config{Nodes: make([]string, MaxNodes+1)}, "at most 64"},
	} {
		_, err := Open(c.cfg)
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%s: %v", c.what, err)
		case c.want != "" && (!errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
	}
}

// Names are untrusted, and the page may forbid inline styles. The script must not parse text as
// HTML or set styles.
func TestScriptUsesNoHTMLInjectionOrInlineStyle(t *testing.T) {
	t.Parallel()
	raw, err := static.ReadFile("static/relay.js")
	if err != nil {
		t.Fatal(err)
	}
	bad := regexp.MustCompile(`innerHTML|outerHTML|insertAdjacentHTML|document\.write|\.style\b|'style'|eval\(|https?://[^w]`)
	if found := bad.Find(raw); found != nil {
		t.Errorf("relay.js has %q", found)
	}
}
