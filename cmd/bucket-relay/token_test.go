package main

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/cli/credentials"
)

const madeToken = `{"id":"0011223344556677","scopes":["send:orders","collect:invoices"],"made":"2026-01-02T12:00:00Z","expires":"2027-01-02T12:00:00Z","by":"n1","token":"eyJhbGciOi"}`

func TestTokenNewPrintsOnlyTheTokenOnStdout(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"POST /v1/tokens": {madeToken},
		"GET /v1/clusters": {`{"index":1,"clusters":{"orders":{"mode":"all","collectors":[
			{"id":"c1","address":"10.0.0.1","port":10100,"state":"active","alive":true}]}}}`},
		"GET /v1/members": {`{"members":[{"name":"n1","http":"10.0.0.1:10088","state":"alive"},{"name":"n2","http":"10.0.0.2:10088","state":"failed"}]}`},
	})
	got := f.runAt(t, "token", "new", "--send", "orders", "--collect", "invoices", "--expires", "365d")
	got.check(t, 0, "eyJhbGciOi")
	got.checkStderr(t, `curl --cacert ca.pem -u ":$TOKEN" -T FILE https://10.0.0.1:10100/`,
		"network: { servers: [ https://10.0.0.1:10088 ], token_file: ", "bucket-relay token revoke 0011223344556677")
	if strings.Contains(got.err, "eyJhbGciOi") {
		t.Errorf("standard error, which may be logged, contains the token: %s", got.err)
	}
	if want := `POST /v1/tokens {"scopes":["send:orders","collect:invoices"],"valid":"8760h0m0s"}`; !f.received(want) {
		t.Errorf("received %q, want %s", f.requests, want)
	}
	f.runAt(t, "token", "new", "--send", "*", "--read", "--admin")
	if want := `POST /v1/tokens {"scopes":["send:*","read","admin"],"valid":"2160h0m0s"}`; !f.received(want) {
		t.Errorf("received %q, want %s", f.requests, want)
	}
}

// With --cacert, curl would trust only the network's CA and reject the operator's certificate.
func TestCurlExampleOmitsCACertForTheOperatorsCertificate(t *testing.T) {
	collector := `{"index":1,"clusters":{"orders":{"mode":"all","collectors":[{"id":"c1","address":"%s","port":10100,"state":"active"}]}}}`
	for address, want := range map[string]string{
		"n1.example.com": `curl -u ":$TOKEN" -T FILE https://n1.example.com:10100/`,
		"n1":             `curl --cacert ca.pem -u ":$TOKEN" -T FILE https://n1:10100/`,
	} {
		f := newFakeNode(t, map[string][]string{
			"POST /v1/tokens":  {madeToken},
			"GET /v1/clusters": {fmt.Sprintf(collector, address)},
			"GET /v1/status":   {`{"https":{"names":["*.example.com"],"expires":"2099-01-02T12:00:00Z"}}`},
		})
		f.runAt(t, "token", "new", "--send", "orders").checkStderr(t, want)
	}
}

// A user who cannot read the node's token needs a remedy other than the 'token new' that just failed.
func TestMissingTokenErrorIncludesHint(t *testing.T) {
	f := newFakeNode(t, map[string][]string{"POST /v1/tokens": {"401 no-token"}})
	got := f.runAt(t, "token", "new", "--read")
	got.check(t, 1)
	got.checkStderr(t, "the reason (no-token)", "as the node's user (for the service, with sudo)", credentials.TokenVar)
}

// With an https:// address and no token, the error names the missing token instead of blaming the
// address.
func TestTokenLookupErrors(t *testing.T) {
	t.Setenv("BUCKET_RELAY_DATA_DIR", t.TempDir())
	runLocal(t, "status", "--addr", "https://127.0.0.1:1").checkStderr(t, "requires a token", "on a node's machine", credentials.TokenVar)
	t.Setenv(credentials.TokenVar, filepath.Join(t.TempDir(), "none"))
	runLocal(t, "status").checkStderr(t, credentials.TokenVar+": open ")
}

