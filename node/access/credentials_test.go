package access

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// fakeServers never reaches a server.
type fakeServers struct {
	keys     []string
	resumed  chan struct{}
	attempts int
}

func (f *fakeServers) ServerKeys() []string     { return f.keys }
func (f *fakeServers) Resumed() <-chan struct{} { return f.resumed }
func (f *fakeServers) AtServer(context.Context, func(context.Context, *httpapi.Client) error) error {
	f.attempts++
	return httpapi.ErrNoNode
}

func credentialsWithKey(t *testing.T, id string) *clientCredentials {
	t.Helper()
	ring := keyring.NewRing(keyring.NewKey(time.Now()))
	cc := &clientCredentials{Identity: new(keyring.Identity), issued: keyring.Credentials{Keys: []keyring.PublicKey{{ID: id}}}}
	if err := cc.install(ring.Sign(&keyring.Token{Expires: time.Now().Add(time.Hour)}, keyring.KeyID{}), keyring.Credentials{}); err != nil {
		t.Fatal(err)
	}
	return cc
}

// awaitRenewal waits for the next renewal in a network whose table never changes.
func awaitRenewal(t *testing.T, cc *clientCredentials, servers Servers) {
	(&Control{client: cc, network: emptyNetwork{}}).awaitRenewal(t.Context(), servers, fsm.Table{}, new(retry.Backoff))
}

func TestCertificateIsRenewedDailyOrWhenNetworkKeysMayHaveChanged(t *testing.T) {
	for name, c := range map[string]struct {
		keys []string
		want time.Duration
	}{
		"same keys":    {[]string{"a"}, 24 * time.Hour},
		"a new key":    {[]string{"b", "a"}, time.Hour},
		"older server": {nil, time.Hour},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			if awaitRenewal(t, credentialsWithKey(t, "a"), &fakeServers{keys: c.keys}); time.Since(began) != c.want {
				t.Errorf("%s: renewed after %v, want %v", name, time.Since(began), c.want)
			}
		})
	}
}

// The machine was suspended for weeks, and reconnects.
func TestCertificateIsRenewedWhenMembersReportALaterTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cc, servers, began := credentialsWithKey(t, "a"), &fakeServers{keys: []string{"a"}, resumed: make(chan struct{})}, time.Now()
		time.AfterFunc(time.Minute, func() {
			cc.SetMemberTime(time.Now().AddDate(0, 0, 40))
			servers.resumed <- struct{}{}
		})
		if awaitRenewal(t, cc, servers); time.Since(began) != time.Minute {
			t.Errorf("renewed after %v, want a minute", time.Since(began))
		}
	})
}

func TestFailedRenewalsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		servers := &fakeServers{}
		if credentialsWithKey(t, "a").renewWithRetries(ctx, servers) || servers.attempts > 300 {
			t.Errorf("%d attempts in a day", servers.attempts)
		}
	})
}

func TestExpiredTokenExplainsTheMissingCertificate(t *testing.T) {
	for left, rejected := range map[time.Duration]bool{-time.Second: true, time.Hour: false} {
		cc := credentialsWithKey(t, "a")
		cc.current.Store(&ownToken{token: keyring.Token{ID: "t1", Expires: time.Now().Add(left)}})
		if err := cc.certificateErr(); err == nil || errors.Is(err, httpapi.ErrNoToken) != rejected || !strings.Contains(err.Error(), "expired") {
			t.Errorf("with %v left: %v", left, err)
		}
	}
}

func TestCertificateThatArrivesDuringTheCheckHasNotExpired(t *testing.T) {
	t.Parallel()
	ring := mustOpenMember(t).guard.Ring()
	token := keyring.Token{Holder: "shop", Scopes: []string{"send:sales"}, Expires: time.Now().Add(time.Hour)}
	text := ring.Sign(&token, keyring.KeyID{})
	for range 20 {
		cc := mustStartSite(t, mustWriteSite(t, siteFiles{"token": text}))
		issued, err := ring.Issue(cc.key.Public(), token, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		installed := make(chan error, 1)
		go func() { installed <- cc.installRenewal(Certified{Credentials: issued}) }()
		err = cc.certificateErr()
		for err != nil && strings.Contains(err.Error(), "no server has responded yet") {
			err = cc.certificateErr()
		}
		if err := errors.Join(err, <-installed); err != nil {
			t.Fatal(err)
		}
	}
}
