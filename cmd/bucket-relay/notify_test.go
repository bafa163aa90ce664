package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
)

func TestNotifyTestTriesEachWebhook(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/good" {
			http.Error(w, r.URL.Path, http.StatusForbidden)
		}
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "relay.yaml")
	nodetest.MustWrite(t, file, fmt.Sprintf("notify: [{url: %s/bad}, {url: %[1]s/good}]", server.URL))
	runLocal(t, "notify", "test", "--config", file).check(t, 1, "notify[0] failed: it responded with 403 Forbidden", "notify[1] accepted the message")
	nodetest.MustWrite(t, file, "name: n1")
	runLocal(t, "notify", "test", "--config", file).checkStderr(t, "has no webhooks")
}

func TestNotifyTestShowsTheResponseWithoutTheURL(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprintf(w, "{\"code\": 19002,\n \"hook\": %q}", r.URL.Path)
	}))
	defer server.Close()
	file := filepath.Join(t.TempDir(), "relay.yaml")
	nodetest.MustWrite(t, file, fmt.Sprintf("notify: [{url: %s/SECRET, format: discord}]", server.URL))
	runLocal(t, "notify", "test", "--config", file).check(t, 0, "notify[0] accepted the message", `  response: {"code": 19002, "hook": "/(hidden)"}`)
}
