package manager

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
)

// mustServe serves h and returns a client for it. end cancels the server's context.
func mustServe(t *testing.T, h http.Handler) (c *Client, end context.CancelFunc) {
	t.Helper()
	ctx, end := context.WithCancel(t.Context())
	server := httptest.NewUnstartedServer(h)
	server.Config.BaseContext = func(net.Listener) context.Context { return ctx }
	server.Start()
	t.Cleanup(server.Close)
	t.Cleanup(end)
	c, err := NewClient(server.URL)
	mustDo(t, err)
	return c, end
}

func TestClientListsAndChangesProcesses(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep"), spec("b", "sleep")}, RestartDelay: time.Hour})
	c, _ := mustServe(t, m.Handler())
	list, err := c.List(t.Context())
	if err != nil || len(list) != 2 || list[0] != m.List()[0] || list[1] != m.List()[1] {
		t.Fatalf("%+v, %v; want %+v", list, err, m.List())
	}
	for _, s := range []struct {
		change, name string
		count        int
		state        State
	}{
		{Stop, "a", 1, Stopped}, {Start, "a", 1, Running}, {Kill, "a", 1, Waiting},
		{Restart, All, 2, Running}, {Stop, All, 2, Stopped}, {Start, All, 2, Running}, {Kill, All, 2, Waiting},
	} {
		list, err := c.Change(t.Context(), s.change, s.name)
		if err != nil || len(list) != s.count {
			t.Fatalf("%s %s: %+v, %v", s.change, s.name, list, err)
		}
		for _, p := range list {
			if p.State != s.state || s.count == 1 && p.Name != s.name {
				t.Errorf("%s %s: %+v, want %s", s.change, s.name, p, s.state)
			}
		}
	}
}

func TestClientErrors(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}})
	c, _ := mustServe(t, m.Handler())
	_, err := c.Change(t.Context(), Stop, "z/z")
	if !errors.Is(err, httpapi.ErrNotFound) || !strings.Contains(err.Error(), "valid names are a") {
		t.Errorf("unknown process: %v", err)
	}
	if _, err := c.Log(t.Context(), "zz", "stdout", false); !errors.Is(err, httpapi.ErrNotFound) {
		t.Errorf("log of an unknown process: %v", err)
	}
	m.Close()
	if _, err := c.Change(t.Context(), Start, "a"); !errors.Is(err, httpapi.ErrUnavailable) {
		t.Errorf("start after close: %v", err)
	}
	page, _ := mustServe(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") }))
	noPage, _ := mustServe(t, http.NotFoundHandler())
	for _, c := range []*Client{page, noPage} {
		if _, err := c.List(t.Context()); !errors.Is(err, ErrNotManager) {
			t.Errorf("other server: %v, want ErrNotManager", err)
		}
	}
	server := httptest.NewServer(nil)
	server.Close() // its address now refuses connections
	unreachable, err := NewClient(server.URL)
	mustDo(t, err)
	if _, err := unreachable.List(t.Context()); !errors.Is(err, ErrUnreachable) {
		t.Errorf("closed port: %v, want ErrUnreachable", err)
	}
	for _, addr := range []string{"https://127.0.0.1:1", "http://", "http://127.0.0.1:1/path", "http://a b"} {
		if _, err := NewClient(addr); err == nil {
			t.Errorf("NewClient(%q) succeeded, want an error", addr)
		}
	}
}

func TestStreamsAreKeptApart(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "say", "one\n", "2two\n")}})
	c, _ := mustServe(t, m.Handler())
	eventuallyPrints(t, m, "a", "one")
	eventuallyPrints(t, m, "a", "two")
	for stream, want := range map[string]string{"stdout": "one\n", "stderr": "two\n", "log": m.Log("a")} {
		log, err := c.Log(t.Context(), "a", stream, false)
		mustDo(t, err)
		got, err := io.ReadAll(log)
		mustDo(t, errors.Join(err, log.Close()))
		if string(got) != want {
			t.Errorf("%s: %q, want %q", stream, got, want)
		}
	}
}

func TestFollowStreamsUntilClose(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "say", "one\nno end")}}) // in one write
	c, end := mustServe(t, m.Handler())
	log, err := c.Log(t.Context(), "a", "log", true)
	mustDo(t, err)
	lines := bufio.NewScanner(log)
	expect := func(want string) {
		t.Helper()
		if !lines.Scan() || lines.Text() != want {
			t.Fatalf("%q, %v; want %q", lines.Text(), lines.Err(), want)
		}
	}
	expect("one")
	mustChange(t, m, Restart, "a") // flushes the unterminated line before the next run prints
	expect("no end")
	expect("one")
	m.Close()
	end()
	expect("no end")
	if lines.Scan() {
		t.Errorf("%q after the end", lines.Text())
	}
	mustDo(t, errors.Join(lines.Err(), log.Close()))
}

func TestWireFormat(t *testing.T) {
	m := mustOpen(t, Config{Specs: []Spec{spec("a", "sleep")}})
	for request, want := range map[string]struct {
		status int
		typ    string
	}{
		"GET /processes":           {200, "application/json"},
		"GET /processes/a":         {200, "application/json"},
		"GET /processes/a/log":     {200, "text/plain; charset=utf-8"},
		"POST /processes/a/start":  {200, "application/json"},
		"POST /processes/zz/start": {404, "application/problem+json"},
		"GET /processes/zz":        {404, "application/problem+json"},
		"GET /processes/zz/log":    {404, "application/problem+json"},
		"POST /processes/a/stab":   {404, "text/plain; charset=utf-8"},
		"GET /processes/a/stop":    {405, "text/plain; charset=utf-8"},
	} {
		method, path, _ := strings.Cut(request, " ")
		w := httptest.NewRecorder()
		m.Handler().ServeHTTP(w, httptest.NewRequest(method, path, nil))
		if w.Code != want.status || w.Header().Get("Content-Type") != want.typ {
			t.Errorf("%s: %d %s %s, want %v", request, w.Code, w.Header(), w.Body, want)
		}
	}
	p := Process{Name: "a", State: Waiting, Restarts: 2, Since: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Exit: "killed"}
	got, err := json.Marshal(processList{[]Process{p}})
	want := `{"processes":[{"name":"a","state":"waiting","pid":0,"restarts":2,"since":"2026-01-02T03:04:05Z","exit":"killed"}]}`
	if err != nil || string(got) != want {
		t.Errorf("%s, %v\nwant %s", got, err, want)
	}
}
