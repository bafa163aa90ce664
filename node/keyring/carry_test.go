package keyring

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"
)

func TestThreatForgedCertificateProvesNoNodeID(t *testing.T) {
	stolen, site, thief := NewRing(newKey()), NewClientKey(), NewClientKey()
	connection := func(key ClientKey) *tls.ConnectionState {
		cert, err := x509.ParseCertificate(stolen.sign(leaf{names: []string{NameOf(site.ID())}, from: validFrom, until: validUntil}, &key.private.PublicKey)[0])
		if err != nil {
			t.Fatal(err)
		}
		return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}
	}
	if got := ProvenID(connection(site), site.Public()); got != site.ID() {
		t.Errorf("the site proves the id %q", got)
	}
	for _, claimed := range []ClientKey{site, thief} {
		if ProvenID(connection(thief), claimed.Public()) == site.ID() {
			t.Error("a certificate with the site's name and another public key proves the site's id")
		}
	}
}

func TestTokenIDShowsItsNetworkKey(t *testing.T) {
	ring := NewRing(newKey(), newKey())
	for _, id := range ring.IDs() {
		var token Token
		if ring.Sign(&token, id); ring.IssuerOf(token.ID) != id.String() || len(token.ID) != 16 {
			t.Errorf("token %s of %s has the issuer %q", token.ID, id, ring.IssuerOf(token.ID))
		}
	}
	for _, id := range []string{"5f3c9a1d20b7e466", "t1", ""} {
		if got := ring.IssuerOf(id); got != "" {
			t.Errorf("token %q has the issuer %s", id, got)
		}
	}
}

func TestAppendedNetworkKeyOfTheSameSecondIsTheNewest(t *testing.T) {
	now := time.Now()
	first, second := NewKey(now), NewKey(now)
	if ring, err := ParseRing(first.Secret() + "\n" + second.Secret()); err != nil || ring.Newest() != second.ID() {
		t.Errorf("got %v and %v, want %v first", ring, err, second)
	}
}
