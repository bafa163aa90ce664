package keyring

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"net"
	"net/url"
	"strings"
	"testing"
	"time"
)

func TestThreatErrorsOmitTextOfUnverifiedCertificate(t *testing.T) {
	const untrusted = "untrusted"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	member := NewMember(NewRing(newKey()), Hosts{})
	for name, c := range map[string]struct {
		edit func(*x509.Certificate)
		want error
	}{
		"other name":        {func(c *x509.Certificate) { c.DNSNames = []string{untrusted + clientName} }, errOtherNode},
		"name of a host":    {func(c *x509.Certificate) { c.DNSNames = []string{untrusted + ".example"} }, errOldMember},
		"foreign authority": {func(c *x509.Certificate) { c.Subject.CommonName = untrusted }, ErrForeignTLS},
		"unknown authority": {func(*x509.Certificate) {}, ErrOtherKey},
		"expired":           {func(c *x509.Certificate) { c.NotAfter = validFrom.Add(time.Hour) }, ErrCertificateExpired},
		"malformed":         {func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "x", Host: untrusted + ".."}} }, errBadCertificate},
	} {
		t.Run(name, func(t *testing.T) {
			template := &x509.Certificate{Subject: pkix.Name{CommonName: caPrefix + untrusted}, DNSNames: []string{memberName}, NotBefore: validFrom, NotAfter: validUntil}
			c.edit(template)
			raw, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
			if err != nil {
				t.Fatal(err)
			}
			ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{raw}, PrivateKey: key}}})
			if err != nil {
				t.Fatal(err)
			}
			done := make(chan struct{})
			defer func() { _ = ln.Close(); <-done }()
			go func() {
				defer close(done)
				if conn, err := ln.Accept(); err == nil {
					_ = conn.(*tls.Conn).HandshakeContext(t.Context()) // the client aborts it
					_ = conn.Close()
				}
			}()

			address := ln.Addr().String()
			_, err = member.Dial(t.Context(), address, memberName, false, func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", address)
			})
			if !errors.Is(err, c.want) || strings.Contains(err.Error(), untrusted) {
				t.Errorf("Dial returned %v, want %v without text from the certificate", err, c.want)
			}
		})
	}
}
