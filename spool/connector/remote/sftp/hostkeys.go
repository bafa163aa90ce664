package sftp

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/message"
)

// systemKnownHosts is the file that OpenSSH reads in addition to the user's file.
const systemKnownHosts = "/etc/ssh/ssh_known_hosts"

// The markers of a line in a known_hosts file.
const (
	markerAuthority = "@cert-authority"
	markerRevoked   = "@revoked"
)

// hostLine is a line of a known_hosts file. See "SSH_KNOWN_HOSTS FILE FORMAT" in sshd(8).
type hostLine struct {
	marker, hosts string
	key           ssh.PublicKey
	source        string // FILE:LINE
}

// hostKeys verifies the host key of one server. Package knownhosts is not enough, because it
// distinguishes letter case and ignores entries without a port.
type hostKeys struct {
	host, port string
	files      []string   // the first one is named in remedies
	lines      []hostLine // of all hosts
}

// readHostKeys reads known_hosts files, of which at least one must exist. Like OpenSSH, it skips the
// lines that it cannot parse. It returns a remote.Failure.
func readHostKeys(address string, files []string) (*hostKeys, error) {
	k := &hostKeys{files: files}
	k.host, k.port, _ = net.SplitHostPort(address) // New has joined them
	var missing []error
	var invalid string
	for _, file := range files {
		text, err := os.ReadFile(file)
		isUnreadableSystemFile := err != nil && file == systemKnownHosts
		if errors.Is(err, fs.ErrNotExist) || isUnreadableSystemFile {
			missing = append(missing, err)
		} else if err != nil {
			return nil, k.failure("cannot read the known hosts: " + err.Error())
		}
		for i, text := range strings.Split(string(text), "\n") {
			source := fmt.Sprintf("%s:%d", file, i+1)
			fields := strings.Fields(text)
			if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
				continue
			}
			if line, ok := parseHostLine(fields, source); ok {
				k.lines = append(k.lines, line)
			} else if invalid == "" {
				invalid = source
			}
		}
	}
	switch {
	case len(missing) == len(files):
		return nil, k.failure("cannot read the known hosts: " + missing[0].Error())
	case len(k.lines) == 0 && invalid != "":
		return nil, k.failure("cannot read the known hosts: " + invalid + " does not have the form HOST KEY-TYPE KEY")
	}
	return k, nil
}

func parseHostLine(fields []string, source string) (line hostLine, ok bool) {
	if fields[0] == markerAuthority || fields[0] == markerRevoked {
		line.marker = fields[0]
		fields = fields[1:]
	}
	if len(fields) < 3 {
		return line, false
	}
	line.hosts = fields[0]
	line.source = source
	blob, err := base64.StdEncoding.DecodeString(fields[2])
	if err != nil {
		return line, false
	}
	line.key, err = ssh.ParsePublicKey(blob)
	return line, err == nil && line.key.Type() == fields[1]
}

// matches reports whether the line applies to a name, which is HOST or [HOST]:PORT.
func (l hostLine) matches(name string) (matched bool) {
	lower := strings.ToLower(name)
	if hashed, ok := strings.CutPrefix(l.hosts, "|1|"); ok {
		return matchesHash(hashed, lower) || matchesHash(hashed, name)
	}
	for pattern := range strings.SplitSeq(strings.ToLower(l.hosts), ",") {
		pattern, isNegated := strings.CutPrefix(pattern, "!")
		if matchesWildcards(knownhosts.Normalize(pattern), lower) {
			if isNegated {
				return false
			}
			matched = true
		}
	}
	return matched
}

func matchesHash(hashed, name string) bool {
	encodedSalt, want, _ := strings.Cut(hashed, "|")
	salt, err := base64.StdEncoding.DecodeString(encodedSalt)
	mac := hmac.New(sha1.New, salt)
	mac.Write([]byte(name))
	return err == nil && base64.StdEncoding.EncodeToString(mac.Sum(nil)) == want
}

