package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/spool/message"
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
		f.problems.add(f.at(n), "use https: { cert: FILE, key: FILE }; the http port serves both HTTP and HTTPS", "https cannot be a string")
		return
	}
	to := &f.c.Security.HTTPS
	f.mapping(n, path, field{"cert", f.path(&to.CertFile)}, field{"key", f.path(&to.KeyFile)})
}

const (
	remedyCert       = "use a PEM file with the full certificate chain, such as certbot's fullchain.pem"
	remedyPrivateKey = "set https.key to the certificate's private key, such as certbot's privkey.pem"
)

// loadCertificate reads the operator's certificate.
func (c *Config) loadCertificate() (ps Problems) {
	h := &c.Security.HTTPS
	switch {
	case h.CertFile == "" && h.KeyFile == "":
		return nil
	case h.CertFile == "":
		ps.add(c.At("https.key"), remedyCert, "https.cert is missing")
		return ps
	case h.KeyFile == "":
		ps.add(c.At("https.cert"), remedyPrivateKey, "https.key is missing")
		return ps
	}
	key, ps := c.readSecret("https.key", h.KeyFile, remedyPrivateKey)
	chain, err := c.source.draft.ReadFile(h.CertFile)
	if err != nil {
		ps.add(c.At("https.cert"), remedyRead(h.CertFile, err, remedyCert), "https.cert: %s cannot be read: %v", h.CertFile, Cause(err))
	}
	if len(ps) > 0 {
		return ps
	}
	chain = DecodeBOM(chain)
	if !hasCertificates(chain) {
		ps.add(c.At("https.cert"), remedyCert, "https.cert: %s contains no certificate or an invalid certificate", h.CertFile)
		return ps
	}
	pair, err := tls.X509KeyPair(chain, key)
	switch {
	case err != nil && bytes.Contains(key, []byte("ENCRYPTED")):
		ps.add(c.At("https.key"), "remove the passphrase with: openssl pkey -in OLD -out NEW", "https.key: %s is encrypted with a passphrase", h.KeyFile)
	case err != nil:
		ps.add(c.At("https.key"), remedyPrivateKey, "https.key: %s is not the private key of the first certificate in %s: %s",
			h.KeyFile, h.CertFile, strings.TrimPrefix(err.Error(), "tls: "))
	case len(CertificateNames(pair.Leaf)) == 0:
		ps.add(c.At("https.cert"), "request a certificate that lists the node's names in subjectAltName", "https.cert: the certificate in %s has no DNS names or IP addresses, so clients reject it", h.CertFile)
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

// CertificateNames returns the DNS names and IP addresses that a certificate is valid for.
func CertificateNames(cert *x509.Certificate) []string {
	names := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		names = append(names, ip.String())
	}
	return names
}

// expiryWarningPeriod is how long before a certificate expires the warning begins. A sixth of the
// certificate's lifetime is used if that is shorter. certbot renews earlier than either.
const expiryWarningPeriod = 14 * 24 * time.Hour

// certificateWarnings warns about a certificate that browsers and curl reject or will soon reject.
func (c Config) certificateWarnings(ps *Problems) {
	cert := c.Security.HTTPS.Certificate
	if cert == nil {
		return
	}
	renew := message.Format("renew it if you have not already, then run %s", adminCommand(message.Run("reload")))
	leaf := cert.Leaf
	now := time.Now()
	at := c.At("https.cert")
	names := strings.Join(CertificateNames(leaf), ", ")
	expiry := leaf.NotAfter.Format(time.DateOnly)
	switch soon := min(expiryWarningPeriod, leaf.NotAfter.Sub(leaf.NotBefore)/6); {
	case now.After(leaf.NotAfter):
		ps.Add(at, renew, "the certificate for %s expired on %s, so browsers and curl reject it", names, expiry)
	case now.Add(soon).After(leaf.NotAfter):
		ps.Add(at, renew, "the certificate for %s expires on %s", names, expiry)
	case now.Before(leaf.NotBefore):
		ps.add(at, "check this machine's clock", "the certificate for %s is not valid until %s, so browsers and curl reject it",
			names, leaf.NotBefore.Format(time.DateOnly))
	}
	if len(cert.Certificate) == 1 && len(leaf.IssuingCertificateURL) > 0 {
		ps.add(at, remedyCert, "https.cert: %s contains the certificate for %s but not its issuer's certificate, so curl rejects it", c.Security.HTTPS.CertFile, names)
	}
	for _, name := range c.HTTPNames {
		if strings.Contains(name, ".") && leaf.VerifyHostname(name) != nil { // no authority signs a name without a dot
			ps.Add(at, message.Format("get a certificate that includes this name, or give the output of %s to the clients that use the name", adminCommand(message.Run("key ca"))),
				"the certificate for %s does not cover %s from http_names, so the node presents the network's certificate for that name", names, name)
		}
	}
}
