package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// If the cluster is not in mode one, the node gets no files and is asked to set the mode.
func TestRelayIsUsedOnlyWithModeOne(t *testing.T) {
	mode, asked := "", ""
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.Method {
		case http.MethodPut:
			body, _ := io.ReadAll(r.Body)
			asked = r.URL.Path + " " + string(body)
			w.WriteHeader(http.StatusNoContent)
		default:
			w.Header().Set("Content-Type", "application/json")
			clusters := ""
			if mode != "" {
				clusters = `"archive":{"mode":"` + mode + `","collectors":[]}`
			}
			_, _ = io.WriteString(w, `{"index":1,"clusters":{`+clusters+`}}`)
		}
	}))
	relays, err := parseRelays([]string{node.URL + "=/spool/n1/archive"})
	if err != nil {
		t.Fatal(err)
	}
	r := relays[0]
	if r.name != "n1" || r.outbox() != "/spool/n1/archive/out" || r.inbox() != "/spool/n1/archive/in" {
		t.Errorf("the node is %q with outbox %s and inbox %s", r.name, r.outbox(), r.inbox())
	}
	for _, m := range []string{"", "all"} {
		mode, asked = m, ""
		if err := r.poll(t.Context(), "archive"); err == nil || r.alive.Load() || r.routable.Load() {
			t.Errorf("mode %q: used (%v)", mode, err)
		}
		if !strings.HasPrefix(asked, "/v1/clusters/archive ") || !strings.Contains(asked, `"mode":"one"`) {
			t.Errorf("mode %q: request %q", mode, asked)
		}
	}
	mode = "one"
	if err := r.poll(t.Context(), "archive"); err != nil || !r.alive.Load() || !r.routable.Load() {
		t.Errorf("mode one: not used (%v)", err)
	}
	node.Close()
	if err := r.poll(t.Context(), "archive"); err == nil || r.alive.Load() || !r.routable.Load() {
		t.Errorf("stopped node: want not alive but still routable (%v)", err)
	}
}

func TestInvalidRelayFlags(t *testing.T) {
	for _, flags := range [][]string{nil, {"http://127.0.0.1:1"}, {"http://127.0.0.1:1="}, {"ftp://x=/spool"}, {"=/spool"}} {
		if _, err := parseRelays(flags); err == nil {
			t.Errorf("%q: no error", flags)
		}
	}
}
