package main

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestGatewayAcceptsOnlyValidReports(t *testing.T) {
	g, relays := newTestGateway(t, "n1", "n2")
	relays[1].alive.Store(true)
	for _, c := range []struct {
		name, body string
		want       int
	}{
		{"a report", reportLine(1), 201},
		{"a report on several lines", strings.ReplaceAll(reportLine(2), ",", ",\n"), 201},
		{"no JSON", "load 1 2 3", 400},
		{"two reports", reportLine(3) + reportLine(4), 400},
		{"a report without a time", `{"host":"h","seq":3,"load":[1,2,3]}`, 400},
		{"a load that no chart can show", strings.ReplaceAll(reportLine(4), "[1,", "[1.7e308,"), 400},
		{"null", "null", 400},
		{"a report that is too long", `{"host":"` + strings.Repeat("x", 17<<10) + `"}`, 400},
	} {
		if got := post(g, c.body, ""); got != c.want {
			t.Errorf("%s: status %d, want %d", c.name, got, c.want)
		}
	}
	// The second origin simulates DNS rebinding.
	for _, origin := range []string{"https://elsewhere.example", "http://127.0.0.1"} {
		if got := post(g, reportLine(5), origin); got != http.StatusForbidden {
			t.Errorf("from a page of %s: status %d, want 403", origin, got)
		}
	}
	if err := g.close(); err != nil {
		t.Fatal(err)
	}
	var text string
	for _, path := range listFiles([]string{relays[1].outbox()}, failOnReadError(t)) {
		text += mustRead(t, path) + "\n"
	}
	if want := reportLine(1) + "\n" + reportLine(2) + "\n"; text != want {
		t.Errorf("in the outbox of the available node:\n%swant\n%s", text, want)
	}
	if files := listFiles([]string{relays[0].outbox()}, failOnReadError(t)); len(files) > 0 {
		t.Errorf("in the outbox of the unavailable node: %v", files)
	}
}

func TestGatewayRejectsReportsWithoutANode(t *testing.T) {
	g, _ := newTestGateway(t, "n1")
	if got := post(g, reportLine(1), ""); got != http.StatusServiceUnavailable {
		t.Errorf("status %d, want 503", got)
	}
}

// An accepted report is in the journal, so it survives a crash of the gateway.
func TestGatewayJournalsAcceptedReports(t *testing.T) {
	g, relays := newTestGateway(t, "n1")
	relays[0].alive.Store(true)
	if got := post(g, reportLine(1), ""); got != http.StatusCreated {
		t.Fatalf("status %d, want 201", got)
	}
	journals, err := filepath.Glob(filepath.Join(relays[0].outbox(), ".bucket", "*", "*.journal"))
	if err != nil || len(journals) != 1 || !strings.Contains(mustRead(t, journals[0]), reportLine(1)) {
		t.Errorf("no journal has the report: %v, %v", journals, err)
	}
}

func newTestGateway(t *testing.T, names ...string) (*gateway, []*relay) {
	t.Helper()
	g := &gateway{log: newLogger(t.Output())}
	t.Cleanup(func() { _ = g.close() })
	var relays []*relay
	for _, name := range names {
		r := &relay{name: name, dir: t.TempDir()}
		if err := os.Mkdir(r.outbox(), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := g.add(r, time.Hour); err != nil {
			t.Fatal(err)
		}
		relays = append(relays, r)
	}
	return g, relays
}

func post(g *gateway, body, origin string) int {
	req := httptest.NewRequest(http.MethodPost, "http://127.0.0.1/report", strings.NewReader(body))
	if origin != "" {
		req.Header.Set("Origin", origin)
	}
	w := httptest.NewRecorder()
	g.handler().ServeHTTP(w, req)
	return w.Code
}
