package config

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/config/routing"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// Security configures authentication and TLS. A node without a network key or token serves only its
// own user and root, unless it is insecure.
type Security struct {
	// KeyFile is the absolute path of the file with the network keys, one per line, or empty.
	KeyFile string `setting:"-"`
	// Keys holds the network keys from KeyFile. It is nil if there is no KeyFile.
	Keys *keyring.Ring `setting:"network.key_file,reload"`
	// TokenFile is the absolute path of the file with a client node's token, or empty. A client
	// node has no network key.
	TokenFile string `setting:"-"`
	// Token is the content of TokenFile or its renewal in the data directory, or empty. A reload may change it.
	Token Secret `setting:"network.token_file,reload"`
	// TokenInFile is the content of TokenFile, even if Token is its renewal.
	TokenInFile Secret `setting:"-"`
	// PlainFrom lists the addresses that may send files and registrations without encryption or a
	// token, as bucket-relay for Node.js does. A reload may change it.
	PlainFrom []netip.Prefix `setting:"plain_from,reload"`
	// HTTPS is the operator's own certificate. A reload may change it.
	HTTPS HTTPS `setting:"https,reload"`
}

// loadKeys reads the network keys from KeyFile.
func (c *Config) loadKeys() (ps Problems) {
	path := c.Security.KeyFile
	if path == "" {
		return nil
	}
	text, ps := c.readSecret("network.key_file", path, fmt.Sprintf("create one network key with %s and copy it to all members", keyring.NewKeyCommand()))
	if len(ps) > 0 {
		return ps
	}
	var err error
	c.Security.Keys, err = keyring.ParseRing(string(text))
	if err != nil {
		reason, _ := message.Explain(err)
		remedy := message.Format("copy the file from another member, or create the first network key with %s", keyring.NewKeyCommand())
		ps.Add(c.At("network.key_file"), remedy, "network.key_file: %s: %s", path, reason)
	}
	return ps
}

// hasPrivateMode reports whether only its owner can access a file. Group access is allowed if root owns
// the file. Any mode is allowed for secrets that systemd, Docker or Kubernetes provide, because
// only one service can see them.
func hasPrivateMode(path string, info fs.FileInfo) bool {
	uid, _ := perm.IDs(info)
	return isPrivate(path, info.Mode(), uid == 0)
}

func isPrivate(path string, mode fs.FileMode, isRoots bool) bool {
	const group, others = 0o070, 0o007
	isOwnerOnly := mode&(group|others) == 0
	isRootAndGroupOnly := isRoots && mode&others == 0
	if message.ThisSystem.IsWindows() || isOwnerOnly || isRootAndGroupOnly {
		return true
	}
	return IsProvidedSecret(path)
}

// IsProvidedSecret reports whether a file is a secret that systemd, Docker or Kubernetes provides. Such a file can be
// changed only at its source.
func IsProvidedSecret(path string) bool {
	dir := filepath.Dir(path)
	_, statErr := os.Lstat(filepath.Join(dir, "..data"))
	return dir == os.Getenv("CREDENTIALS_DIRECTORY") || dir == "/run/secrets" || statErr == nil
}

// prefixes reads IP addresses and CIDR prefixes.
func (r *reader) prefixes(to *[]netip.Prefix) decodeFunc {
	return func(n ast.Node, path string) {
		var texts []string
		r.texts(&texts)(n, path)
		for _, text := range texts {
			prefix, err := netip.ParsePrefix(text)
			if ip, addrErr := netip.ParseAddr(text); addrErr == nil {
				prefix = netip.PrefixFrom(ip, ip.BitLen())
				err = nil
			}
			if err != nil {
				r.problems.add(r.at(n), "use IP addresses or CIDR ranges, such as [127.0.0.1, 10.0.5.0/24]", "%s: %s is not an IP address or CIDR range", settingName(path), quote(text))
				continue
			}
			*to = append(*to, prefix.Masked())
		}
	}
}

