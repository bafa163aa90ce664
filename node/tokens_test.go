package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi/apitest/wiretest"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// closedNode opens a node of a static network that is closed to strangers: it has a network key and
// requires authentication.
func closedNode(t *testing.T, change func(*config.Config)) (*Node, *nodetest.Log) {
	t.Helper()
	cfg := relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]")
	cfg.Security.Keys = keyring.NewRing(keyring.NewKey(time.Now()))
	change(&cfg)
	log := new(nodetest.Log)
	n, err := environmentOf(t).Open(t.Context(), cfg, "test", slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n, log
}

// sign returns a token that is signed with the node's network key and is valid for one hour from
// the given time.
func (n *Node) sign(from time.Time, scopes ...string) string {
	return n.access.Guard().Ring().Sign(&keyring.Token{Scopes: scopes, Made: from, Expires: from.Add(time.Hour)}, keyring.KeyID{})
}

// browser returns a client that trusts the network's CA and has no credentials.
func browser(t *testing.T, n *Node) *http.Client {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(n.access.Guard().Ring().CA())
	client := simnet.Client(t)
	client.Transport.(*http.Transport).TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	return client
}

func fetch(t *testing.T, client *http.Client, method, url, authorization, body string) (*http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	if name, password, basic := strings.Cut(authorization, ":"); basic {
		req.SetBasicAuth(name, password)
	} else if authorization != "" {
		req.Header.Set("Authorization", authorization)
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
	return resp, string(text)
}

func TestTokenWorksAsBasicPasswordAndBearer(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, log := closedNode(t, func(*config.Config) {})
		client, url := browser(t, n), "https://"+n.Addr()+"/v1/status"
		resp, _ := fetch(t, client, http.MethodGet, url, "", "")
		if resp.StatusCode != http.StatusUnauthorized || !strings.HasPrefix(resp.Header.Get("WWW-Authenticate"), "Basic ") {
			t.Errorf("without a token: %d, challenge %q; want 401 with a Basic challenge", resp.StatusCode, resp.Header.Get("WWW-Authenticate"))
		}
		good := n.sign(time.Now(), keyring.ScopeRead)
		for how, authorization := range map[string]string{"curl -u :TOKEN": ":" + good, "a browser's login": "me:" + good, "Bearer": "bearer " + good} {
			if resp, body := fetch(t, client, http.MethodGet, url, authorization, ""); resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %d %s", how, resp.StatusCode, body)
			}
		}
		if log.Has("token rejected") {
			t.Error("the log reports a rejected token, but none was rejected")
		}

		// The response and the log name both times, so that an operator can notice a wrong clock.
		made := time.Now().Add(-2 * time.Hour)
		resp, body := fetch(t, client, http.MethodGet, url, ":"+n.sign(made, keyring.ScopeRead), "")
		want := "the token has expired: it was valid until " + made.Add(time.Hour).UTC().Format(time.RFC3339) + ", and the clock of the node that checked it shows "
		if resp.StatusCode != http.StatusUnauthorized || !strings.Contains(body, want) || !log.Has(want) {
			t.Errorf("an expired token: %d %s\nwant %q there and in the log", resp.StatusCode, body, want)
		}
	})
}

// A static network keeps no token records.
func TestTokensOfAStaticNetwork(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(*config.Config) {})
		client, url, admin := browser(t, n), "https://"+n.Addr(), ":"+n.sign(time.Now(), keyring.ScopeAdmin)
		resp, body := fetch(t, client, http.MethodPost, url+"/v1/tokens", admin, `{"scopes":["read"],"valid":"1h"}`)
		_, made, _ := strings.Cut(body, `"token":"`)
		made, _, _ = strings.Cut(made, `"`)
		if resp.StatusCode != http.StatusOK || made == "" {
			t.Fatalf("a new token: %d %s", resp.StatusCode, body)
		}
		if resp, body := fetch(t, client, http.MethodGet, url+"/v1/status", ":"+made, ""); resp.StatusCode != http.StatusOK {
			t.Errorf("the new token is rejected: %d %s", resp.StatusCode, body)
		}
		for _, call := range []string{"GET /v1/tokens", "DELETE /v1/tokens/0011223344556677"} {
			method, path, _ := strings.Cut(call, " ")
			if resp, body := fetch(t, client, method, url+path, admin, ""); resp.StatusCode != http.StatusNotImplemented || !strings.Contains(body, "replace the network key") {
				t.Errorf("%s: %d %s", call, resp.StatusCode, body)
			}
		}
		for _, wrong := range []string{
			`{"scopes":["read"],"valid":"1s"}`, `{"scopes":["read"],"valid":"1000000h"}`, `{"scopes":["read"]}`, `{"scopes":[],"valid":"1h"}`,
			`{"scopes":["send:"],"valid":"1h"}`, `{"scopes":["send:a b"],"valid":"1h"}`, `{"scopes":["member"],"valid":"1h"}`, `{"scopes":["read admin"],"valid":"1h"}`,
			`{"scopes":["read"` + strings.Repeat(`,"read"`, access.MaxScopes) + `],"valid":"1h"}`,
		} {
			if resp, body := fetch(t, client, http.MethodPost, url+"/v1/tokens", admin, wrong); resp.StatusCode != http.StatusUnprocessableEntity {
				t.Errorf("%s: %d %s", wrong, resp.StatusCode, body)
			}
		}
	})
}

