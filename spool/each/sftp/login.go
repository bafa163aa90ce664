package sftp

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/spool/each"
	"github.com/bucket-relay/bucket-relay/spool/each/remote"
)

// dial connects, verifies the host key, logs in and starts SFTP.
func (s *Server) dial(ctx context.Context) (*conn, error) {
	config, err := s.clientConfig()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*remote.ConnectTimeout)
	defer cancel()
	tcp, err := remote.Dial(ctx, "tcp", s.address)
	if err != nil {
		return nil, remote.Unreachable(s.address, err)
	}
	c := &conn{tcp: tcp}
	defer context.AfterFunc(ctx, c.abort)()
	session, channels, requests, err := ssh.NewClientConn(tcp, s.address, config)
	if err == nil {
		c.Client, err = sftp.NewClient(ssh.NewClient(session, channels, requests), sftp.UseConcurrentWrites(true))
	}
	if err == nil {
		return c, nil
	}
	c.abort()
	if ctx.Err() != nil {
		err = ctx.Err()
	}
	return nil, s.loginFailure(err)
}

// clientConfig reads the key, the password and the known hosts.
func (s *Server) clientConfig() (*ssh.ClientConfig, error) {
	auth, err := s.authMethods()
	if err != nil {
		return nil, &each.Failure{Cause: each.Credentials, Reason: err.Error(), Remedy: "correct --identity or --password-file"}
	}
	verify, err := knownhosts.New(s.cfg.KnownHosts)
	if err != nil {
		return nil, &each.Failure{Cause: each.Untrusted, Reason: "cannot read the known hosts: " + err.Error(), Remedy: s.remedyHostKey()}
	}
	return &ssh.ClientConfig{
		User: s.user, Auth: auth, HostKeyAlgorithms: s.hostKeyAlgorithms(verify),
		HostKeyCallback: func(host string, addr net.Addr, key ssh.PublicKey) error {
			return s.hostKeyFailure(key, verify(host, addr, key))
		},
	}, nil
}

func (s *Server) authMethods() (methods []ssh.AuthMethod, err error) {
	var password string
	if s.cfg.PasswordFile != "" {
		text, err := os.ReadFile(s.cfg.PasswordFile)
		if err != nil {
			return nil, fmt.Errorf("cannot read the password: %w", err)
		}
		password = strings.TrimRight(string(text), "\r\n")
		answer := func(_, _ string, questions []string, _ []bool) ([]string, error) {
			return slices.Repeat([]string{password}, len(questions)), nil
		}
		methods = []ssh.AuthMethod{ssh.Password(password), ssh.KeyboardInteractive(answer)}
	}
	if s.cfg.Identity == "" {
		return methods, nil
	}
	text, err := os.ReadFile(s.cfg.Identity)
	if err != nil {
		return nil, fmt.Errorf("cannot read the private key: %w", err)
	}
	signer, err := ssh.ParsePrivateKey(text)
	if _, encrypted := errors.AsType[*ssh.PassphraseMissingError](err); encrypted {
		if password == "" {
			return nil, fmt.Errorf("the private key %s is encrypted, so --password-file must contain its passphrase", s.cfg.Identity)
		}
		signer, err = ssh.ParsePrivateKeyWithPassphrase(text, []byte(password))
		methods = nil // the server must not see the passphrase
	}
	if err != nil {
		if _, _, _, _, err := ssh.ParseAuthorizedKey(text); err == nil {
			return nil, fmt.Errorf("%s is a public key, but --identity needs the private key", s.cfg.Identity)
		}
		return nil, fmt.Errorf("cannot use the private key %s: %w", s.cfg.Identity, err)
	}
	return append([]ssh.AuthMethod{ssh.PublicKeys(signer)}, methods...), nil
}

// hostKeyAlgorithms prefers the types of the known keys. Otherwise a server with several host keys
// could present another one, which would look like a changed key. It returns nil for the default order.
func (s *Server) hostKeyAlgorithms(verify ssh.HostKeyCallback) (algorithms []string) {
	// The error for a key that no server has lists the known keys.
	unknown, err := ssh.NewPublicKey(make(ed25519.PublicKey, ed25519.PublicKeySize))
	if err != nil {
		return nil
	}
	mismatch, ok := errors.AsType[*knownhosts.KeyError](verify(s.address, &net.TCPAddr{}, unknown))
	text, err := os.ReadFile(s.cfg.KnownHosts)
	if !ok || err != nil {
		return nil
	}
	lines := strings.Split(string(text), "\n")
	for _, known := range mismatch.Want {
		if known.Line > len(lines) || strings.Contains(lines[known.Line-1], "@cert-authority") {
			return nil // the default order prefers certificates
		}
		if known.Key.Type() == ssh.KeyAlgoRSA {
			algorithms = append(algorithms, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256)
		}
		algorithms = append(algorithms, known.Key.Type())
	}
	return append(algorithms, ssh.SupportedAlgorithms().HostKeys...)
}
