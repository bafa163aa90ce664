package node

import (
	"encoding/json"
	"net/http"
	"net/http/cookiejar"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// loginClient is a browser with cookies.
type loginClient struct {
	t      *testing.T
	n      *Node
	client *http.Client
}

func newLoginClient(t *testing.T, n *Node) loginClient {
	client := browser(t, n)
	client.Jar, _ = cookiejar.New(nil) // never fails
	return loginClient{t, n, client}
}

// want sends a request such as "GET /" and checks the status of the response.
func (c loginClient) want(status int, request, authorization, body string) (*http.Response, string) {
	c.t.Helper()
	method, path, _ := strings.Cut(request, " ")
	resp, text := fetch(c.t, c.client, method, "https://"+c.n.Addr()+path, authorization, body)
	if resp.StatusCode != status {
		c.t.Fatalf("%s: status %d, want %d: %s", request, resp.StatusCode, status, text)
	}
	return resp, text
}

// link returns the body of the request that uses a new link.
func (c loginClient) link(token string) string {
	var link httpapi.LoginLink
	_, text := c.want(200, "POST /v1/login-links", "Bearer "+token, "")
	if err := json.Unmarshal([]byte(text), &link); err != nil || link.Code == "" {
		c.t.Fatalf("%s: %v", text, err)
	}
	return `{"code":"` + link.Code + `"}`
}

// logIn uses a link and returns the session's Authorization header and cookie.
func (c loginClient) logIn(link string) (string, *http.Cookie) {
	var got struct{ Session string }
	resp, text := c.want(200, "POST /page/session", "", link)
	if err := json.Unmarshal([]byte(text), &got); err != nil || len(resp.Cookies()) != 1 {
		c.t.Fatalf("%s: %v", text, err)
	}
	return "Session " + got.Session, resp.Cookies()[0]
}

func TestThreatSessionGrantsOnlyThePage(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, log := closedNode(t, func(*config.Config) {})
		c := newLoginClient(t, n)
		c.want(401, "POST /v1/login-links", "", "")
		c.want(403, "POST /v1/login-links", "Bearer "+n.sign(time.Now(), "send:c"), "")
		c.want(401, "GET /", "", "")
		link := c.link(n.sign(time.Now(), keyring.ScopeAdmin))
		session, cookie := c.logIn(link)
		c.want(403, "POST /page/session", "", link)

		// Other ports of the host receive the cookie, so it must grant no data and no change.
		c.want(200, "GET /", "", "")
		c.want(200, "GET /page/page.js", "", "")
		for _, request := range []string{"GET /page/network.json", "GET /page/network.jso%6e", "GET /v1/dead", "POST /v1/pause"} {
			c.want(401, request, "", "")
			c.want(401, request, "Session "+cookie.Value, "")
		}

		c.want(200, "GET /page/network.json", session, "")
		c.want(200, "POST /v1/pause", session, `{"kind":"outbox","name":"out"}`)
		for _, request := range []string{"POST /v1/tokens", "POST /v1/certificate", "POST /v1/login-links", "POST /v1/reload", "GET /v1/snapshot"} {
			c.want(403, request, session, "")
		}
		if resp, _ := fetch(t, c.client, "PUT", "https://"+n.Table().Clusters["c"].Collectors[0].HostPort()+"/a", session, "text"); resp.StatusCode != 401 {
			t.Errorf("a collector answers a session with status %d", resp.StatusCode)
		}

		c.want(204, "DELETE /page/session", session, "")
		if resp, _ := c.want(401, "GET /page/network.json", session, ""); resp.Header.Get("WWW-Authenticate") != "" {
			t.Error("an ended session makes the browser ask for a password")
		}
		if log.Has(strings.TrimPrefix(session, "Session ")) || log.Has(cookie.Value) || !log.Has("page session started") {
			t.Error("the log has a secret, or lacks the login")
		}
	})
}

func TestThreatSessionDependsOnItsToken(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		n, _ := closedNode(t, func(*config.Config) {})
		c, token := newLoginClient(t, n), n.sign(time.Now(), keyring.ScopeRead)
		session, _ := c.logIn(c.link(token))
		c.want(200, "GET /page/network.json", session, "")
		c.want(403, "POST /v1/pause", session, `{"kind":"outbox","name":"out"}`)
		c.want(403, "POST /v1/login-links?invite", "Bearer "+token, "")

		exposed := c.link(token)
		if resp, _ := fetch(t, c.client, "POST", "http://"+n.Addr()+"/page/session", "", exposed); resp.StatusCode != 403 {
			t.Errorf("status %d for a link without encryption", resp.StatusCode)
		}
		c.want(403, "POST /page/session", "", exposed)

		unused := c.link(token)
		n.withKeys(keyring.NewKey(time.Now()))
		jar := c.client.Jar
		c = newLoginClient(t, n) // trusts the new authority
		c.client.Jar = jar
		c.want(401, "GET /page/network.json", session, "")
		c.want(403, "POST /page/session", "", unused)
		if resp, _ := c.want(401, "GET /", "", ""); resp.Header.Get("WWW-Authenticate") == "" {
			t.Error("a cookie that is no longer valid keeps the browser from asking for a token")
		}
	})
}

func TestOpenNetworkNeedsNoLoginLink(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		client := clientOf(t, mustOpen(t, relayConfig(t, t.TempDir(), "nil")))
		if link, err := client.NewLoginLink(t.Context()); err != nil || link != (httpapi.LoginLink{}) {
			t.Errorf("%+v, %v", link, err)
		}
	})
}

func TestPublicAddress(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ advertise, listening, want string }{
		{"hub", "[::]:10088", "hub:10088"}, {"2001:db8::1", "[2001:db8::1]:80", "[2001:db8::1]:80"},
		{"hub", "127.0.0.1:10088", ""}, {"", "0.0.0.0:10088", ""},
	} {
		if got := publicAddress(c.advertise, c.listening); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestPageAddressFollowsAMove(t *testing.T) {
	t.Parallel()
	for urls, want := range map[string]string{"": "old:10088", "https://new:443 https://old:10088": "old:10088", "https://new:443": "new:443"} {
		if got := pageAddress("old:10088", strings.Fields(urls)); got != want {
			t.Errorf("%q: got %q", urls, got)
		}
	}
}