// checkSecurity rejects inconsistent security settings.
func (c Config) checkSecurity(ps *Problems) {
	if at := c.At("https"); c.Security.HTTPS != (HTTPS{}) && c.Kind() == KindClient {
		ps.add(at, "remove https here and set it on the members", "https cannot be set on a site, which gets its certificate from the members")
	} else if c.Security.HTTPS != (HTTPS{}) && c.Security.KeyFile == "" {
		ps.Add(at, message.Format("create a network key with %s and set network.key_file", keyring.NewKeyCommand()),
			"https needs a network key: without it, a node accepts no TLS connections")
	}
	if c.Security.KeyFile != "" && c.Kind() == KindClient {
		ps.Add(c.At("network.key_file"), message.Format("set network.token_file instead, with a token from %s", newTokenCommand()), "network.key_file cannot be set on a site")
	}
}

// hasCredentials reports whether the node has a network key or a token. Only then can a reload change the
// insecure setting.
func (c Config) hasCredentials() bool { return c.Security.Keys != nil || c.Security.Token != "" }

// isSecured reports whether the node's listeners reject unknown clients. The admin API of a site with a token
// answers only probes for other machines.
func (c Config) isSecured() bool {
	return c.Security.KeyFile != "" || c.Security.TokenFile != ""
}

// authRemedy returns the first part of the remedy for an unsecured listener.
func (c Config) authRemedy() string {
	if c.Kind() == KindClient {
		return "set network.token_file, "
	}
	return "set network.key_file on all nodes, "
}

// checkScheme requires https for a client node with a token, and http for one without.
func (c Config) checkScheme(scheme, server string) (problem, remedy string) {
	switch hasToken := c.Security.TokenFile != ""; {
	case hasToken && scheme == "http":
		return fmt.Sprintf("servers: %s would send the token unencrypted", quote(server)), "use " + strings.Replace(server, "http://", "https://", 1)
	case !hasToken && scheme == "https":
		return fmt.Sprintf("servers: %s needs a token, but network.token_file is not set", quote(server)),
			fmt.Sprintf("set it to a file with a token from %s, or use http:// if the members have no network key", newTokenCommand())
	}
	return "", ""
}

// readSecret reads the secret file at path. key is the name of the setting, for messages. It
// rejects a file that other users can read. remedy is the advice for a missing file.
func (c *Config) readSecret(key, path, remedy string) (text []byte, ps Problems) {
	if c.source.draft.isExposed(path) {
		ps.add(c.At(key), "run: "+sudoFor(path)+"chmod 600 "+ShellWord(path), "%s: %s is accessible to other users of this machine", key, path)
		return nil, ps
	}
	text, err := c.source.draft.ReadFile(path)
	if err != nil {
		ps.add(c.At(key), remedyRead(path, err, remedy), "%s: %s cannot be read: %v", key, path, Cause(err))
	}
	return spool.DecodeBOM(text), ps
}

// remedyRead returns advice on access rights if err is a permission error, and fallback for any
// other read error.
func remedyRead(path string, err error, fallback string) string {
	if !errors.Is(err, fs.ErrPermission) {
		return fallback
	}
	const remedy = "give the node's user access to the file and its parent directories, or use a copy that this user owns"
	if filepath.ToSlash(filepath.Dir(path)) == "/run/secrets" { // Compose keeps the owner and the mode of the source
		return remedy + "; with Compose, run 'chmod 644' on the secret's file on the host, and keep it in a directory that only you can enter"
	}
	return remedy
}

