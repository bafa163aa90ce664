package keyring

import (
	"crypto/tls"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// Hosts lists the names and addresses at which clients such as browsers and curl reach a node.
type Hosts struct {
	Names     []string // n1 also matches n1.example.com
	Addresses []net.IP
}

// Browsers reject certificates that are valid for many years. They also remember a manually
// accepted certificate by its bytes, so a node reuses a certificate for as long as possible.
const (
	publicLifetime = 90 * 24 * time.Hour
	publicRenew    = publicLifetime / 3 // renewal time before expiry
	maxPublic      = 16                 // number of cached certificates
)

// UseCertificate sets the operator's certificate, whose Leaf must be set. A nil cert removes it.
// The node presents it only for the names that it contains. Other names get the network's
// certificate, so clients that trust the network's CA keep working.
func (i *Identity) UseCertificate(cert *tls.Certificate) { i.operatorCert.Store(cert) }

// Certificate returns the operator's certificate, or nil.
func (i *Identity) Certificate() *tls.Certificate { return i.operatorCert.Load() }

// certificateFor selects the server certificate for a client that is not a node.
func (i *Identity) certificateFor(hello *tls.ClientHelloInfo, s *state) *tls.Certificate {
	requested := hello.ServerName
	if requested == "" { // the client dialled an IP address
		requested = hostOf(hello.Conn.LocalAddr().String())
	}
	if cert := i.operatorCert.Load(); cert != nil && cert.Leaf.VerifyHostname(requested) == nil {
		return cert
	}
	return s.certificate(i.hosts, hello.ServerName, time.Now())
}

// coversName reports whether one of the node's certificates covers name. An empty name stands for an
// IP address and is always covered.
func (i *Identity) coversName(name string) bool {
	if name == "" || strings.HasSuffix(name, ".relay.internal") || i.hosts.has(name) {
		return true
	}
	cert := i.operatorCert.Load()
	return cert != nil && cert.Leaf.VerifyHostname(name) == nil
}

// publicLeaf caches the server certificates for clients that are not nodes, by requested name.
type publicLeaf struct {
	mu    sync.Mutex
	certs map[string]*tls.Certificate
	until time.Time
}

// certificate returns the server certificate for name, which is "" if the client dialled an IP
// address.
func (s *state) certificate(hosts Hosts, name string, now time.Time) *tls.Certificate {
	if s.ring == nil {
		return s.own
	}
	if !hosts.has(name) {
		name = "" // the client will report the mismatch and list the valid names
	}
	name = strings.ToLower(name)
	p := &s.public
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.After(p.until.Add(-publicRenew)) {
		p.certs = make(map[string]*tls.Certificate)
		p.until = now.Add(publicLifetime)
	}
	cert := p.certs[name]
	if cert == nil {
		names := slices.DeleteFunc(slices.Clone(hosts.Names), func(own string) bool { return !certName.MatchString(own) })
		if name != "" && !slices.Contains(names, name) {
			names = append(names, name)
		}
		cert = s.ring.issue(leaf{names: names, addresses: hosts.Addresses, from: now.Add(-24 * time.Hour), until: p.until})
		given := name == "" || slices.ContainsFunc(hosts.Names, func(own string) bool { return strings.EqualFold(own, name) })
		if given || len(p.certs) < maxPublic { // bounded: a client can request any name with one of ours as a prefix
			p.certs[name] = cert
		}
	}
	return cert
}

// certName matches the names that are valid in a certificate. Both requested names and the
// machine's own host name can be arbitrary.
var certName = regexp.MustCompile(`^[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*$`)

// has reports whether name is one of the node's names, with or without a domain suffix.
func (h Hosts) has(name string) bool {
	name = strings.ToLower(name)
	return certName.MatchString(name) && slices.ContainsFunc(h.Names, func(own string) bool {
		own = strings.ToLower(own)
		return name == own || strings.HasPrefix(name, own+".")
	})
}
