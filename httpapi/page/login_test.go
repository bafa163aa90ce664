package page

import (
	"encoding/json"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
	"github.com/bucket-relay/bucket-relay/httpapi/admin/login"
	"github.com/bucket-relay/bucket-relay/httpapi/page/pagetest"
)

// closedPage serves the page over TLS to the holder of the token "secret".
type closedPage struct {
	t          *testing.T
	server     *httptest.Server
	addr       string
	revoked    atomic.Bool
	downloaded atomic.Bool // a request for the history was authorized
}

func serveClosed(t *testing.T) *closedPage {
	p, s := &closedPage{t: t}, newStuckNetwork()
	authorize := func(r *http.Request, _ httpapi.Right, _ string) error {
		if p.revoked.Load() || r.Header.Get("Authorization") != "Bearer secret" {
			return httpapi.ErrNoToken
		}
		p.downloaded.CompareAndSwap(false, r.URL.Path == "/v1/history")
		return nil
	}
	sessions, cfg := login.New(authorize, nil), s.adminConfig(authorize)
	cfg.ResolveSession = sessions.Resolve
	p.server = httptest.NewUnstartedServer(admin.New(cfg, s.handlers(), sessions.Handlers()))
	p.server.Config.ErrorLog = log.New(io.Discard, "", 0) // the browser aborts handshakes
	p.server.StartTLS()
	t.Cleanup(func() {
		p.server.CloseClientConnections()
		p.server.Close()
	})
	p.addr = p.server.URL + "/"
	return p
}

func (p *closedPage) send(method, path, authorization, body string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(method, p.addr+path, strings.NewReader(body)), httptest.NewRecorder()
	r.Header.Set("Authorization", authorization)
	r.Header.Set("User-Agent", "test")
	p.server.Config.Handler.ServeHTTP(w, r)
	return w
}

// post returns a field of the response to a POST request.
func (p *closedPage) post(path, authorization, body, field string) string {
	var fields map[string]any
	w := p.send(http.MethodPost, path, authorization, body)
	err := json.Unmarshal(w.Body.Bytes(), &fields)
	value, ok := fields[field].(string)
	if err != nil || !ok || w.Code != http.StatusOK {
		p.t.Fatalf("%s: %v", w.Body, err)
	}
	return value
}

func (p *closedPage) newCode() string { return p.post("v1/login-links", "Bearer secret", "", "code") }

// newSession returns the Authorization header of a session whose link was requested with a query.
func (p *closedPage) newSession(query string) string {
	code := p.post("v1/login-links"+query, "Bearer secret", "", "code")
	return "Session " + p.post("page/session", "", `{"code":"`+code+`"}`, "session")
}

func (p *closedPage) newLink() string { return p.addr + "login#" + p.newCode() }

func TestPageLoginLink(t *testing.T) {
	b, p, other := pagetest.Open(t), serveClosed(t), serveClosed(t)
	b.AcceptCertificates()
	open := func(link string) { b.Run(pagetest.Eval(`location.assign('` + link + `')`)) } // Visit would fail at the redirect
	link := p.newLink()
	open(link)
	b.Want("the page", drawn+` && location.href === '`+p.addr+`' && document.querySelector('#read-only').hidden`)
	b.Want("no code in the tab's history", `navigation.entries().every((e) => e.url === '`+p.addr+`')`)
	b.Visit(p.addr, 360, 800)
	b.Want("the page after a reload", drawn+` && document.documentElement.scrollWidth <= innerWidth`)
	b.WantClean(p.addr)

	click(b, "#view-sites")
	b.Want("the way to a login that may invite", text("#sites", "page --invite")+` && document.querySelector('#invite-hint').checkVisibility() && !`+text("#sites", "Invite …"))
	click(b, "#view-overview")
	press(b, ".tabs", "Recent")
	click(b, "#recent a[download]")
	b.Want("the response to the download", text("#notice", "Cannot download")) // this server has no history
	if !p.downloaded.Load() {
		t.Error("the download was not authorized")
	}

	b.Visit(other.addr+"login", 1280, 800)
	b.Want("no secret at another port", `localStorage.length === 0 && document.cookie === ''`)
	open(other.newLink())
	b.Want("a second node on the same host", drawn)
	b.Visit(p.addr, 1280, 800)
	b.Want("the first session beside the second", drawn)
	b.Shot("logged-in")

	click(b, "#logout")
	b.Want("the logout", text("#state", "not logged in")+` && localStorage.length === 0`)
	open(link)
	b.Want("a used link", text("#state", "already used"))
	b.Shot("login-failed")
	open(p.newLink())
	b.Want("a new link in the same tab", drawn)
	p.revoked.Store(true)
	b.Want("the end of the session", text("#state", "not logged in")+` && localStorage.length === 0`)
}

func TestSessionPermitsTheRequestsOfTheScripts(t *testing.T) {
	t.Parallel()
	p, checked := serveClosed(t), 0
	session := p.newSession("?invite")
	paths, variable := regexp.MustCompile("['`](v1/[^'`?]+)"), regexp.MustCompile(`\$\{[^}]+\}`)
	for _, name := range assetNames(t) {
		raw, err := static.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range paths.FindAllStringSubmatch(string(raw), -1) {
			path := variable.ReplaceAllString(found[1], "retry") + "?unknown" // a change rejects the parameter after its authorization
			if !slices.ContainsFunc([]string{"POST", "PUT", "DELETE", "GET"}, func(method string) bool {
				status := p.send(method, path, session, "").Code
				return status != http.StatusForbidden && status != http.StatusUnauthorized
			}) {
				t.Errorf("%s requests %s, which a session does not permit", name, found[1])
			}
			checked++
		}
	}
	if checked == 0 {
		t.Error("no request was found in the scripts")
	}
}

// An invitation outlives the session that creates it.
func TestSessionInvitesOnlyIfItsLinkAsksForThat(t *testing.T) {
	t.Parallel()
	p := serveClosed(t)
	for authorization, mayInvite := range map[string]bool{p.newSession(""): false, p.newSession("?invite"): true, "Bearer secret": true} {
		var v View
		if err := json.Unmarshal(p.send(http.MethodGet, "page/network.json", authorization, "").Body.Bytes(), &v); err != nil {
			t.Fatal(err)
		}
		status := p.send(http.MethodPost, "v1/invitations", authorization, `{"name":"shop-6"}`).Code
		if v.Invite != mayInvite || (status == http.StatusOK) != mayInvite {
			t.Errorf("want %v, but the view says %v and the request has status %d", mayInvite, v.Invite, status)
		}
		if status := p.send(http.MethodPost, "v1/tokens", authorization, "{}").Code; authorization != "Bearer secret" && status != http.StatusForbidden {
			t.Errorf("a session's request for a token has status %d", status)
		}
	}
}
