package access

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// grantedNetwork has one grant. Confirm returns confirmErr.
type grantedNetwork struct {
	emptyNetwork
	table      fsm.Table
	confirmErr error
}

func (n *grantedNetwork) Table() (fsm.Table, <-chan struct{}) { return n.table, nil }
func (n *grantedNetwork) records() Records                    { return NewRecords(grantedMember{network: n}) }

// grantedMember is the member of a grantedNetwork.
type grantedMember struct {
	Member
	network *grantedNetwork
}

func (m grantedMember) Table() (fsm.Table, <-chan struct{}) { return m.network.Table() }
func (m grantedMember) Confirm(context.Context) error       { return m.network.confirmErr }

func tableWith(g fsm.Grant) fsm.Table { return fsm.Table{Grants: []fsm.Grant{g}} }

type closeRecorder struct {
	net.Conn
	closed bool
}

func (c *closeRecorder) Close() error {
	c.closed = true
	return nil
}

// connectionWith returns the state of a connection on which a site has presented a certificate for its token.
func connectionWith(t *testing.T, ring *keyring.Ring, token keyring.Token) *tls.ConnectionState {
	t.Helper()
	issued, err := ring.Issue(keyring.NewClientKey().Public(), token, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(issued.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ring.CA())
	chains, err := leaf.Verify(x509.VerifyOptions{Roots: roots, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	if err != nil {
		t.Fatal(err)
	}
	return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: chains}
}

func TestWithdrawnRightEndsForOldTokensCertificatesAndUploads(t *testing.T) {
	t.Parallel()
	for _, presented := range []string{"token", "certificate"} {
		c, network := mustOpenMember(t), new(grantedNetwork)
		c.Attach(network)
		token := keyring.Token{Holder: "shop", Scopes: []string{"send:*"}, Expires: time.Now().Add(time.Hour)}
		text := c.guard.Ring().Sign(&token, keyring.KeyID{})
		upload := func(cluster string) (*closeRecorder, error) {
			conn := new(closeRecorder)
			r := httptest.NewRequestWithContext(withPeer(t.Context(), conn), http.MethodPut, "/", nil)
			if r.TLS = connectionWith(t, c.guard.Ring(), token); presented == "token" {
				r.TLS = &tls.ConnectionState{}
				r.Header.Set("Authorization", "Bearer "+text)
			}
			return conn, c.Authorize(r, httpapi.RightDeliver, cluster)
		}
		kept, keptErr := upload("alarms")
		lost, lostErr := upload("sales")
		if err := errors.Join(keptErr, lostErr); err != nil {
			t.Fatal(err)
		}
		network.table = tableWith(fsm.Grant{Token: token.ID, Scopes: []string{"send:alarms"}, Withdrawn: []string{"send:*"}})
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		if c.TokenLoop(ended); kept.closed || !lost.closed {
			t.Errorf("%s: aborted the permitted upload: %v, and the other: %v", presented, kept.closed, lost.closed)
		}
		_, keptErr = upload("alarms")
		if _, lostErr = upload("sales"); keptErr != nil || !errors.Is(lostErr, httpapi.ErrForbidden) {
			t.Errorf("%s: the kept right: %v; the withdrawn right: %v", presented, keptErr, lostErr)
		}
	}
}

func TestPollOfACollectingSiteSurvivesAWithdrawal(t *testing.T) {
	t.Parallel()
	c, network, conn := mustOpenMember(t), new(grantedNetwork), new(closeRecorder)
	c.Attach(network)
	token := keyring.Token{Holder: "shop", Scopes: []string{"collect:prices"}, Expires: time.Now().Add(time.Hour)}
	r := httptest.NewRequestWithContext(withPeer(t.Context(), conn), http.MethodPost, "https://hub/v1/watch", nil)
	r.Header.Set("Authorization", "Bearer "+c.guard.Ring().Sign(&token, keyring.KeyID{}))
	if err := c.Authorize(r, httpapi.RightDeliver, "prices"); !errors.Is(err, httpapi.ErrForbidden) {
		t.Fatal(err)
	}
	network.table = tableWith(fsm.Grant{Token: token.ID, Scopes: token.Scopes, Withdrawn: []string{"send:sales"}})
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if c.TokenLoop(ended); conn.closed {
		t.Error("the poll was aborted")
	}
}

func TestMemberIssuesTheNextToken(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	now, scopes := time.Now().Truncate(time.Second), []string{"send:a"}
	renews := fsm.Grant{Token: "t", Scopes: scopes, LifetimeMS: (365 * day).Milliseconds()}
	limited := fsm.Grant{Token: "t", Scopes: scopes, ExpiresMS: now.Add(day).UnixMilli()}
	changed := limited
	changed.Revision++
	for name, c := range map[string]struct {
		network grantedNetwork
		left    time.Duration
		want    time.Duration // the lifetime of the next token; 0 for none
	}{
		"a new token":               {grantedNetwork{table: tableWith(renews)}, 340 * day, 0},
		"after a month":             {grantedNetwork{table: tableWith(renews)}, 330 * day, 365 * day},
		"a hard limit":              {grantedNetwork{table: tableWith(limited)}, day, 0},
		"new rights and hard limit": {grantedNetwork{table: tableWith(changed)}, day, day},
		"no grant":                  {grantedNetwork{}, day, 0},
		"revoked":                   {grantedNetwork{table: fsm.Table{Grants: []fsm.Grant{renews}, Revoked: []string{"t"}}}, day, 0},
		"no leader":                 {grantedNetwork{table: tableWith(renews), confirmErr: httpapi.ErrNoLeader}, day, 0},
	} {
		next, due := c.network.records().nextToken(t.Context(), keyring.Token{ID: "t", Holder: "shop", Scopes: scopes, Expires: now.Add(c.left)}, device{})
		if due != (c.want > 0) || due && (next.ID != "t" || next.Expires.Sub(now).Round(time.Hour) != c.want) {
			t.Errorf("%s: due %v, %+v", name, due, next)
		}
	}
}

func TestSiteAsksForItsNextToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cc, servers := credentialsWithKey(t, "a"), &fakeServers{keys: []string{"a"}}
		cc.current.Store(&ownToken{token: keyring.Token{ID: "t", Renews: true, Made: time.Now(), Expires: time.Now().Add(12 * time.Hour)}})
		var pending retry.Backoff
		wait := func(asked, now fsm.Table) time.Duration {
			began := time.Now()
			(&Control{client: cc, network: &grantedNetwork{table: now}}).awaitRenewal(t.Context(), servers, asked, &pending)
			return time.Since(began)
		}
		if took := wait(fsm.Table{}, fsm.Table{}); took != time.Hour {
			t.Errorf("an idle site asked after %v, want a twelfth of the lifetime", took)
		}
		changed := tableWith(fsm.Grant{Token: "t", Revision: 1})
		if took := wait(fsm.Table{}, changed); took != 0 {
			t.Errorf("a site with new rights asked after %v", took)
		}
		requests := 0
		for began := time.Now(); time.Since(began) < 24*time.Hour && requests < 1000; requests++ {
			wait(changed, changed)
		}
		if requests < 50 || requests > 300 {
			t.Errorf("%d requests in a day for a token that no member issues", requests)
		}
	})
}

