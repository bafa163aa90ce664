package keyring

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A client node's id is derived from its key pair. Nothing else prevents impersonation.
func TestThreatClientIDIsBoundToKeyPair(t *testing.T) {
	key := NewClientKey()
	again, err := ParseClientKey(key.Secret())
	if err != nil || again.ID() != key.ID() || !IsClient(key.ID()) {
		t.Errorf("id %s became %s after parsing: %v", key.ID(), again.ID(), err)
	}
	if text := fmt.Sprintf("%v %+v %#v %s", key, key, key, key); text != fmt.Sprintf("%[1]s %[1]s %[1]s %[1]s", key.ID()) {
		t.Errorf("formatting reveals more than the id: %s", text)
	}
	for _, id := range []string{"", "member", "7c9e6679-7425-40de-944b-e07fc1f90ae7", key.ID() + ".x"} {
		if IsClient(id) || id != "" && NameOf(id) != "" {
			t.Errorf("%q is treated as a client node with the name %q", id, NameOf(id))
		}
	}
	r := NewRing(fixedKey(1))
	token := Token{Scopes: []string{"collect:c1"}, Expires: time.Now().Add(time.Hour)}
	c, err := r.Issue(key.Public(), token, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := new(Identity).UseToken(r.Sign(&token, KeyID{}), NewClientKey(), c); err == nil {
		t.Error("a certificate for another key pair was accepted")
	}
}

// A certificate that is no longer accepted must not keep its node from requesting a new one.
func TestClientNodeConnectsWithoutItsOldCertificate(t *testing.T) {
	old, next := NewRing(fixedKey(1)), NewRing(fixedKey(2))
	token := Token{Scopes: []string{"collect:c1"}, Expires: time.Now().Add(time.Hour)}
	for name, c := range map[string]struct {
		by   *Ring
		ends time.Time
		peer bool
	}{
		"valid":               {next, time.Now().Add(time.Hour), true},
		"expired":             {next, time.Now().Add(-time.Hour), false},
		"removed network key": {old, time.Now().Add(time.Hour), false},
	} {
		t.Run(name, func(t *testing.T) {
			key, client := NewClientKey(), new(Identity)
			credentials, err := c.by.Issue(key.Public(), Token{Expires: c.ends}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			if _, err := client.UseToken(next.Sign(&token, KeyID{}), key, credentials); err != nil {
				t.Fatal(err)
			}
			peer, dialled, accepted := exchange(t, client, NewMember(next, Hosts{}), memberName, false, false)
			if dialled != nil || accepted != nil || (peer.Client == key.ID()) != c.peer {
				t.Errorf("%v, %v, identified as %+v", dialled, accepted, peer)
			}
		})
	}
}

// A client node's certificate grants only its token's send scopes.
func TestThreatCertificateGrantsOnlySendScopes(t *testing.T) {
	now := time.Date(2026, 7, 1, 12, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		token Token
		ends  time.Time
		want  string
	}{
		"short-lived token": {Token{ID: "0011223344556677", Scopes: []string{"send:a", "collect:b", "admin"}, Expires: now.Add(time.Hour)}, now.Add(time.Hour), "[send:a send:*]"},
		"long-lived token":  {Token{ID: "0011223344556677", Scopes: []string{"collect:b"}, Expires: now.Add(10 * credentialsLifetime)}, now.Add(credentialsLifetime), "[]"},
	} {
		issued, err := NewRing(fixedKey(1)).Issue(NewClientKey().Public(), c.token, now)
		if err != nil {
			t.Fatal(err)
		}
		cert, err := x509.ParseCertificate(issued.Certificate[0])
		if err != nil {
			t.Fatal(err)
		}
		conn := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
		got, err := Granted(conn, now)
		if err != nil || got.ID != c.token.ID || fmt.Sprint(got.Scopes) != c.want || !got.Expires.Equal(c.ends) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		if _, err := Granted(conn, c.ends.Add(time.Second)); !errors.Is(err, ErrTokenExpired) {
			t.Errorf("%s: after the expiry: %v", name, err)
		}
	}
}

// A client node learns the list of network keys from a member, which may be an impostor with a
// stolen network key.
func TestThreatClientWithNewTokenRejectsStolenKey(t *testing.T) {
	stolen, next := newKey(), newKey()
	both := NewRing(stolen, next)
	client := func(by Key) (*Identity, string) {
		token, key, i := Token{Scopes: []string{"collect:c"}, Expires: time.Now().Add(time.Hour)}, NewClientKey(), new(Identity)
		text := both.Sign(&token, by.ID())
		c, err := both.Issue(key.Public(), token, time.Now())
		if err == nil {
			_, err = i.UseToken(text, key, c)
		}
		if err != nil {
			t.Fatal(err)
		}
		return i, key.ID()
	}
	for name, c := range map[string]struct {
		token    Key
		member   *Ring
		believed bool
	}{
		"during the rotation":                  {stolen, both, true},
		"a new token":                          {next, both, true},
		"after the old network key is removed": {next, NewRing(next), true},
		"stolen network key and a new token":   {next, NewRing(stolen), false},
	} {
		node, id := client(c.token)
		if _, dialled, _ := exchange(t, node, NewMember(c.member, Hosts{}), memberName, false, false); (dialled == nil) != c.believed {
			t.Errorf("%s: the client node dials the member: %v", name, dialled)
		}
		if peer, _, _ := exchange(t, NewMember(c.member, Hosts{}), node, NameOf(id), false, false); peer.Member != c.believed {
			t.Errorf("%s: the client node identifies the member as %+v", name, peer)
		}
	}
}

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
