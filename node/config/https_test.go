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

// signed is a certificate with its key.
type signed struct {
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

// certify signs a certificate for a key, which an empty by does itself.
func certify(t *testing.T, by signed, key crypto.Signer, of x509.Certificate) signed {
	t.Helper()
	of.SerialNumber = big.NewInt(7)
	if by.key == nil {
		by = signed{&of, key}
	}
	raw, err := x509.CreateCertificate(rand.Reader, &of, by.cert, key.Public(), by.key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(raw)
	if err != nil {
		t.Fatal(err)
	}
	return signed{cert, key}
}

func (s signed) pem() string { return inPEM("CERTIFICATE", s.cert.Raw) }

func inPEM(kind string, raw []byte) string {
	return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: raw}))
}

// issuers returns an intermediate authority, as all public certificates have one.
func issuers(t *testing.T) signed {
	t.Helper()
	ca := x509.Certificate{Subject: pkix.Name{CommonName: "root"}, NotAfter: time.Now().Add(time.Hour), IsCA: true, BasicConstraintsValid: true}
	root := certify(t, signed{}, newECKey(t), ca)
	ca.Subject.CommonName = "R11"
	return certify(t, root, newECKey(t), ca)
}

// lasting is what a certificate of some days has, some of which are over.
func lasting(since, until int) x509.Certificate {
	day := func(n int) time.Time { return time.Now().Add(time.Duration(n)*24*time.Hour + time.Hour) }
	return x509.Certificate{
		Subject: pkix.Name{CommonName: "relay.example.com"}, DNSNames: []string{"relay.example.com", "*.eu.example.com"},
		IPAddresses: []net.IP{{192, 0, 2, 7}}, NotBefore: day(since), NotAfter: day(until),
	}
}

// closedDir is a directory with a network key.
func closedDir(t *testing.T) (dir string) {
	t.Helper()
	dir = configDir(t)
	mustWrite(t, filepath.Join(dir, "network.key"), keyring.NewKey(time.Now()).Secret())
	mustChmod(t, filepath.Join(dir, "network.key"), 0o600)
	return dir
}

// own writes the operator's certificate, and returns a configuration with it.
func own(t *testing.T, dir, cert, key string) (text string) {
	t.Helper()
	mustWrite(t, filepath.Join(dir, "cert.pem"), cert)
	mustWrite(t, filepath.Join(dir, "key.pem"), key)
	mustChmod(t, filepath.Join(dir, "key.pem"), 0o600)
	return "network: { key_file: network.key }\nhttps: { cert: cert.pem, key: key.pem }\ncollectors: [ { cluster: c, spool: in } ]\n"
}

// What certbot, openssl and Windows leave in such files.
func TestCertificatesAreTakenAsTheyCome(t *testing.T) {
	dir, ca := closedDir(t), issuers(t)
	ec := newECKey(t)
	rsaKey, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	sec1, _ := x509.MarshalECPrivateKey(ec) // of a key that was just made
	pkcs8, _ := x509.MarshalPKCS8PrivateKey(rsaKey)
	byEC, byRSA := certify(t, ca, ec, lasting(-1, 90)), certify(t, ca, rsaKey, lasting(-1, 90))
	parameters := inPEM("EC PARAMETERS", []byte{6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7})
	preamble := "Certificate:\n    Data:\n        Version: 3 (0x2)\n        Signature Algorithm: ecdsa-with-SHA256\n"

	for name, files := range map[string][2]string{
		"EC, SEC 1 of openssl ecparam": {byEC.pem() + ca.pem(), parameters + inPEM("EC PRIVATE KEY", sec1)},
		"RSA, PKCS #1":                 {byRSA.pem() + ca.pem(), inPEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(rsaKey))},
		"RSA, PKCS #8":                 {byRSA.pem() + ca.pem(), inPEM("PRIVATE KEY", pkcs8)},
		"text before each":             {preamble + byEC.pem() + "\n" + preamble + ca.pem(), "Bag Attributes\n    localKeyID: 01\nKey Attributes: <No Attributes>\n" + inPEM("EC PRIVATE KEY", sec1)},
		"all in each file":             {inPEM("EC PRIVATE KEY", sec1) + byEC.pem() + ca.pem(), byEC.pem() + inPEM("EC PRIVATE KEY", sec1)},
	} {
		for _, lines := range []string{"\n", "\r\n"} {
			text := own(t, dir, strings.ReplaceAll(files[0], "\n", lines), strings.ReplaceAll(files[1], "\n", lines))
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
		t.Errorf("by the environment and a flag: %+v, %v", c.Security.HTTPS, err)
	}
}

