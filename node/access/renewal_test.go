package access

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// siteFiles has the content of a site's files by their path relative to its configuration file.
type siteFiles map[string]string

const (
	renewedPath = "data/" + config.RenewedTokenFile
	clientPath  = "data/" + datadir.ClientFile
)

func mustWriteSite(t *testing.T, layers ...siteFiles) (dir string) {
	t.Helper()
	dir = t.TempDir()
	mustWriteSiteIn(t, dir, layers...)
	return dir
}

func mustWriteSiteIn(t *testing.T, dir string, layers ...siteFiles) {
	t.Helper()
	files := siteFiles{"relay.yaml": "data_dir: data\nnetwork: { servers: ['https://127.0.0.1:1'], token_file: token, tunnel: true }\n"}
	for _, layer := range layers {
		maps.Copy(files, layer)
	}
	err := os.Mkdir(filepath.Join(dir, "data"), 0o700)
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
}

func mustReadSiteFile(t *testing.T, dir, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// mustStartSite loads the credentials in dir as a starting node does.
func mustStartSite(t *testing.T, dir string) *clientCredentials {
	t.Helper()
	c, err := config.Load(filepath.Join(dir, "relay.yaml"), func(string) string { return "" }, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	id, err := datadir.OpenIdentity(c.DataDir, "shop")
	if err != nil {
		t.Fatal(err)
	}
	cc, err := openClientCredentials(Config{DataDir: c.DataDir, Identity: id, Settings: Settings{Security: c.Security}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return cc
}

// renewAt renews a site's credentials at a member that has the given table. If cut is set, half of the
// response is lost.
func renewAt(t *testing.T, member *Control, table fsm.Table, cc *clientCredentials, cut bool) error {
	t.Helper()
	network, ring := &grantedNetwork{table: table}, member.guard.Ring()
	member.Attach(network)
	r := httptest.NewRequestWithContext(withPeer(t.Context(), new(closeRecorder)), http.MethodPut, "/", nil)
	r.TLS = &tls.ConnectionState{}
	r.Header.Set("Authorization", "Bearer "+cc.tokenFor("hub:1"))
	if err := member.Authorize(r, httpapi.RightDeliver, "kept"); err != nil {
		t.Fatalf("the member rejects the site's token: %v", err)
	}
	var out Certified
	token, due := network.records().nextToken(t.Context(), peerOf(r.Context()).token, device{ring, cc.key.ID()})
	if due {
		out.Token = ring.SignAgain(token, token.Key)
	}
	var issueErr error
	out.Credentials, issueErr = ring.Issue(cc.key.Public(), token, time.Now())
	body, err := json.Marshal(out)
	if err := errors.Join(issueErr, err); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Content-Length", fmt.Sprint(len(body)))
		if cut {
			_, _ = w.Write(body[:len(body)/2])
		} else {
			_, _ = w.Write(body)
		}
	}))
	defer server.Close()
	client, err := httpapi.NewClient(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	return cc.renew(t.Context(), client)
}

// A renewal replaces renewed.token and then client.json, each by renaming a synced temporary file.
func TestInterruptedRenewalLeavesAValidToken(t *testing.T) {
	t.Parallel()
	for _, renewal := range []string{"first renewal", "configured token has expired"} {
		t.Run(renewal, func(t *testing.T) {
			t.Parallel()
			member, now := mustOpenMember(t), time.Now().Truncate(time.Second)
			token := keyring.Token{Holder: "shop", Scopes: []string{"send:kept", "send:lost"}, Renews: true, Made: now, Expires: now.Add(time.Hour)}
			before := siteFiles{"token": member.guard.Ring().Sign(&token, keyring.KeyID{})}
			if renewal != "first renewal" {
				expired := token
				expired.Made, expired.Expires = now.Add(-48*time.Hour), now.Add(-24*time.Hour)
				before = siteFiles{"token": member.guard.Ring().SignAgain(expired, token.Key), renewedPath: before["token"]}
			}
			atRevision := func(revision uint64) fsm.Table {
				return tableWith(fsm.Grant{
					Token: token.ID, Site: "shop", Scopes: []string{"send:kept"}, Withdrawn: []string{"send:lost"}, Revision: revision, LifetimeMS: time.Hour.Milliseconds(),
				})
			}
			// mustRenew also checks that the token and the certificate survive a restart.
			mustRenew := func(t *testing.T, dir string, cc *clientCredentials, table fsm.Table, want uint64) {
				t.Helper()
				if err := renewAt(t, member, table, cc, false); err != nil {
					t.Fatal(err)
				}
				restarted := mustStartSite(t, dir)
				if got := restarted.current.Load(); got.token.Revision != want || got.text != cc.tokenFor("hub:1") || restarted.certificateErr() != nil {
					t.Fatalf("after a restart: %+v and %v, want revision %d", got.token, restarted.certificateErr(), want)
				}
			}

			dir := mustWriteSite(t, before)
			site := mustStartSite(t, dir)
			mustRenew(t, dir, site, fsm.Table{}, 0)
			before[clientPath] = mustReadSiteFile(t, dir, clientPath)
			if err := renewAt(t, member, atRevision(1), site, true); err == nil || site.current.Load().token.Revision != 0 || site.certificateErr() != nil {
				t.Fatalf("after a lost response: %v, %+v, %v", err, site.current.Load().token, site.certificateErr())
			}
			mustRenew(t, dir, site, atRevision(1), 1)
			nextToken, nextClient := mustReadSiteFile(t, dir, renewedPath), mustReadSiteFile(t, dir, clientPath)

			for name, c := range map[string]struct {
				written  siteFiles
				revision uint64 // of the token with which the site starts
			}{
				"nothing written":             {nil, 0},
				"token half written":          {siteFiles{renewedPath + ".tmp": nextToken[:len(nextToken)/2]}, 0},
				"token not renamed":           {siteFiles{renewedPath + ".tmp": nextToken}, 0},
				"token renamed":               {siteFiles{renewedPath: nextToken}, 1},
				"certificate half written":    {siteFiles{renewedPath: nextToken, clientPath + ".tmp": nextClient[:len(nextClient)/2]}, 1},
				"certificate not renamed":     {siteFiles{renewedPath: nextToken, clientPath + ".tmp": nextClient}, 1},
				"both renamed":                {siteFiles{renewedPath: nextToken, clientPath: nextClient}, 1},
				"only the certificate stored": {siteFiles{clientPath: nextClient}, 0}, // the token's write failed or hung
			} {
				t.Run(name, func(t *testing.T) {
					dir := mustWriteSite(t, before, c.written)
					cc := mustStartSite(t, dir)
					if got := cc.current.Load().token; got.Revision != c.revision || cc.key.ID() != site.key.ID() || cc.certificateErr() != nil {
						t.Fatalf("node %s starts with %+v and %v, want node %s and revision %d", cc.key.ID(), got, cc.certificateErr(), site.key.ID(), c.revision)
					}
					mustRenew(t, dir, cc, atRevision(1), 1)
					mustRenew(t, dir, cc, atRevision(2), 2)
				})
			}
		})
	}
}

// The site was offline for longer than its shortened lifetime, and has not restarted.
func TestRunningSiteRenewsAnExpiredTokenWithItsTokenFile(t *testing.T) {
	t.Parallel()
	member, now := mustOpenMember(t), time.Now().Truncate(time.Second)
	first := keyring.Token{Holder: "shop", Scopes: []string{"send:kept"}, Renews: true, Made: now, Expires: now.Add(48 * time.Hour)}
	cc := mustStartSite(t, mustWriteSite(t, siteFiles{"token": member.guard.Ring().Sign(&first, keyring.KeyID{})}))
	site := &Control{client: cc}
	if got := site.FallbackExpiry(); !got.IsZero() {
		t.Errorf("before a renewal, the fallback expires at %v", got)
	}
	expired := first
	expired.Revision, expired.Made, expired.Expires = 1, now.Add(-3*time.Hour), now.Add(-2*time.Hour)
	cc.token = member.guard.Ring().SignAgain(expired, first.Key)
	if err := cc.install(cc.token, cc.issued); err != nil {
		t.Fatal(err)
	}
	table := tableWith(fsm.Grant{Token: first.ID, Site: "shop", Scopes: first.Scopes, Revision: 1, LifetimeMS: time.Hour.Milliseconds()})
	if err := renewAt(t, member, table, cc, false); err != nil {
		t.Fatal(err)
	}
	if got := cc.current.Load(); got.token.Revision != 1 || !got.token.Expires.After(now) || got.text != cc.tokenFor("hub:1") {
		t.Errorf("the site has the token %+v, or presents another one", got.token)
	}
	if got := site.FallbackExpiry(); !got.Equal(first.Expires) {
		t.Errorf("the fallback expires at %v, want %v", got, first.Expires)
	}
}