func matchesWildcards(pattern, name string) bool {
	if !strings.ContainsAny(pattern, "*?") {
		return pattern == name
	}
	// an invalid pattern matches nothing
	matched, _ := regexp.MatchString("^"+strings.NewReplacer(`\*`, ".*", `\?`, ".").Replace(regexp.QuoteMeta(pattern))+"$", name)
	return matched
}

// known returns the server's lines with a marker, which may be empty. The lines without a port apply
// only if no line has the server's port.
func (k *hostKeys) known(marker string) (lines []hostLine) {
	for _, name := range []string{knownhosts.Normalize(net.JoinHostPort(k.host, k.port)), k.host} {
		for _, line := range k.lines {
			if line.marker == marker && line.matches(name) {
				lines = append(lines, line)
			}
		}
		if len(lines) > 0 {
			break
		}
	}
	return lines
}

// algorithms prefers the types of the known keys. Otherwise a server with several host keys could
// present another one, which would look like a changed key.
func (k *hostKeys) algorithms() (preferred []string) {
	all := slices.Concat(ssh.SupportedAlgorithms().HostKeys, ssh.InsecureAlgorithms().HostKeys)
	if len(k.known(markerAuthority)) > 0 {
		preferred = slices.DeleteFunc(slices.Clone(all), func(name string) bool { return !strings.Contains(name, "-cert-") })
	}
	for _, line := range k.known("") {
		if line.key.Type() == ssh.KeyAlgoRSA {
			preferred = append(preferred, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		}
		preferred = append(preferred, line.key.Type())
	}
	var unique []string
	for _, name := range slices.Concat(preferred, all) {
		if !slices.Contains(unique, name) {
			unique = append(unique, name)
		}
	}
	return unique
}

// verify is an ssh.HostKeyCallback. It accepts a certificate of a known authority, and a known key with
// or without a certificate.
func (k *hostKeys) verify(address string, _ net.Addr, key ssh.PublicKey) error {
	cert, isCert := key.(*ssh.Certificate)
	if isCert {
		key = cert.Key
	}
	known := k.known("")
	state := "is unknown"
	hasRevokedSigner := isCert && k.isRevoked(cert.SignatureKey)
	switch {
	case k.isRevoked(key) || hasRevokedSigner:
		state = "is revoked"
	case hasKey(known, key):
		return nil
	case isCert && cert.CertType == ssh.HostCert && hasKey(k.known(markerAuthority), cert.SignatureKey):
		checker := new(ssh.CertChecker)
		err := checker.CheckCert(strings.ToLower(k.host), cert)
		if err == nil || checker.CheckCert(k.host, cert) == nil {
			return nil
		}
		state = "has a certificate that is not accepted (" + printable(err.Error()) + ")"
	case len(known) > 0:
		return k.failure(fmt.Sprintf("the host key of %s has changed: the server presents %s, but %s has %s", address, describeKey(key), known[0].source, describeKey(known[0].key)))
	}
	return k.failure(fmt.Sprintf("the host key of %s %s: the server presents %s", address, state, describeKey(key)))
}

func (k *hostKeys) isRevoked(key ssh.PublicKey) bool {
	return slices.ContainsFunc(k.lines, func(line hostLine) bool {
		revoked := line.key
		if cert, ok := revoked.(*ssh.Certificate); ok {
			revoked = cert.Key
		}
		return line.marker == markerRevoked && bytes.Equal(revoked.Marshal(), key.Marshal())
	})
}

func hasKey(lines []hostLine, key ssh.PublicKey) bool {
	return slices.ContainsFunc(lines, func(line hostLine) bool { return bytes.Equal(line.key.Marshal(), key.Marshal()) })
}

func describeKey(key ssh.PublicKey) string { return key.Type() + " " + ssh.FingerprintSHA256(key) }

func (k *hostKeys) failure(reason string) error {
	return &remote.Failure{
		Cause:  remote.Untrusted,
		Reason: reason,
		Remedy: fmt.Sprintf("get the host key with `ssh-keyscan -p %s %s`, confirm its fingerprint with the server's operator, and put it in %s", k.port, message.ShellWord(k.host), k.files[0]),
	}
}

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
