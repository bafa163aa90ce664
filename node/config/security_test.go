package config

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
)

// certAndKey is a certificate with its private key.
type certAndKey struct {
	cert *x509.Certificate
	key  crypto.Signer
}

func newECKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// signCertificate issues a certificate for key. With a zero issuer, it is self-signed.
func signCertificate(t *testing.T, issuer certAndKey, key crypto.Signer, template x509.Certificate) certAndKey {
	t.Helper()
	template.SerialNumber = big.NewInt(7)
	if issuer.key == nil {
		issuer = certAndKey{&template, key}
	}
	raw, err := x509.CreateCertificate(rand.Reader, &template, issuer.cert, key.Public(), issuer.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return certAndKey{cert, key}
}

func (s certAndKey) pem() string { return inPEM("CERTIFICATE", s.cert.Raw) }

func inPEM(kind string, raw []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw}))
}

// newIntermediateCA returns an intermediate CA, like those that issue public certificates.
func newIntermediateCA(t *testing.T) certAndKey {
	t.Helper()
	ca := x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	root := signCertificate(t, certAndKey{}, newECKey(t), ca)
	ca.Subject.CommonName = "R11"
	return signCertificate(t, root, newECKey(t), ca)
}

// validFor returns a certificate template. since and until give its validity in days from now.
func validFor(since, until int) x509.Certificate {
	day := func(n int) time.Time { return time.Now().Add(time.Duration(n)*24*time.Hour + time.Hour) }
	return x509.Certificate{
		Subject: pkix.Name{CommonName: "relay.example.com"}, DNSNames: []string{"relay.example.com", "*.eu.example.com"},
		IPAddresses: []net.IP{{192, 0, 2, 7}}, NotBefore: day(since), NotAfter: day(until),
	}
}

// dirWithNetworkKey returns a configDir that also contains network.key.
func dirWithNetworkKey(t *testing.T) (dir string) {
	t.Helper()
	dir = configDir(t)
	mustWrite(t, filepath.Join(dir, "network.key"), keyring.NewKey(time.Now()).Secret())
	mustChmod(t, filepath.Join(dir, "network.key"), 0o600)
	return dir
}

// writeCertificate writes the operator's certificate, and returns a configuration that uses it.
func writeCertificate(t *testing.T, dir, cert, key string) (text string) {
	t.Helper()
	mustWrite(t, filepath.Join(dir, "cert.pem"), cert)
	mustWrite(t, filepath.Join(dir, "key.pem"), key)
	mustChmod(t, filepath.Join(dir, "key.pem"), 0o600)
	return "network: { key_file: network.key }\nhttps: { cert: cert.pem, key: key.pem }\ncollectors: [ { cluster: c, spool: in } ]\n"
}