func TestSiteStoresOnlyRenewalsAndRetriesAFailedWrite(t *testing.T) {
	t.Parallel()
	ring, dir := keyring.NewRing(keyring.NewKey(time.Now())), t.TempDir()
	token := keyring.Token{Holder: "shop", Scopes: []string{"send:a"}, Expires: time.Now().Add(time.Hour)}
	first := ring.Sign(&token, keyring.KeyID{})
	id, err := datadir.OpenIdentity(dir, "shop")
	if err != nil {
		t.Fatal(err)
	}
	cc, err := openClientCredentials(Config{DataDir: dir, Identity: id, Settings: Settings{Security: config.Security{Token: config.Secret(first)}}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	renewWith := func(next string) error {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			_ = json.NewEncoder(w).Encode(Certified{Token: next})
		}))
		defer server.Close()
		client, err := httpapi.NewClient(server.URL)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		return cc.renew(t.Context(), client)
	}
	file, other := filepath.Join(dir, config.RenewedTokenFile), token
	if err := renewWith(ring.Sign(&other, keyring.KeyID{})); !errors.Is(err, keyring.ErrNotRenewal) || cc.tokenFor("hub:1") != first {
		t.Errorf("a token with another id: %v", err)
	}

	token.Revision++
	next := ring.SignAgain(token, keyring.KeyID{})
	if err := errors.Join(os.Mkdir(file, 0o700), renewWith(next), os.Remove(file)); err != nil || cc.tokenFor("hub:1") != next {
		t.Fatalf("a token that cannot be saved is not in use: %v", err)
	}
	if cc.setToken(first); cc.tokenFor("hub:1") != next {
		t.Error("a reload went back to the first token")
	}
	err = renewWith("")
	if stored, _ := os.ReadFile(file); err != nil || strings.TrimSpace(string(stored)) != next {
		t.Errorf("the token was not saved at the next request: %v", err)
	}
}
