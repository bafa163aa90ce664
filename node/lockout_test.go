package node

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/access"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

// clientAs returns a client of the hub that presents an identity's certificate, and a token unless it is empty.
func (h *rightsHub) clientAs(i *keyring.Identity, token string) *httpapi.Client {
	h.t.Helper()
	c, err := httpapi.NewPeerClient(httpapi.Access{
		From:  simnet.Machine(h.t),
		Token: func(string) string { return token },
		Secure: func(ctx context.Context, address string, dial httpapi.Dial) (net.Conn, error) {
			return i.Dial(ctx, address, keyring.NameOf(""), false, func(ctx context.Context) (net.Conn, error) { return dial(ctx, address) })
		},
	}, h.Addr())
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(c.Close)
	return c
}

func TestThreatOldNetworkKeyEarnsNothingOfTheNewOne(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		h, ctx := mustOpenRightsHub(t), t.Context()
		old, next := keyring.NewKey(time.Unix(1, 0)), keyring.NewKey(time.Unix(2, 0))
		h.withKeys(old, next)
		nodetest.Eventually(t, "both network keys in gossip", func() (bool, string) {
			all, err := h.network.Members()
			return err == nil && len(all.Members[0].Keys) == 2, fmt.Sprint(all, err)
		})
		stolen := keyring.NewRing(old)
		forged := stolen.Sign(&keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Expires: time.Now().Add(time.Hour)}, old.ID())
		holder, _, err := keyring.FromToken(forged)
		if err != nil {
			t.Fatal(err)
		}
		var got access.Certified
		if err := h.clientAs(holder, forged).Certify(ctx, httpapi.CertificateRequest{Key: keyring.NewClientKey().Public(), NewKey: true}, &got); err != nil {
			t.Fatal(err)
		}
		if cert, err := x509.ParseCertificate(got.Certificate[0]); err != nil || !strings.HasSuffix(cert.Issuer.CommonName, old.String()) || got.Token != "" {
			t.Errorf("a forged token has earned a token, or a certificate of the new network key: %v", err)
		}
		statusAfterwards := map[string]int{} // by token
		for c, want := range map[*httpapi.Client]int{
			h.clientAs(holder, forged):                                 http.StatusUnauthorized,
			h.clientAs(keyring.NewMember(stolen, keyring.Hosts{}), ""): http.StatusUnauthorized,
			h.clientAs(h.access.Guard().Identity, ""):                  http.StatusOK,
		} {
			made, err := c.NewToken(ctx, httpapi.TokenRequest{Scopes: []string{keyring.ScopeAdmin}, Valid: "1h"})
			if err != nil {
				t.Fatal(err)
			}
			statusAfterwards[made.Text] = want
			if _, err := c.CarrySites(ctx, httpapi.KeyCarry{Before: time.Now()}); errors.Is(err, httpapi.ErrForbidden) == (want == http.StatusOK) {
				t.Errorf("a request for approvals: %v", err)
			}
		}

		if err := datadir.WriteSecret(filepath.Join(h.dir, "secret"), next.Secret()); err != nil {
			t.Fatal(err)
		}
		for _, avoid := range []bool{true, false} {
			done, err := h.reloadWith(ctx, reloadOrder{ReloadRequest: httpapi.ReloadRequest{AvoidLockout: avoid, AllowLockout: true}})
			if err != nil || done.Cancelled != avoid || done.Lockout == nil || len(done.Lockout.Tokens) != 2 {
				t.Fatalf("a reload with AvoidLockout %v: %+v, %v", avoid, done, err)
			}
		}
		for token, want := range statusAfterwards {
			if got := h.statusWith(token, "sales"); got != want {
				t.Errorf("a token gets status %d, want %d", got, want)
			}
		}
	})
}