// The cases are the formats that certbot, openssl and Windows produce.
func TestCommonCertificateFormatsAreAccepted(t *testing.T) {
	dir, ca := dirWithNetworkKey(t), newIntermediateCA(t)
	ec := newECKey(t)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	sec1, _ := x509.MarshalECPrivateKey(ec) // cannot fail for a newly generated private key
	pkcs8, _ := x509.MarshalPKCS8PrivateKey(rsaKey)
	byEC, byRSA := signCertificate(t, ca, ec, validFor(-1, 90)), signCertificate(t, ca, rsaKey, validFor(-1, 90))
	parameters := inPEM("EC PARAMETERS", []byte{6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7})
	preamble := "Certificate:\n    Data:\n        Version: 3 (0x2)\n        Signature Algorithm: ecdsa-with-SHA256\n"

	for name, files := range map[string][2]string{
		"EC, SEC 1 of openssl ecparam": {byEC.pem() + ca.pem(), parameters + inPEM("EC PRIVATE KEY", sec1)},
		"RSA, PKCS #1":                 {byRSA.pem() + ca.pem(), inPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"RSA, PKCS #8":                 {byRSA.pem() + ca.pem(), inPEM("PRIVATE KEY", pkcs8)},
		"text before each block":       {preamble + byEC.pem() + "\n" + preamble + ca.pem(), "Bag Attributes\n    localKeyID: 01\nKey Attributes: <No Attributes>\n" + inPEM("EC PRIVATE KEY", sec1)},
		"combined files":               {inPEM("EC PRIVATE KEY", sec1) + byEC.pem() + ca.pem(), byEC.pem() + inPEM("EC PRIVATE KEY", sec1)},
	} {
		for _, lines := range []string{"\n", "\r\n"} {
			text := writeCertificate(t, dir, strings.ReplaceAll(files[0], "\n", lines), strings.ReplaceAll(files[1], "\n", lines))
			c := mustLoad(t, dir, text)
			if got := c.Security.HTTPS.Certificate; len(got.Certificate) != 2 || len(c.Warnings) > 0 {
				t.Errorf("%s, lines end with %q: %d certificates, warnings %v", name, lines, len(got.Certificate), c.Warnings)
			}
		}
	}
	cert, key := filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem")
	file := filepath.Join(dir, "c.yaml")
	mustWrite(t, file, "network: { key_file: network.key }\n")
	c, err := Load(file, envOf(map[string]string{"HOME": dir, "BUCKET_RELAY_HTTPS_CERT": "~/cert.pem"}), Overrides{HTTPSKey: &key})
	if err != nil || c.Security.HTTPS.CertFile != cert || c.Security.HTTPS.Certificate == nil {
		t.Errorf("paths from the environment and a flag: %+v, %v", c.Security.HTTPS, err)
	}
}

func TestCertificateErrors(t *testing.T) {
	dir, ca := dirWithNetworkKey(t), newIntermediateCA(t)
	leaf, other := signCertificate(t, ca, newECKey(t), validFor(-1, 90)), newECKey(t)
	secret := func(key crypto.Signer) string {
		raw, _ := x509.MarshalPKCS8PrivateKey(key) // cannot fail for a newly generated private key
		return inPEM("PRIVATE KEY", raw)
	}
	nameless := validFor(-1, 90)
	nameless.DNSNames, nameless.IPAddresses = nil, nil
	good := secret(leaf.key)

	for name, m := range map[string]struct{ cert, key, text, want string }{
		"wrong private key":  {leaf.pem(), secret(other), "", "key.pem is not the private key of the first certificate in |; set https.key to the certificate's private key"},
		"the issuer first":   {ca.pem() + leaf.pem(), good, "", "key.pem is not the private key of the first certificate in |"},
		"swapped":            {good, leaf.pem(), "", "cert.pem contains no certificate or an invalid certificate; use a PEM file with the full certificate chain, such as certbot's fullchain.pem"},
		"truncated chain":    {leaf.pem() + inPEM("CERTIFICATE", ca.cert.Raw[:99]), good, "", "or an invalid certificate; "},
		"a passphrase":       {leaf.pem(), inPEM("ENCRYPTED PRIVATE KEY", []byte("x")), "", "is encrypted with a passphrase; remove the passphrase with: openssl pkey -in OLD -out NEW"},
		"no names":           {signCertificate(t, ca, leaf.key, nameless).pem(), good, "", "has no DNS names or IP addresses, so clients reject it; request a certificate"},
		"no such file":       {leaf.pem(), good, "https: { cert: nope.pem, key: key.pem }", "https.cert: |nope.pem cannot be read: |; use a PEM file with"},
		"world-readable key": {leaf.pem(), good, "https: { cert: cert.pem, key: static.yaml }", "static.yaml is accessible to other users of this machine|; run: chmod 600 "},
		"the key is missing": {leaf.pem(), good, "https: { cert: cert.pem }", "https.key is missing; set https.key"},
		"no certificate":     {leaf.pem(), good, "https: { key: key.pem }", "https.cert is missing; use a PEM file with"},
		"an address":         {leaf.pem(), good, "https: :10443", "https cannot be a string; use https: { cert: FILE, key: FILE }"},
	} {
		text := writeCertificate(t, dir, m.cert, m.key)
		if m.text != "" {
			text = "network: { key_file: network.key }\n" + m.text + "\n"
		}
		_, err := loadText(t, dir, text)
		lines := problemLines(t, dir, err)
		if len(lines) != 1 || !strings.HasPrefix(lines[0], "DIR/c.yaml:2:") {
			t.Errorf("%s: want one problem on line 2, got %q", name, lines)
		}
		for want := range strings.SplitSeq(m.want, "|") {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %q", name, err, want)
			}
		}
	}

	writeCertificate(t, dir, leaf.pem(), good)
	for network, want := range map[string]string{
		"{ static: static.yaml }":          "https needs a network key: |; create a network key with `bucket-relay key new`",
		"{ servers: [ http://n1:10088 ] }": "a site, which gets its certificate from the members; remove https here",
	} {
		_, err := loadText(t, dir, "https: { cert: cert.pem, key: key.pem }\nnetwork: "+network+"\n")
		for part := range strings.SplitSeq(want, "|") {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %v; want %q", network, err, part)
			}
		}
	}
}

func TestCertificateWarnings(t *testing.T) {
	dir, ca := dirWithNetworkKey(t), newIntermediateCA(t)
	key := newECKey(t)
	raw, _ := x509.MarshalPKCS8PrivateKey(key) // cannot fail for a newly generated private key
	withoutIssuer := validFor(-1, 90)
	withoutIssuer.IssuingCertificateURL = []string{"http://r11.example.com/"}
	for name, m := range map[string]struct {
		cert       x509.Certificate
		chain      string
		more, want string
	}{
		"new":           {validFor(-1, 90), ca.pem(), "", ""},
		"30 days left":  {validFor(-60, 30), ca.pem(), "", ""},
		"expires soon":  {validFor(-77, 13), ca.pem(), "", "the certificate for relay.example.com, *.eu.example.com, 192.0.2.7 expires on |; renew it|reload"},
		"short-lived":   {validFor(-4, 2), ca.pem(), "", ""},
		"expired":       {validFor(-90, -1), ca.pem(), "", "expired on |browsers and curl reject it; renew it|reload"},
		"not yet valid": {validFor(1, 90), ca.pem(), "", "is not valid until |; check this machine's clock"},
		"no issuer":     {withoutIssuer, "", "", "but not its issuer's certificate, so curl rejects it; use a PEM file with"},
		"other names":   {validFor(-1, 90), ca.pem(), "http_names: [relay.example.com, a.eu.example.com, n1, www.example.com]\n", "192.0.2.7 does not cover www.example.com from http_names"},
	} {
		c := mustLoad(t, dir, writeCertificate(t, dir, signCertificate(t, ca, key, m.cert).pem()+m.chain, inPEM("PRIVATE KEY", raw))+m.more)
		if warned := len(c.Warnings) > 0; warned != (m.want != "") || len(c.Warnings) > 1 {
			t.Errorf("%s: %d warnings", name, len(c.Warnings))
		}
		for want := range strings.SplitSeq(m.want, "|") {
			if got := fmt.Sprint(c.Warnings); !strings.Contains(got, want) {
				t.Errorf("%s: %s; want %q", name, got, want)
			}
		}
	}
}