func TestTokenNewRejectsInvalidFlags(t *testing.T) {
	f := newFakeNode(t, nil)
	f.runAt(t, "token", "new").check(t, 2)
	for _, span := range []string{"365", "soon", "d", "-3d", "1.5d"} {
		got := f.runAt(t, "token", "new", "--read", "--expires", span)
		got.check(t, 2)
		got.checkStderr(t, "want a duration such as 365d or 12h")
	}
	if len(f.requests) > 0 {
		t.Errorf("received %q", f.requests)
	}
}

func TestTokenListNamesTheSitesOfAToken(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/tokens": {`{"tokens":[{"id":"a1"},{"id":"b2"}]}`},
		"GET /v1/sites":  {`{"sites":[` + strings.Repeat(`{"name":"shop","token":"a1"},`, 5) + `{"name":"van","token":"b2"}]}`},
	})
	if got := f.runAt(t, "token", "ls").out; !strings.Contains(got, "  shop shop shop and 2 more\nb2 ") || !strings.HasSuffix(got, "  van\n") {
		t.Errorf("got\n%s", got)
	}
	if got := f.runAt(t, "token", "ls", "--json").out; strings.Count(got, `"shop"`) != 5 || !strings.Contains(got, `"id": "b2"`) {
		t.Errorf("got\n%s", got)
	}
}

func TestTokensAreListedAndRevoked(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/tokens": {`{"tokens":[
			{"id":"a1","scopes":["read"],"made":"2026-01-02T12:00:00Z","expires":"2099-01-02T12:00:00Z","by":"n1"},
			{"id":"b2","scopes":["send:*","read"],"made":"2026-01-02T12:00:00Z","expires":"2099-01-02T12:00:00Z","by":"token a1","revoked":true,"collectors":["far","near"]},
			{"id":"c3","scopes":["admin"],"made":"2020-01-02T12:00:00Z","expires":"2021-01-02T12:00:00Z","by":"n1"}]}`, `{"tokens":[]}`, `{"tokens":[]}`, `{"tokens":[{"id":"a1","collectors":["far","near"]}]}`, "503 no-leader"},
		"DELETE /v1/tokens/a1": {"", "", "", "404 not-found"},
	})
	t.Setenv("TZ", "UTC")
	got := f.runAt(t, "token", "ls")
	for _, line := range []string{"a1  read         n1        2026-01-02", "b2  send:* read  token a1  2026-01-02", "c3  admin        n1        2020-01-02"} {
		if !strings.Contains(got.out, line) {
			t.Errorf("no line %q in\n%s", line, got.out)
		}
	}
	for _, state := range []string{"valid", "revoked", "expired"} {
		if strings.Count(got.out, state) != 1 {
			t.Errorf("%q does not appear exactly once in\n%s", state, got.out)
		}
	}
	f.runAt(t, "token", "ls").check(t, 0, "there are no tokens")
	f.runAt(t, "token", "revoke", "a1").check(t, 0, "token a1 is revoked")
	got = f.runAt(t, "token", "revoke", "a1")
	got.check(t, 0, "token a1 is revoked")
	got.checkStderr(t, "receive no more files", "  bucket-relay collectors rm far --addr "+f.url+"\n  bucket-relay collectors rm near --addr "+f.url+"\n")
	got = f.runAt(t, "token", "revoke", "a1")
	got.check(t, 0, "token a1 is revoked")
	got.checkStderr(t, "cannot list the inboxes", "token ls")
	f.runAt(t, "token", "revoke", "a1").check(t, 1)
}

func TestRevokeDoesNotAdviseRemovingWhatASuccessorInherits(t *testing.T) {
	f := newFakeNode(t, map[string][]string{
		"GET /v1/tokens":       {`{"tokens":[{"id":"a1","site":"shop","collectors":["far"]},{"id":"b2","site":"shop","expires":"2099-01-02T12:00:00Z"}]}`},
		"DELETE /v1/tokens/a1": {""},
	})
	f.runAt(t, "token", "revoke", "a1").checkStderr(t, "shop has another token", "takes over the inboxes")
}
