package keyring

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// Clients can request any name, and the machine's own name can be arbitrary too.
func TestInvalidHostNameDoesNotCrashNode(t *testing.T) {
	r := NewRing(newKey())
	node := NewMember(r, Hosts{Names: []string{"büro", "localhost"}, Addresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	for _, name := range []string{"localhost.\xff", "localhost.ü", "localhost.a b", "localhost.\x00", "büro"} {
		left, right := connected(t)
		go func() {
			_ = tls.Client(left, &tls.Config{ServerName: name, RootCAs: r.roots()}).HandshakeContext(t.Context())
		}() // expected to fail
		_, _ = node.Accept(right, false, false) // fails too, but must return without a panic
	}
	left, right := connected(t)
	go func() { _, _ = node.Accept(right, false, false) }() // the client sees any error
	if err := tls.Client(left, &tls.Config{ServerName: "localhost", RootCAs: r.roots()}).HandshakeContext(t.Context()); err != nil {
		t.Errorf("with a valid name: %v", err)
	}
}

// Only clients that request a name in the operator's certificate get that certificate. Members and
// clients that trust 'bucket-relay key ca' get the network's certificate.
func TestOperatorCertificateIsUsedOnlyForItsNames(t *testing.T) {
	r := NewRing(newKey())
	node := NewMember(r, Hosts{Names: []string{"n1", "localhost"}, Addresses: []net.IP{net.IPv4(127, 0, 0, 1)}})
	public := NewRing(newKey())
	certificate := func(names []string, addresses ...net.IP) *tls.Certificate {
		cert := public.issue(leaf{names: names, addresses: addresses, from: validFrom, until: validUntil})
		cert.Leaf, _ = x509.ParseCertificate(cert.Certificate[0]) // cannot fail for a new certificate
		return cert
	}
	shown := func(name string, roots *Ring) error {
		left, right := connected(t)
		go func() { _, _ = node.Accept(right, false, false) }() // the client sees any error
		return tls.Client(left, &tls.Config{ServerName: name, RootCAs: roots.roots()}).HandshakeContext(t.Context())
	}
	node.UseCertificate(certificate([]string{"relay.example.com", "*.relay.internal"}))
	for name, roots := range map[string]*Ring{"relay.example.com": public, "n1": r, "127.0.0.1": r, memberName: r} {
		if err := shown(name, roots); err != nil {
			t.Errorf("requested name %s: %v", name, err)
		}
	}
	node.UseCertificate(certificate(nil, net.IPv4(127, 0, 0, 1)))
	if err := shown("127.0.0.1", public); err != nil {
		t.Errorf("a certificate for an address: %v", err)
	}
	node.UseCertificate(nil)
	if err := shown("relay.example.com", public); err == nil {
		t.Error("the removed certificate is still presented")
	}
}

// A browser remembers a manually accepted certificate by its bytes.
func TestThreatOutsidersCannotEvictCachedCertificates(t *testing.T) {
	s := NewMember(NewRing(newKey()), Hosts{}).state.Load()
	hosts, now := Hosts{Names: []string{"n1", "Relay.example.com"}}, time.Now()
	for i := range 2 * maxPublic {
		s.certificate(hosts, fmt.Sprintf("n1.%d", i), now)
	}
	for _, name := range []string{"", "n1", "relay.example.com"} {
		if first := s.certificate(hosts, name, now); first != s.certificate(hosts, strings.ToUpper(name), now) {
			t.Errorf("%q gets a new certificate each time", name)
		}
	}
	if n := len(s.public.certs); n > maxPublic+3 {
		t.Errorf("%d certificates are cached", n)
	}
}
