package page

import (
	"io/fs"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
)

func TestHandlerServesThePageAndNothingElse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		method, path string
		status       int
		typ          string
	}{
		{"GET", "/", 200, "text/html; charset=utf-8"},
		{"HEAD", "/", 200, "text/html; charset=utf-8"},
		{"GET", "/page.js", 200, "text/javascript; charset=utf-8"},
		{"GET", "/style.css", 200, "text/css; charset=utf-8"},
		{"POST", "/", 405, "text/plain; charset=utf-8"},
		{"GET", "/index.html", 404, "text/plain; charset=utf-8"},
		{"GET", "/events", 404, "text/plain; charset=utf-8"},
		{"GET", "/relay/page/flow.js", 404, "text/plain; charset=utf-8"},
		{"GET", "/static/page.js", 404, "text/plain; charset=utf-8"},
	} {
		rec := httptest.NewRecorder()
		Handler().ServeHTTP(rec, httptest.NewRequest(c.method, c.path, nil))
		h := rec.Result().Header
		if rec.Code != c.status || h.Get("Content-Type") != c.typ {
			t.Errorf("%s %s: %d %s", c.method, c.path, rec.Code, h.Get("Content-Type"))
		}
		for header, want := range map[string]string{
			"Content-Security-Policy": "default-src 'self'; ", "X-Content-Type-Options": "nosniff",
			"Referrer-Policy": "no-referrer", "Cache-Control": "no-cache",
		} {
			if !strings.HasPrefix(h.Get(header), want) && c.status == 200 {
				t.Errorf("%s %s: %s is %q, want %q", c.method, c.path, header, h.Get(header), want)
			}
		}
	}
}

// The Content-Security-Policy forbids inline scripts and styles, and the page must never parse
// text as HTML.
func TestPageIsWithoutInlineCode(t *testing.T) {
	t.Parallel()
	if strings.Contains(policy, "unsafe") || strings.Contains(policy, "*") {
		t.Errorf("policy: %s", policy)
	}
	bad := regexp.MustCompile(`<style|style=|\son[a-z]+=|<script>|javascript:|innerHTML|outerHTML|insertAdjacentHTML|document\.write|https?://[^w]|//cdn`)
	names, err := fs.Glob(static, "static/*")
	if err != nil || len(names) != len(files) {
		t.Fatalf("files %v (%v), want exactly the served files", names, err)
	}
	for _, name := range names {
		raw, err := static.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if found := bad.Find(raw); found != nil {
			t.Errorf("%s has %q", name, found)
		}
	}
}