// While the network key is rolled out, a node runs with `insecure` and lets unauthenticated clients
// do everything else. It must not issue tokens to them, because a token would stay valid after
// `insecure` is turned off.
func TestThreatInsecureNodeIssuesTokensOnlyToAuthenticatedCallers(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(c *config.Config) { c.Insecure = true })
		client, body := browser(t, n), `{"scopes":["admin"],"valid":"1h"}`
		if resp, text := fetch(t, client, http.MethodGet, "http://"+n.Addr()+"/v1/status", "", ""); resp.StatusCode != http.StatusOK {
			t.Fatalf("a plain request: %d %s", resp.StatusCode, text)
		}
		if resp, text := fetch(t, client, http.MethodPost, "http://"+n.Addr()+"/v1/tokens", "", body); resp.StatusCode != http.StatusUnauthorized {
			t.Errorf("an unauthenticated caller got a token: %d %s", resp.StatusCode, text)
		}
		if resp, text := fetch(t, client, http.MethodPost, "https://"+n.Addr()+"/v1/tokens", ":"+n.sign(time.Now(), keyring.ScopeAdmin), body); resp.StatusCode != http.StatusOK {
			t.Errorf("an admin got no token: %d %s", resp.StatusCode, text)
		}
	})
}

// The other node may already require authentication, and would treat the forwarded change as a
// member's.
func TestThreatInsecureNodeForwardsOnlyAuthenticatedChanges(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(c *config.Config) { c.Insecure = true })
		client, admin := browser(t, n), ":"+n.sign(time.Now(), keyring.ScopeAdmin)
		for _, c := range []struct {
			node, login string
			want        int
		}{
			{"n1", "", http.StatusOK}, {"n2", "", http.StatusUnauthorized}, {"n2", admin, http.StatusNotFound}, {"n2", "", http.StatusUnauthorized},
		} {
			resp, text := fetch(t, client, http.MethodPost, "http://"+n.Addr()+"/v1/pause?node="+c.node, c.login, `{"kind":"outbox","name":"out"}`)
			if resp.StatusCode != c.want || c.want == http.StatusUnauthorized && !strings.Contains(text, "bucket-relay token new") {
				t.Errorf("a change of %s by login %t: %d %s, want %d", c.node, c.login != "", resp.StatusCode, text, c.want)
			}
		}
		if resp, text := fetch(t, client, http.MethodGet, "http://"+n.Addr()+"/v1/queues?node=n2", "", ""); resp.StatusCode != http.StatusNotFound {
			t.Errorf("reading another node: %d %s", resp.StatusCode, text)
		}
	})
}

func TestNodeWithoutANetworkKeyHasNoTokens(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n := mustOpen(t, relayConfig(t, t.TempDir(), "[ { match: '', cluster: c } ]"))
		client := simnet.Client(t)
		for _, call := range []string{"GET /v1/ca", "GET /v1/tokens", "POST /v1/tokens"} {
			method, path, _ := strings.Cut(call, " ")
			resp, body := fetch(t, client, method, fmt.Sprintf("http://%s%s", n.Addr(), path), "", `{"scopes":["read"],"valid":"1h"}`)
			if resp.StatusCode != http.StatusNotFound || !strings.Contains(body, "no network key") {
				t.Errorf("%s: %d %s", call, resp.StatusCode, body)
			}
		}
	})
}

func TestOpenAPIHasTheCredentialsOfAClientNode(t *testing.T) {
	t.Parallel()
	api, err := wiretest.LoadAPI("../httpapi/openapi.yaml", false)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(
		api.CompareType("Credentials", reflect.TypeFor[access.Certified](), false),
		api.CompareType("PublicKey", reflect.TypeFor[keyring.PublicKey](), false),
	); err != nil {
		t.Error(err)
	}
}
