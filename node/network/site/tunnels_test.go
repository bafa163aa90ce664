package site

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/dial/tunnel"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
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
		open := func(context.Context) (net.Conn, error) { return site.endpoints.Dial(nil, tunnel.AdminName, "site:80") }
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

func TestMembersChangeOnlyStrandedQueuesOfPermittedClusters(t *testing.T) {
	t.Parallel()
	token := keyring.Token{Scopes: []string{"send:sales", "send:empty"}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	text := keyring.NewRing(keyring.NewKey(time.Now())).Sign(&token, keyring.KeyID{})
	control := mustOpenAccess(t, config.Security{Token: config.Secret(text)})
	table := fsm.Table{Index: 1, Clusters: map[fsm.ClusterName]fsm.Cluster{"sales": {Collectors: []fsm.Collector{{ID: "listed"}}}}}
	for name, tc := range map[string]struct {
		table fsm.Table
		queue string
		want  error
	}{
		"the collector has left":        {table, "sales@gone", nil},
		"the cluster has no collectors": {table, "empty@", nil},
		"the collector is listed":       {table, "sales@listed", httpapi.ErrForbidden},
		"the cluster has a collector":   {table, "sales@", httpapi.ErrForbidden},
		"the right was withdrawn":       {table, "orders@hidden", httpapi.ErrForbidden},
		"the site has no table":         {fsm.Table{}, "sales@gone", httpapi.ErrForbidden},
	} {
		site := &Tunnels{cfg: TunnelsConfig{Access: control, Network: fixedTable{table: tc.table}}}
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/v1/queues/drop", strings.NewReader(`{"queue":"`+tc.queue+`"}`))
		if err := site.authorizeQueueChange(r); !errors.Is(err, tc.want) {
			t.Errorf("%s: got %v, want %v", name, err, tc.want)
		}
	}
}

// fixedTable is a Network that has only a table.
type fixedTable struct {
	Network
	table fsm.Table
}

func (n fixedTable) Table() (fsm.Table, <-chan struct{}) { return n.table, nil }

// emptyNetwork is a network without collectors or revoked tokens.
type emptyNetwork struct{ access.Network }

func (emptyNetwork) Table() (fsm.Table, <-chan struct{}) { return fsm.Table{}, nil }

func mustOpenAccess(t *testing.T, security config.Security) *access.Control {
	t.Helper()
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	id, err := datadir.OpenIdentity(dir, "site")
	if err != nil {
		t.Fatal(err)
	}
	control, err := access.Open(access.Config{
		Name: "site", DataDir: dir, Identity: id, Settings: access.Settings{Security: security}, Logger: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	control.Attach(emptyNetwork{})
	return control
}

// mustStartSite starts a site that has network.remote_admin and no server. Its admin API requires the
// right that the path of the request names.
func mustStartSite(t *testing.T, ring *keyring.Ring) *Tunnels {
	t.Helper()
	control, log := mustOpenAccess(t, config.Security{Keys: ring}), slog.New(slog.DiscardHandler)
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
