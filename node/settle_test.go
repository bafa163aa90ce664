package node

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A collector reports a settled file only after the ledger has the watermark and has dropped the row.
func TestCleanStopSettlesTheLastFile(t *testing.T) {
	dir := t.TempDir()
	cfg := relayConfig(t, dir, "[ { match: '', cluster: c } ]")
	n := mustOpen(t, cfg)
	mustWrite(t, filepath.Join(dir, "sender.yaml"), fmt.Sprintf(`
name: sender
data_dir: %[1]s/sender-data
http: 127.0.0.1:0
network: { static: static.yaml }
uploaders: [ { spool: %[1]s/sender/out, nexthop: [ { match: '', cluster: c } ] } ]
`, dir))
	if err := os.MkdirAll(filepath.Join(dir, "sender", "out"), 0o750); err != nil {
		t.Fatal(err)
	}
	sender := mustOpen(t, mustLoadFile(t, filepath.Join(dir, "sender.yaml")))
	mustDrop(t, filepath.Join(dir, "sender"), "last", "hello")
	id := mustTrace(t, n, "last", "received", "unread").Steps[0].ID
	if err := sender.Close(); err != nil {
		t.Fatal(err)
	}
	url := fmt.Sprintf("http://127.0.0.1:%d/last", cfg.Collectors[0].Port)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	eventually(t, "a settled receipt", func() (bool, string) {
		_, body := putWithKey(t, client, url, "", id, "hello")
		return strings.Contains(body, `"settled":true`), body
	})
}

// putWithKey delivers a file under an idempotency key, with a token unless that is empty.
func putWithKey(t *testing.T, client *http.Client, url, token, key, content string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, url, strings.NewReader(content))
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Idempotency-Key", key)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}
