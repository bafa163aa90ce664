package main

import (
	"crypto/tls"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/bucket-relay/bucket-relay/cmd/bucket-relay/internal/setup"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// mustLogIn opens the link that the command page prints, like a browser whose user accepts the certificate.
// It returns a function that posts in that session.
func mustLogIn(t *testing.T, server string, flags ...string) func(path, body string) (int, string) {
	t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	t.Cleanup(client.CloseIdleConnections)
	var login struct{ Session string }
	post := func(path, body string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, server+path, strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", httpapi.SessionScheme+login.Session)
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
	got := runLocal(t, append([]string{"page", "--addr", server}, flags...)...)
	_, code, _ := strings.Cut(strings.TrimSpace(got.out), "#")
	if _, text := post("/page/session", `{"code":"`+code+`"}`); json.Unmarshal([]byte(text), &login) != nil || login.Session == "" {
		t.Fatalf("page: %+v; login: %s", got, text)
	}
	return post
}

func TestSiteJoinsWithAnInvitationFromThePage(t *testing.T) {
	server, dataDir := mustRunMember(t)
	t.Setenv("BUCKET_RELAY_DATA_DIR", dataDir)
	const request = `{"name":"shop-6","send":["sales"],"collect":["prices"],"options":{"prices":["replace"]}`
	if status, text := mustLogIn(t, server)("/v1/invitations", request+"}"); status != http.StatusForbidden || !strings.Contains(text, "page --invite") {
		t.Errorf("an ordinary session: %d %s", status, text)
	}
	post := mustLogIn(t, server, "--invite")
	for body, want := range map[string]string{
		request + `,"dry_run":true}`:                                 "the cluster sales does not exist yet",
		request + `,"servers":["http://hub"]}`:                       "want host, host:port",
		`{"send":["sales"]}`:                                         "needs a name",
		`{"name":"N1","send":["sales"]}`:                             "a member is already named",
		`{"name":"shop-6"}`:                                          "clusters that the site sends to",
		`{"name":"shop-6","collect":["../etc"]}`:                     "not a valid name",
		`{"name":"shop-6","send":["a"],"options":{"a":["replace"]}}`: "has no inbox",
	} {
		if _, text := post("/v1/invitations", body); !strings.Contains(text, want) || setup.Contains(text) {
			t.Errorf("%s: got %s, want %q", body, text, want)
		}
	}
	if got := runLocal(t, "token", "ls", "--json", "--addr", server); got.code != 0 || strings.Contains(got.out, "send:") {
		t.Errorf("a dry run or a rejected request has created a token: %+v", got)
	}

	_, text := post("/v1/invitations", request+"}")
	inv, err := setup.Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	_, token, err := keyring.FromToken(inv.Token)
	if err != nil || token.Holder != "shop-6" || !token.Renews || !slices.Equal(token.Scopes, []string{"collect:prices", "send:sales"}) || !slices.Equal(token.Options["prices"], []string{"replace"}) {
		t.Errorf("the token is %+v, %v", token, err)
	}
	if got, _ := joinWith(t, inv); got.code != 0 || !strings.Contains(got.out, "sales") || !strings.Contains(got.out, "prices") {
		t.Errorf("join: %+v", got)
	}

	isRevoked := func() bool {
		return strings.Contains(runLocal(t, "token", "ls", "--json", "--addr", server).out, `"revoked": true`)
	}
	for _, body := range []string{`"shop-*"`, `"shop-7"`, `"shop-6","send":["more"]`, `"shop-6","servers":["http://hub"]`, `"shop-6","dry_run":true`} {
		if _, text := post("/v1/invitations", `{"replace":true,"name":`+body+"}"); setup.Contains(text) || isRevoked() {
			t.Errorf("%s has replaced the device: %s", body, text)
		}
	}
	_, text = post("/v1/invitations", `{"name":"shop-6","replace":true}`)
	next, err := setup.Parse(text)
	if err != nil || !isRevoked() || !slices.Equal(next.Send, inv.Send) || !slices.Equal(next.Collect, inv.Collect) || !next.Options.Equal(inv.Options) {
		t.Errorf("the replacement is %s, %v", text, err)
	}
}
