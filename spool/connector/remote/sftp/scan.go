package sftp

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

// HostKey is the host key that a server presents.
type HostKey struct {
	Address     string // HOST:PORT
	Type        string // such as ssh-ed25519
	Fingerprint string // SHA256:…
	IsTrusted   bool   // a known_hosts file vouches for it
	HasChanged  bool   // it is not trusted, although a file has an entry for the server
	KnownHosts  string // the content of a known_hosts file that trusts it, without other servers
}

// ScanHostKey validates the configuration, and gets the server's host key without logging in. It looks for the host key
// in the configured files, and then in the file fallback. The files may be missing. A revoked host key is an error.
func ScanHostKey(ctx context.Context, cfg Config, fallback string) (HostKey, error) {
	if _, err := cfg.knownHostsFiles(); err != nil { // a provisioning script may have no home directory
		cfg.KnownHosts = systemKnownHosts
	}
	s, err := newServer(cfg)
	if err != nil {
		return HostKey{}, err
	}
	if _, err := readCredentials(cfg); err != nil {
		return HostKey{}, err
	}
	all := &hostKeys{files: s.knownHosts}
	all.host, all.port, _ = net.SplitHostPort(s.address) // newServer has joined them
	var sources []*hostKeys
	for _, files := range [][]string{s.knownHosts, {fallback}} {
		if k, err := readHostKeys(s.address, files); err == nil { // otherwise the host key needs a confirmation
			sources = append(sources, k)
			all.lines = append(all.lines, k.lines...)
		}
	}
	presented, err := s.presentedKey(ctx, all)
	if err != nil {
		return HostKey{}, err
	}
	key, signer := presented, presented
	if cert, ok := key.(*ssh.Certificate); ok {
		key = cert.Key
		signer = cert.SignatureKey
	}
	if all.isRevoked(key) || all.isRevoked(signer) {
		return HostKey{}, all.verify(s.address, nil, presented)
	}
	found := HostKey{Address: s.address, Type: key.Type(), Fingerprint: ssh.FingerprintSHA256(key)}
	for _, k := range sources {
		if k.verify(s.address, nil, presented) == nil {
			found.IsTrusted = true
			found.KnownHosts = k.format(k.trusted())
			return found, nil
		}
	}
	found.HasChanged = len(all.trusted()) > 0
	found.KnownHosts = all.format([]hostLine{{key: key}})
	return found, nil
}

// presentedKey ends the handshake as soon as the server has proven its host key.
func (s *Server) presentedKey(ctx context.Context, known *hostKeys) (ssh.PublicKey, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*remote.ConnectTimeout)
	defer cancel()
	tcp, err := s.connect(ctx)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = tcp.Close() }) // it carries no data
	l := &login{Server: s, hostKeys: known}
	keys := make(chan ssh.PublicKey, 1)
	config := l.config()
	config.HostKeyCallback = func(_ string, _ net.Addr, key ssh.PublicKey) error {
		keys <- key
		return errors.New("only the host key is needed")
	}
	_, _, _, err = ssh.NewClientConn(&greetingConn{Conn: tcp, address: s.address}, s.address, config)
	switch {
	case len(keys) > 0:
		return <-keys, nil
	case ctx.Err() != nil:
		return nil, remote.DescribeNetworkError(s.address, ctx.Err())
	}
	return nil, l.failure(err)
}

func (k *hostKeys) trusted() []hostLine { return slices.Concat(k.known(""), k.known(markerAuthority)) }

// format returns a known_hosts file that applies the given lines and all revocations to the server.
func (k *hostKeys) format(lines []hostLine) string {
	revoked := slices.DeleteFunc(slices.Clone(k.lines), func(l hostLine) bool { return l.marker != markerRevoked })
	var text strings.Builder
	for _, l := range slices.Concat(lines, revoked) {
		text.WriteString(strings.TrimSpace(l.marker+" "+knownhosts.Line([]string{net.JoinHostPort(k.host, k.port)}, l.key)) + "\n")
	}
	return text.String()
}
