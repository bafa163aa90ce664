package main

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
)

func TestAddAndCloseAWebhook(t *testing.T) {
	var accepted atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/SECRET-good") {
			http.Error(w, r.URL.Path, http.StatusForbidden)
			return
		}
		accepted.Add(1)
	}))
	defer server.Close()
	file, good := filepath.Join(t.TempDir(), "relay.yaml"), server.URL+"/SECRET-good"
	if err := os.WriteFile(file, []byte("data_dir: data\nhttp: "+server.Listener.Addr().String()+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	stdin := good
	check := func(command string, code int, says string, webhooks int, messages int32) {
		t.Helper()
		var out bytes.Buffer
		got := run(t.Context(), append(strings.Fields(command), "--config", file), streams{strings.NewReader(stdin + "\n"), &out, &out})
		if got != code || !strings.Contains(out.String(), says) || strings.Contains(out.String(), "SECRET") {
			t.Errorf("%s: exit code %d\n%s", command, got, &out)
		}
		text, err := os.ReadFile(file)
		if sent := accepted.Swap(0); err != nil || bytes.Count(text, []byte("url:")) != webhooks || sent != messages {
			t.Errorf("%s: %d messages, %v\n%s", command, sent, err, text)
		}
	}
	check("add --notify "+server.URL+"/SECRET-bad", 1, "403 Forbidden", 0, 0)
	check("add --notify SECRET", 2, "does not start with https://", 0, 0)
	check("add --notify "+good+",formt=slack", 2, `did you mean "format"`, 0, 0)
	check("add --dry-run --notify "+good, 0, "notify[0]: new entry", 0, 0)
	check("add --notify "+good+" --notify "+good+"2", 0, "notify[1] accepted a test message", 2, 2)
	check("add --json --notify -,silent_after=18h", 0, "silent_after", 2, 1)
	stdin += ",silent_after=18h"
	check("add --notify -", 2, "takes only the URL", 2, 0)
	check("close --notify 2", 2, "a position from 0 to 1", 2, 0)
	check("close --notify "+good+" --notify 1", 0, "notify[1]: entry removed; it posted to 127.0.0.1\n", 0, 0)
	if err := os.Chmod(file, 0o644); err == nil && runtime.GOOS == "linux" {
		check("add --notify "+good, 2, "all users can read", 0, 0)
	}
}