func TestEveryMistakeInACertificateIsOneLineWithARemedy(t *testing.T) {
	dir, ca := closedDir(t), issuers(t)
	leaf, other := certify(t, ca, newECKey(t), lasting(-1, 90)), newECKey(t)
	secret := func(key crypto.Signer) string {
		raw, _ := x509.MarshalPKCS8PrivateKey(key) // of a key that was just made
		return inPEM("PRIVATE KEY", raw)
	}
	nameless := lasting(-1, 90)
	nameless.DNSNames, nameless.IPAddresses = nil, nil
	good := secret(leaf.key)

	for name, m := range map[string]struct{ cert, key, text, want string }{
		"another key":        {leaf.pem(), secret(other), "", "key.pem is not the private key of the first certificate in |; set https.key to the certificate's private key"},
		"the issuer first":   {ca.pem() + leaf.pem(), good, "", "key.pem is not the private key of the first certificate in |"},
		"swapped":            {good, leaf.pem(), "", "cert.pem contains no certificate or an invalid certificate; use a PEM file with the full certificate chain, such as certbot's fullchain.pem"},
		"cut":                {leaf.pem() + inPEM("CERTIFICATE", ca.cert.Raw[:99]), good, "", "or an invalid certificate; "},
		"a passphrase":       {leaf.pem(), inPEM("ENCRYPTED PRIVATE KEY", []byte("x")), "", "is encrypted with a passphrase; remove the passphrase with: openssl pkey -in OLD -out NEW"},
		"no names":           {certify(t, ca, leaf.key, nameless).pem(), good, "", "has no DNS names or IP addresses, so clients reject it; request a certificate"},
		"no such file":       {leaf.pem(), good, "https: { cert: nope.pem, key: key.pem }", "https.cert: |nope.pem cannot be read: |; use a PEM file with"},
		"the key of all":     {leaf.pem(), good, "https: { cert: cert.pem, key: static.yaml }", "static.yaml is accessible to other users of this machine|; run: chmod 600 "},
		"the key is missing": {leaf.pem(), good, "https: { cert: cert.pem }", "https.key is missing; set https.key"},
		"no certificate":     {leaf.pem(), good, "https: { key: key.pem }", "https.cert is missing; use a PEM file with"},
		"an address":         {leaf.pem(), good, "https: :10443", "https cannot be a string; use https: { cert: FILE, key: FILE }"},
	} {
		text := own(t, dir, m.cert, m.key)
		if m.text != "" {
			text = "network: { key_file: network.key }\n" + m.text + "\n"
		}
		_, err := loadText(t, dir, text)
		lines := problemLines(t, dir, err)
		if len(lines) != 1 || !strings.HasPrefix(lines[0], "DIR/c.yaml:2:") {
			t.Errorf("%s: want one line that names the place, got %q", name, lines)
		}
		for want := range strings.SplitSeq(m.want, "|") {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: %v; want %q", name, err, want)
			}
		}
	}

	own(t, dir, leaf.pem(), good)
	for network, want := range map[string]string{
		"{ static: static.yaml }":          "https needs a network key: |; create a network key with 'bucket-relay key new'",
		"{ servers: [ http://n1:10088 ] }": "a client node, which gets its certificate from the members; remove https here",
	} {
		_, err := loadText(t, dir, "https: { cert: cert.pem, key: key.pem }\nnetwork: "+network+"\n")
		for part := range strings.SplitSeq(want, "|") {
			if err == nil || !strings.Contains(err.Error(), part) {
				t.Errorf("%s: %v; want %q", network, err, part)
			}
		}
	}
}

func TestACertificateThatBrowsersRefuseIsAWarning(t *testing.T) {
	dir, ca := closedDir(t), issuers(t)
	key := newECKey(t)
	raw, _ := x509.MarshalPKCS8PrivateKey(key) // of a key that was just made
	alone := lasting(-1, 90)
	alone.IssuingCertificateURL = []string{"http://r11.example.com/"}
	for name, m := range map[string]struct {
		cert       x509.Certificate
		chain      string
		more, want string
	}{
		"new":             {lasting(-1, 90), ca.pem(), "", ""},
		"renewed by time": {lasting(-60, 30), ca.pem(), "", ""},
		"soon":            {lasting(-77, 13), ca.pem(), "", "the certificate for relay.example.com, *.eu.example.com, 192.0.2.7 expires on |; renew it|reload"},
		"of six days":     {lasting(-4, 2), ca.pem(), "", ""},
		"over":            {lasting(-90, -1), ca.pem(), "", "expired on |browsers and curl reject it; renew it|reload"},
		"not yet":         {lasting(1, 90), ca.pem(), "", "is not valid until |; check this machine's clock"},
		"alone":           {alone, "", "", "but not its issuer's certificate, so curl rejects it; use a PEM file with"},
		"other names":     {lasting(-1, 90), ca.pem(), "http_names: [relay.example.com, a.eu.example.com, n1, www.example.com]\n", "192.0.2.7 does not cover www.example.com from http_names"},
	} {
		c := mustLoad(t, dir, own(t, dir, certify(t, ca, key, m.cert).pem()+m.chain, inPEM("PRIVATE KEY", raw))+m.more)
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
