package desttest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// Password is the password that FakeSFTP accepts.
const Password = "test-password"

// NewKey writes a new Ed25519 private key to a file.
func NewKey(t testing.TB, path string) ssh.Signer {
	t.Helper()
	_, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	return writeKey(t, path, key)
}

func writeKey(t testing.TB, path string, key crypto.Signer) ssh.Signer {
	t.Helper()
	block, err := ssh.MarshalPrivateKey(key, "")
	must(t, err)
	must(t, os.WriteFile(path, pem.EncodeToMemory(block), 0o600))
	signer, err := ssh.NewSignerFromSigner(key)
	must(t, err)
	return signer
}

// sshKeys are the keys of one server, which are also files in dir. The server has a second host key
// that the client does not know and that the library prefers by default.
type sshKeys struct {
	dir                   string
	client, host, unknown ssh.Signer
}

func newSSHKeys(t testing.TB) sshKeys {
	t.Helper()
	dir := t.TempDir()
	other, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	return sshKeys{dir, NewKey(t, filepath.Join(dir, "client")), NewKey(t, filepath.Join(dir, "host")), writeKey(t, filepath.Join(dir, "unknown"), other)}
}

func (k sshKeys) server(t testing.TB, root, login, address string) *Server {
	t.Helper()
	s := &Server{Root: filepath.Join(root, "drop"), Dir: filepath.Join(root, "drop"), Address: address, Proxy: newProxy(t, address)}
	must(t, os.Mkdir(s.Dir, 0o755))
	s.SFTP.URL = fmt.Sprintf("sftp://%s@%s%s", login, s.Proxy.Address, filepath.ToSlash(s.Dir))
	s.SFTP.Identity = filepath.Join(k.dir, "client")
	s.SFTP.KnownHosts = mustWrite(t, k.dir, "known_hosts", knownhosts.Line([]string{s.Proxy.Address, address}, k.host.PublicKey()))
	return s
}

// OpenSSH starts the sshd that BUCKET_RELAY_SSHD names. It serves the current user, below root.
func OpenSSH(t testing.TB, root string) *Server { return OpenSSHWith(t, root, "") }

// OpenSSHWith is OpenSSH with further lines for the configuration. It runs one sshd for each connection,
// as inetd does, so no process outlives the test.
func OpenSSHWith(t testing.TB, root, lines string) *Server {
	t.Helper()
	path, keys := program(t, "BUCKET_RELAY_SSHD"), newSSHKeys(t)
	me, err := user.Current()
	must(t, err)
	// sshd reads this file as the user who logs in.
	public, err := os.CreateTemp("", "authorized_keys")
	must(t, err)
	t.Cleanup(func() { must(t, os.Remove(public.Name())) })
	_, err = public.Write(ssh.MarshalAuthorizedKey(keys.client.PublicKey()))
	must(t, errors.Join(err, public.Chmod(0o644), public.Close()))
	config := mustWrite(t, keys.dir, "sshd_config",
		"HostKey "+filepath.Join(keys.dir, "host"), "HostKey "+filepath.Join(keys.dir, "unknown"), "AuthorizedKeysFile "+public.Name(),
		"StrictModes no", "UsePAM no", "PasswordAuthentication no", "KbdInteractiveAuthentication no", "LogLevel ERROR",
		"Subsystem sftp internal-sftp", lines)
	address := serve(t, func(c *net.TCPConn) {
		socket, err := c.File()
		if err != nil {
			return
		}
		defer func() { _ = socket.Close() }()
		cmd := exec.Command(path, "-i", "-f", config, "-E", filepath.Join(keys.dir, "log"))
		cmd.Stdin, cmd.Stdout = socket, socket
		_ = cmd.Run() // fails for every connection that a test breaks
	})
	t.Cleanup(func() {
		if log, err := os.ReadFile(filepath.Join(keys.dir, "log")); err == nil && t.Failed() {
			t.Logf("sshd: %s", log)
		}
	})
	return keys.server(t, root, me.Username, address)
}

// FakeSFTP starts the server of the SFTP library. Its rename replaces files, as that of some real
// servers does. It accepts a key or Password.
func FakeSFTP(t testing.TB, root string) *Server {
	t.Helper()
	keys := newSSHKeys(t)
	allow := func(ok bool) (*ssh.Permissions, error) {
		if !ok {
			return nil, errors.New("rejected")
		}
		return &ssh.Permissions{}, nil
	}
	config := &ssh.ServerConfig{
		PasswordCallback: func(_ ssh.ConnMetadata, password []byte) (*ssh.Permissions, error) {
			return allow(string(password) == Password)
		},
		PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			return allow(ssh.FingerprintSHA256(key) == ssh.FingerprintSHA256(keys.client.PublicKey()))
		},
	}
	config.AddHostKey(keys.host)
	config.AddHostKey(keys.unknown)
	return keys.server(t, root, "acme", serve(t, func(c *net.TCPConn) { serveSFTP(c, config) }))
}

func serveSFTP(c net.Conn, config *ssh.ServerConfig) {
	_, channels, global, err := ssh.NewServerConn(c, config)
	if err != nil {
		return
	}
	go ssh.DiscardRequests(global) // ends with the connection
	for offer := range channels {
		channel, requests, err := offer.Accept()
		if err != nil {
			return
		}
		if subsystem, ok := <-requests; !ok || subsystem.Reply(true, nil) != nil {
			return
		}
		if server, err := sftp.NewServer(channel); err == nil {
			_ = server.Serve() // fails for every connection that a test breaks
		}
	}
}
