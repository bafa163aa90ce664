package access

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// emptyNetwork is a Network without collectors or revoked tokens.
type emptyNetwork struct{}

func (emptyNetwork) Table() (fsm.Table, <-chan struct{}) { return fsm.Table{}, nil }
func (emptyNetwork) Reconnect()                          {}
func (emptyNetwork) Records() (Records, error)           { return Records{}, httpapi.ErrNotInNetwork }
func (emptyNetwork) SiteErr() error                      { return nil }
func (emptyNetwork) TellKeys()                           {}

// mustOpenMember returns the Control of a node with a network key.
func mustOpenMember(t *testing.T, plainFrom ...netip.Prefix) *Control {
	t.Helper()
	security := config.Security{Keys: keyring.NewRing(keyring.NewKey(time.Now())), PlainFrom: plainFrom}
	c, err := Open(Config{Identity: new(datadir.Keeper), Name: "n1", DataDir: t.TempDir(), Settings: Settings{Security: security}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c.Attach(emptyNetwork{})
	return c
}

// sign returns a token that is valid for an hour.
func sign(c *Control, scopes ...string) string {
	now := time.Now()
	return c.guard.Ring().Sign(&keyring.Token{Scopes: scopes, Made: now, Expires: now.Add(time.Hour)}, keyring.KeyID{})
}

func TestThreatScopesGrantOnlyTheirRights(t *testing.T) {
	t.Parallel()
	c := mustOpenMember(t)
	all := []string{
		"deliver orders", "deliver invoices", "follow orders", "follow invoices", "follow *", "collect orders", "collect invoices", "collect *",
		"read", "original", "operate", "node 7c1e", "member",
	}
	for scopes, want := range map[string][]string{
		"":                           nil,
		"send:orders":                {"deliver orders", "follow orders"},
		"send:*":                     {"deliver orders", "deliver invoices", "follow orders", "follow invoices", "follow *"},
		"collect:orders":             {"follow orders", "collect orders"},
		"collect:*":                  {"follow orders", "follow invoices", "follow *", "collect orders", "collect invoices", "collect *"},
		"read":                       {"follow orders", "follow invoices", "follow *", "read"},
		"send:orders collect:orders": {"deliver orders", "follow orders", "collect orders"},
		"admin":                      all[:len(all)-2],
		"send:":                      nil, // an empty name matches no cluster
		"send":                       nil,
		"member":                     nil,
	} {
		token := sign(c, strings.Fields(scopes)...)
		for _, what := range all {
			right, cluster, _ := strings.Cut(what, " ")
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.TLS = &tls.ConnectionState{}
			r.Header.Set("Authorization", "Bearer "+token)
			err := c.Authorize(r, httpapi.Right(right), cluster)
			if allowed := slices.Contains(want, what); (err == nil) != allowed || err != nil && !errors.Is(err, httpapi.ErrForbidden) {
				t.Errorf("scope %q, %s: %v, want it allowed: %v", scopes, what, err, allowed)
			}
		}
	}
}

func TestThreatUnencryptedTokenIsRejected(t *testing.T) {
	t.Parallel()
	c := mustOpenMember(t, netip.MustParsePrefix("10.0.5.0/24"))
	for from, ok := range map[string]bool{"192.0.2.1:1234": false, "127.0.0.1:1234": true, "[::1]:1234": true, "10.0.5.7:1234": true} {
		r := httptest.NewRequest(http.MethodGet, "/", nil)
		r.RemoteAddr = from
		r.SetBasicAuth("", sign(c, keyring.ScopeAdmin))
		if err := c.Authorize(r, httpapi.RightOperate, ""); (err == nil) != ok || err != nil && !strings.Contains(err.Error(), "revoke it") {
			t.Errorf("without encryption from %s: %v", from, err)
		}
	}
}

// Loopback grants no rights: every local user, and every client of a local proxy, connects from there.
func TestThreatWithoutATokenNothingIsAllowed(t *testing.T) {
	t.Parallel()
	c := mustOpenMember(t, netip.MustParsePrefix("10.0.5.0/24"))
	forLegacy := []httpapi.Right{httpapi.RightDeliver, httpapi.RightFollow, httpapi.RightRead, httpapi.RightLegacy}
	for _, right := range append(forLegacy, httpapi.RightCollect, httpapi.RightOperate, httpapi.RightMember, httpapi.RightNode) {
		for from, secured := range map[string]bool{"127.0.0.1:1": false, "[::1]:1": true, "192.0.2.1:1": false, "10.0.5.1:1": true, "10.0.5.2:1": false} {
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			if r.RemoteAddr = from; secured {
				r.TLS = &tls.ConnectionState{}
			}
			want := from == "10.0.5.2:1" && slices.Contains(forLegacy, right)
			if err := c.Authorize(r, right, "orders"); (err == nil) != want {
				t.Errorf("%s from %s, encrypted %v: %v", right, from, secured, err)
			}
		}
	}
	info, err := os.Stat(filepath.Join(c.cfg.DataDir, datadir.TokenFile))
	if err != nil || runtime.GOOS != "windows" && info.Mode().Perm() != 0o600 {
		t.Errorf("the local token has mode %v, %v", info.Mode(), err)
	}
}

// The admin API of a client node verifies no token of the network, and its own token may have the admin scope.
func TestThreatClientNodeForwardsNoChange(t *testing.T) {
	c := &Control{client: &clientCredentials{token: "an administrator's"}}
	if err := c.AuthorizeForward(t.Context(), "n1"); !errors.Is(err, httpapi.ErrClientOnly) {
		t.Errorf("got %v, want ErrClientOnly", err)
	}
}

// Another client node could use the token to impersonate this node.
func TestThreatTokenIsSentOnlyToMembers(t *testing.T) {
	cc := &clientCredentials{token: "secret"}
	for address, want := range map[string]string{
		"10.0.0.1:10088": "secret",
		httpapi.AddressOf(keyring.NewClientKey().ID(), "10.0.0.1:10100"): "",
		httpapi.AddressOf(httpapi.Unnamed, "10.0.0.1:10100"):             "",
	} {
		if got := cc.tokenFor(address); got != want {
			t.Errorf("%s gets token %q, want %q", address, got, want)
		}
	}
}

func TestRejectionNamesTheNeededScope(t *testing.T) {
	const newToken = "; use a member's own token, or create a token with `bucket-relay token new` on a member"
	t.Parallel()
	for right, want := range map[httpapi.Right]string{
		httpapi.RightDeliver: "the scope send:c", httpapi.RightRead: "the scope read" + newToken, httpapi.RightOperate: "the scope admin" + newToken, httpapi.RightNode: "for nodes",
	} {
		if got := neededScope(right, "c").String(); !strings.HasSuffix(got, want) {
			t.Errorf("right %v: got %q, want %q", right, got, want)
		}
	}
}
