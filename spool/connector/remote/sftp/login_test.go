package sftp

import (
	"context"
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustWrite(t *testing.T, text []byte) (path string) {
	t.Helper()
	path = filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(path, text, 0o600))
	return path
}

func mustGenerateKey(t *testing.T) ssh.Signer {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	signer, err := ssh.NewSignerFromKey(key)
	must(t, err)
	return signer
}

// OpenSSH without PAM offers keyboard-interactive logins, and rejects them without a prompt.
func TestLoginRejectedWithoutAPromptIsACredentialsFailure(t *testing.T) {
	host := mustGenerateKey(t)
	config := &ssh.ServerConfig{
		KeyboardInteractiveCallback: func(ssh.ConnMetadata, ssh.KeyboardInteractiveChallenge) (*ssh.Permissions, error) {
			return nil, errors.New("rejected")
		},
	}
	config.AddHostKey(host)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		if c, err := l.Accept(); err == nil {
			_, _, _, _ = ssh.NewServerConn(c, config) // fails and closes c
		}
	}()
	defer func() { _ = l.Close(); <-done }()

	address := l.Addr().String()
	s, err := New(Config{
		URL: "sftp://acme@" + address, PasswordFile: mustWrite(t, []byte("wrong")),
		KnownHosts: mustWrite(t, []byte(knownhosts.Line([]string{address}, host.PublicKey()))),
	})
	must(t, err)
	if err := s.Check(t.Context()); remote.CauseOf(err) != remote.Credentials {
		t.Errorf("got cause %q: %v", remote.CauseOf(err), err)
	}
}

func TestUnusableIdentityIsExplained(t *testing.T) {
	signer := mustGenerateKey(t)
	encrypted := &pem.Block{Type: "RSA PRIVATE KEY", Headers: map[string]string{"Proc-Type": "4,ENCRYPTED"}}
	for want, text := range map[string][]byte{
		"is a public key":                     ssh.MarshalAuthorizedKey(signer.PublicKey()),
		"must contain its passphrase":         pem.EncodeToMemory(encrypted),
		"cannot use the private key":          []byte("nonsense"),
		"PuTTY; convert it with `puttygen ":   []byte("PuTTY-User-Key-File-3: ssh-ed25519\nEncryption: none\n"),
		"ssh.com; convert it with `puttygen ": []byte("---- BEGIN SSH2 ENCRYPTED PRIVATE KEY ----\n"),
		"#8; rewrite it with `ssh-keygen -p ": pem.EncodeToMemory(&pem.Block{Type: "ENCRYPTED PRIVATE KEY"}),
		"`ssh-keygen -t ed25519`":             pem.EncodeToMemory(&pem.Block{Type: "DSA PRIVATE KEY"}),
		"needs the private key":               []byte("---- BEGIN SSH2 PUBLIC KEY ----\n"),
	} {
		_, err := New(Config{URL: "sftp://acme@127.0.0.1", Identity: mustWrite(t, text), KnownHosts: os.DevNull})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestOnlyANetworkErrorMakesTheServerUnreachable(t *testing.T) {
	for greeting, want := range map[string]remote.Cause{
		"220 ProFTPD Server\r\n":              remote.Unsupported,
		"HTTP/1.1 400 Bad Request\r\n":        remote.Unsupported,
		"SSH-2.0-test\r\nnot a packet of SSH": remote.Unexpected,
		"Exceeded MaxStartups\r\n":            remote.Unreachable,
	} {
		s, err := New(Config{URL: "sftp://acme@127.0.0.1:1", PasswordFile: os.DevNull, KnownHosts: os.DevNull,
			Dial: func(context.Context, string) (net.Conn, error) {
				conn, _ := net.Pipe()
				return scriptedConn{conn, strings.NewReader(greeting)}, nil
			}})
		must(t, err)
		if err := s.Check(t.Context()); remote.CauseOf(err) != want {
			t.Errorf("%q: got %q: %v", greeting, remote.CauseOf(err), err)
		}
	}
}

// scriptedConn is a server that sends a fixed text and ignores the client.
type scriptedConn struct {
	net.Conn
	text io.Reader
}

func (c scriptedConn) Read(p []byte) (int, error) { return c.text.Read(p) }

func (scriptedConn) Write(p []byte) (int, error) { return len(p), nil }