// loadToken reads the token of a client node. Other kinds of node ignore BUCKET_RELAY_TOKEN_FILE,
// because it may be set for command-line use on the same machine.
func (c *Config) loadToken() (ps Problems) {
	const key = "network.token_file"
	path := c.Security.TokenFile
	if path == "" {
		return nil
	}
	if c.Kind() != KindClient {
		if at := c.At(key); at.file != "BUCKET_RELAY_TOKEN_FILE" {
			ps.add(at, "remove it, or set network.servers to make this a site", "%s applies only to sites", key)
		}
		c.Security.TokenFile = ""
		return ps
	}
	remedyToken := fmt.Sprintf("run %s on a member and save the token in this file", newTokenCommand())
	text, ps := c.readSecret(key, path, remedyToken)
	if len(ps) > 0 {
		return ps
	}
	token := strings.TrimSpace(string(text))
	if _, _, err := keyring.FromToken(token); errors.Is(err, keyring.ErrSeveralTokens) {
		ps.add(c.At(key), "replace the file's content instead of appending to it", "%s: %s: %v", key, path, err)
		return ps
	} else if err != nil {
		ps.add(c.At(key), remedyToken, "%s: %s does not contain a valid token", key, path)
		return ps
	}
	c.Security.Token = Secret(c.tokenInEffect(token))
	c.Security.TokenInFile = Secret(token)
	return nil
}

// tokenInEffect returns the renewal of a token if the data directory has one, and otherwise that token.
func (c Config) tokenInEffect(token string) string {
	renewed, _ := os.ReadFile(filepath.Join(c.DataDir, RenewedTokenFile)) // without it, the node fetches the renewal again
	return keyring.TokenInEffect(token, strings.TrimSpace(string(renewed)), time.Now())
}

// tokenWarnings warns about an expired token, which members reject. It is only a warning, because
// the node keeps receiving files with the certificate that it obtained earlier. It also warns about
// the rules and inboxes whose clusters the token does not permit.
func (c Config) tokenWarnings(ps *Problems) {
	if c.Security.Token == "" {
		return
	}
	_, token, err := keyring.FromToken(c.tokenInEffect(string(c.Security.Token))) // a running node may have renewed it
	if err != nil {
		return // loadToken has reported it
	}
	if time.Now().After(token.Expires) {
		ps.add(c.At("network.token_file"), c.TokenRemedies().Rejected().String(), "token %s expired on %s, so members reject this node",
			token.ID, token.Expires.Format(time.DateOnly))
	}
	for i, u := range c.Uploaders {
		for _, name := range u.Nexthop.Clusters() {
			if token.May(keyring.ScopeAdmin) || token.May(keyring.ScopeSend+string(name)) {
				continue
			}
			nexthop := fmt.Sprintf("uploaders[%d].nexthop", i)
			rule := slices.IndexFunc(u.Nexthop.List(), func(r routing.Rule) bool { return slices.Contains(r.Clusters, name) })
			ps.Add(c.At(fmt.Sprintf("%s[%d].cluster", nexthop, rule), nexthop), c.remedyScope("--send", name),
				"this node's token does not permit sending to cluster %s, so its files will wait in the outbox", name)
		}
	}
	for i, col := range c.Collectors {
		if !token.MayCollect(string(col.Cluster)) {
			ps.Add(c.At(fmt.Sprintf("collectors[%d].cluster", i)), c.remedyScope("--collect", col.Cluster),
				"this node's token does not permit collecting for cluster %s, so the inbox will receive no files", col.Cluster)
		}
	}
}

// TokenRemedies returns the remedies for the node's token.
func (c Config) TokenRemedies() TokenRemedies {
	_, token, _ := keyring.FromToken(string(c.Security.Token)) // without a token there is no name
	if token.May(keyring.ScopeAdmin) {                         // a member's local token has the member's name
		return TokenRemedies{}
	}
	return TokenRemedies{Site: token.Holder}
}

// remedyScope says how to get a token with another scope. flag is the flag of 'token new' that adds it.
func (c Config) remedyScope(flag string, cluster fsm.ClusterName) message.Text {
	if remedies := c.TokenRemedies(); remedies.Site != "" {
		return message.Format("correct the cluster, or %s", remedies.Scope(flag, cluster))
	}
	return message.Format("correct the cluster, or run %s on a member with the other scopes that this node needs, "+
		"save the token in network.token_file and reload", newTokenCommand(message.Word(flag), message.Cluster(cluster)))
}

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
	chain = spool.DecodeBOM(chain)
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
