package keyring

import (
	"context"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// dialClient connects a member to a client node whose token has the given scopes and lasts an hour.
// An old certificate has no collect attribute.
func dialClient(t *testing.T, old bool, scopes ...string) (*Guard, net.Conn) {
	t.Helper()
	ring, key, client := NewRing(fixedKey(1)), NewClientKey(), new(Identity)
	token := Token{Scopes: scopes, Expires: time.Now().Add(time.Hour)}
	text := ring.Sign(&token, KeyID{})
	c, err := ring.Issue(key.Public(), token, time.Now())
	if old {
		c.Certificate = ring.sign(leaf{subject: pkix.Name{SerialNumber: token.ID}, names: []string{NameOf(key.ID())}, until: token.Expires}, &key.private.PublicKey)
	}
	if _, useErr := client.UseToken(text, key, c); err != nil || useErr != nil {
		t.Fatal(err, useErr)
	}
	near, far := net.Pipe()
	accepted := make(chan error, 1)
	go func() { _, err := client.Accept(far, false, false); accepted <- err }()
	guard := NewGuard(NewMember(ring, Hosts{}), Rules{}, nil, slog.New(slog.DiscardHandler))
	conn, err := guard.DialNamed(t.Context(), "far", NameOf(key.ID()), func(context.Context) (net.Conn, error) { return near, nil })
	if err = errors.Join(err, <-accepted); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = far.Close() })
	return guard, conn
}

func TestCheckCollector(t *testing.T) {
	for name, test := range map[string]struct {
		scope    string
		old      bool
		recorded []string
		want     error
	}{
		"this cluster":               {scope: "collect:b"},
		"every cluster":              {scope: "collect:*"},
		"admin":                      {scope: "admin"},
		"another cluster":            {scope: "collect:a", want: ErrScope},
		"send only":                  {scope: "send:b", want: ErrScope},
		"old certificate, no record": {scope: "collect:a", old: true},
		"old certificate, recorded":  {scope: "collect:a", old: true, recorded: []string{"collect:a"}, want: ErrScope},
	} {
		_, conn := dialClient(t, test.old, test.scope)
		if err := CheckCollector(conn, "b", func(string) []string { return test.recorded }); !errors.Is(err, test.want) {
			t.Errorf("%s: %v, want %v", name, err, test.want)
		}
	}
}

func TestConnectionEndsWithTheReceiversCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		guard, conn := dialClient(t, false, "collect:b")
		before := guard.MayReuse(conn)
		<-time.After(2 * time.Hour)
		if after := guard.MayReuse(conn); !before || after {
			t.Errorf("usable before the expiry: %v, after: %v", before, after)
		}
	})
}
