package site

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/datadir"
	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// A gateway connects only members to a site's admin API. The test bypasses the gateway, because the site
// must not rely on that check. All callers send a token with the scope admin.
func TestThreatSiteServesItsAdminAPIOnlyToMembers(t *testing.T) {
	t.Parallel()
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	token := keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	text := ring.Sign(&token, keyring.KeyID{})
	certify := func(i *keyring.Identity) (nodeID string) {
		key := keyring.NewClientKey()
		credentials, err := ring.Issue(key.Public(), token, time.Now())
		if err == nil {
			_, err = i.UseToken(text, key, credentials)
		}
		if err != nil {
			t.Fatal(err)
		}
		return key.ID()
	}
	site := mustStartSite(t, ring)
	name := keyring.NameOf(certify(site.cfg.Access.Guard().Identity)) // replaces the network key with a site's credentials
	otherSite := new(keyring.Identity)
	certify(otherSite)
	tokenHolder, _, err := keyring.FromToken(text)
	if err != nil {
		t.Fatal(err)
	}

	for caller, c := range map[string]struct {
		identity *keyring.Identity
		want     int
	}{
		"member":       {keyring.NewMember(ring, keyring.Hosts{}), http.StatusOK},
		"another site": {otherSite, http.StatusForbidden},
		"token holder": {tokenHolder, http.StatusForbidden},
	} {
		open := func(context.Context) (net.Conn, error) { return site.endpoints.Dial(tunnel.AdminName, "site:80") }
		transport := &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return c.identity.Dial(ctx, address, name, false, open)
		}}
		for _, right := range []httpapi.Right{httpapi.RightRead, httpapi.RightOperate} {
			status, body := mustGet(t, transport, "http://site/"+string(right), text)
			if status != c.want || status != http.StatusOK && !strings.Contains(body, "only members may query a site") {
				t.Errorf("%s, right %s: %d %s, want %d", caller, right, status, body, c.want)
			}
		}
	}
}

// emptyNetwork is a network without collectors or revoked tokens.
type emptyNetwork struct{ access.Network }

func (emptyNetwork) Table() (fsm.Table, <-chan struct{}) { return fsm.Table{}, nil }
func (emptyNetwork) IsRevoked(string) bool               { return false }

// mustStartSite starts a site that has network.remote_admin and no server. Its admin API requires the
// right that the path of the request names.
func mustStartSite(t *testing.T, ring *keyring.Ring) *Tunnels {
	t.Helper()
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	id, err := datadir.OpenIdentity(dir, "site")
	if err != nil {
		t.Fatal(err)
	}
	control, err := access.Open(access.Config{
		Name: "site", DataDir: dir, Identity: id, Settings: access.Settings{Security: config.Security{Keys: ring}}, Logger: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	control.Attach(emptyNetwork{})
	site := &Tunnels{cfg: TunnelsConfig{Access: control, Logger: log}, endpoints: new(tunnel.Endpoints), site: tunnel.NewSite(tunnel.SiteConfig{})}
	site.cfg.Node.Network.RemoteAdmin = true
	site.Start(t.Context(), func(authorize httpapi.Authorize) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if err := authorize(r, httpapi.Right(r.URL.Path[1:]), ""); err != nil {
				httpapi.WriteProblem(w, r, err)
			}
		})
	})
	t.Cleanup(func() {
		if err := site.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return site
}

func mustGet(t *testing.T, transport http.RoundTripper, url, token string) (status int, body string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Header.Set("Authorization", "Bearer "+token)
	resp, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = resp.Body.Close() }()
	raw, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(raw)
}
