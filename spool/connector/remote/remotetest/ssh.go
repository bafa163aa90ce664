package remotetest

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"
)

// Password is the password that FakeSFTP and ProFTPD accept.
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
	return sshKeys{
		dir:     dir,
		client:  NewKey(t, filepath.Join(dir, "client")),
		host:    NewKey(t, filepath.Join(dir, "host")),
		unknown: writeKey(t, filepath.Join(dir, "unknown"), other),
	}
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
	path := program(t, "BUCKET_RELAY_SSHD")
	keys := newSSHKeys(t)
	me, err := user.Current()
	must(t, err)
	if me.Username == "nobody" {
		t.Skip("needs an account that can log in")
	}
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
	log := filepath.Join(keys.dir, "log")
	return keys.server(t, root, me.Username, serveProgram(t, log, path, "-i", "-f", config, "-E", log))
}

// ProFTPD starts the proftpd that BUCKET_RELAY_PROFTPD names, with mod_sftp. It needs root, and accepts a
// key or Password. By default, ProFTPD does not let a user overwrite a file.
func ProFTPD(t testing.TB, root string) *Server { return ProFTPDWith(t, root, "") }

// RejectingProFTPD is a ProFTPD that denies every name that contains ".exe".
func RejectingProFTPD(t testing.TB, root string) *Server {
	return ProFTPDWith(t, root, `PathDenyFilter \.exe`)
}

// passwordHash is the output of `openssl passwd -6 -salt relay` for Password.
const passwordHash = "$6$relay$tNLt8hZxu3DipwKQOyIH5E9HlcpglqbB2QeXv31R4ayjGg.ckBvoZbjVK8FhwHoiA0jFLeZb8ehqAbh6z.Jv20"

// ProFTPDWith is ProFTPD with further lines for the configuration. It runs one process for each connection.
func ProFTPDWith(t testing.TB, root, lines string) *Server {
	t.Helper()
	path := program(t, "BUCKET_RELAY_PROFTPD")
	keys := newSSHKeys(t)
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	log := filepath.Join(keys.dir, "log")
	authorized := mustWrite(t, keys.dir, "authorized_keys", "---- BEGIN SSH2 PUBLIC KEY ----",
		base64.StdEncoding.EncodeToString(keys.client.PublicKey().Marshal()), "---- END SSH2 PUBLIC KEY ----")
	// The user has the ID of root, because only root can enter the directories of a test.
	users := mustWrite(t, keys.dir, "users", "acme:"+passwordHash+":0:0::"+root+":/bin/sh")
	config := mustWrite(t, keys.dir, "proftpd.conf",
		"LoadModule mod_sftp.c", "ServerType inetd", "DefaultAddress 127.0.0.1", "DefaultServer on", "UseIPv6 off", "UseReverseDNS off",
		"ScoreboardFile "+filepath.Join(keys.dir, "scoreboard"), "DelayEngine off",
		"DelayTable none", "WtmpLog off", "TransferLog none", "SystemLog "+log,
		"AuthOrder mod_auth_file.c", "AuthUserFile "+users, "RequireValidShell off", "UseFtpUsers off", "RootLogin on",
		"SFTPEngine on", "SFTPLog "+log, "SFTPHostKey "+filepath.Join(keys.dir, "host"), "SFTPAuthorizedUserKeys file:"+authorized, lines)
	return keys.server(t, root, "acme", serveProgram(t, log, path, "-c", config))
}

// serveProgram runs a program for each connection, as inetd does. A failed test prints the program's log.
func serveProgram(t testing.TB, log, path string, args ...string) (address string) {
	t.Helper()
	t.Cleanup(func() {
		if text, err := os.ReadFile(log); err == nil && t.Failed() {
			t.Logf("%s: %s", filepath.Base(path), text[max(0, len(text)-4096):])
		}
	})
	return serve(t, func(c *net.TCPConn) {
		socket, err := c.File()
		if err != nil {
			return
		}
		defer func() { _ = socket.Close() }()
		cmd := exec.Command(path, args...)
		cmd.Stdin = socket
		cmd.Stdout = socket
		_ = cmd.Run() // fails for every connection that a test breaks
	})
}
