package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"
)

// HTTPS is the operator's own certificate, for clients such as browsers and curl that do not know
// the network key. A reload reads the files again.
type HTTPS struct {
	// CertFile holds the certificate chain and KeyFile its private key, both in PEM. They are
	// absolute paths, or both empty.
	CertFile, KeyFile string
	// Certificate is loaded from the files, with Leaf set. It is nil if there are no files.
	Certificate *tls.Certificate
}

func (f fileReader) https(n ast.Node, path string) {
	if _, isText := n.(*ast.StringNode); isText {
		f.problems.add(f.at(n), "write https: { cert: FILE, key: FILE }; the port is that of http, which speaks both", "https is a text and names no certificate")
		return
	}
	to := &f.c.Security.HTTPS
	f.mapping(n, path, field{"cert", f.path(&to.CertFile)}, field{"key", f.path(&to.KeyFile)})
}

const (
	remedyCert = "name a file with the certificate and those of its issuers in PEM, such as certbot's fullchain.pem"
	remedyPair = "name the private key that the certificate was made for; certbot has it as privkey.pem beside the fullchain.pem"
)

// loadCertificate reads the operator's certificate.
func (c *Config) loadCertificate() (ps Problems) {
	h := &c.Security.HTTPS
	switch {
	case h.CertFile == "" && h.KeyFile == "":
		return nil
	case h.CertFile == "":
		ps.add(c.at("https.key"), remedyCert, "https.cert is missing")
		return ps
	case h.KeyFile == "":
		ps.add(c.at("https.cert"), remedyPair, "https.key is missing")
		return ps
	}
	key, ps := c.readSecret("https.key", h.KeyFile, remedyPair)
	chain, err := os.ReadFile(h.CertFile)
	if err != nil {
		ps.add(c.at("https.cert"), remedyRead(err, remedyCert), "https.cert: %s can't be read: %v", h.CertFile, cause(err))
	}
	if len(ps) > 0 {
		return ps
	}
	chain = plainText(chain)
	if !hasCertificates(chain) {
		ps.add(c.at("https.cert"), remedyCert, "https.cert: %s has no certificate, or a damaged one", h.CertFile)
		return ps
	}
	pair, err := tls.X509KeyPair(chain, key)
	switch {
	case err != nil && bytes.Contains(key, []byte("ENCRYPTED")):
		ps.add(c.at("https.key"), "write it anew without one: openssl pkey -in OLD -out NEW", "https.key: %s asks for a passphrase", h.KeyFile)
	case err != nil:
		ps.add(c.at("https.key"), remedyPair, "https.key: %s is not the key of the first certificate in %s: %s",
			h.KeyFile, h.CertFile, strings.TrimPrefix(err.Error(), "tls: "))
	case len(NamesOf(pair.Leaf)) == 0:
		ps.add(c.at("https.cert"), "ask for one with the node's names as subjectAltName", "https.cert: the certificate in %s has no names, so nobody believes it", h.CertFile)
	default:
		h.Certificate = &pair
	}
	return ps
}

// hasCertificates reports whether PEM text contains at least one certificate and all its
// certificates can be parsed.
func hasCertificates(text []byte) (has bool) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return false
		}
		has = true
	}
	return has
}

// NamesOf returns the DNS names and IP addresses that a certificate is valid for.
func NamesOf(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// certificateSoon is how long before a certificate expires the warning begins. A sixth of the
// certificate's lifetime is used if that is shorter. certbot renews earlier than either.
const certificateSoon = 14 * 24 * time.Hour

// certificateWarnings warns about a certificate that browsers and curl reject or will soon reject.
func (c Config) certificateWarnings(ps *Problems) {
	cert := c.Security.HTTPS.Certificate
	if cert == nil {
		return
	}
	const renew = "renew it and reload; if the file is a new one already, reload"
	leaf, now, at := cert.Leaf, time.Now(), c.at("https.cert")
	names, ends := strings.Join(NamesOf(leaf), ", "), leaf.NotAfter.Format(time.DateOnly)
	switch soon := min(certificateSoon, leaf.NotAfter.Sub(leaf.NotBefore)/6); {
	case now.After(leaf.NotAfter):
		ps.add(at, renew, "the certificate for %s ended on %s: browsers and curl refuse it", names, ends)
	case now.Add(soon).After(leaf.NotAfter):
		ps.add(at, renew, "the certificate for %s ends on %s", names, ends)
	case now.Before(leaf.NotBefore):
		ps.add(at, "see whether the clock of this machine is right", "the certificate for %s begins on %s only: browsers and curl refuse it till then",
			names, leaf.NotBefore.Format(time.DateOnly))
	}
	if len(cert.Certificate) == 1 && len(leaf.IssuingCertificateURL) > 0 {
		ps.add(at, remedyCert, "https.cert: %s has the certificate for %s without that of its issuer: curl refuses it", c.Security.HTTPS.CertFile, names)
	}
	for _, name := range c.HTTPNames {
		if strings.Contains(name, ".") && leaf.VerifyHostname(name) != nil { // no authority signs a name without a dot
			ps.add(at, "get one that has both, or give 'bucket-relay key ca' to those who call the node so",
				"the certificate for %s lacks %s, which http_names has: there the network's own is shown", names, name)
		}
	}
}
