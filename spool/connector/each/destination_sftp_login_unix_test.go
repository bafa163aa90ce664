//go:build unix

package each_test

import (
	"crypto/ed25519"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

// wantCheck fails unless the check of a server fails with the cause and the text.
func wantCheck(t *testing.T, s *remotetest.Server, cause remote.Cause, text string) remote.Failure {
	t.Helper()
	err := s.Open(t).Check(t.Context())
	f, ok := errors.AsType[*remote.Failure](err)
	if !ok || f.Cause != cause || !strings.Contains(err.Error(), text) {
		t.Fatalf("got %q: %v\nwant %q: %s", remote.CauseOf(err), err, cause, text)
	}
	return *f
}

// usePassword makes the client log in with a password and without a key.
func usePassword(t *testing.T, s *remotetest.Server, password string) {
	s.SFTP.Identity, s.SFTP.PasswordFile = "", filepath.Join(t.TempDir(), "password")
	nodetest.MustWrite(t, s.SFTP.PasswordFile, password)
}

func fakeSSH(t *testing.T, change func(*ssh.ServerConfig)) *remotetest.Server {
	return remotetest.FakeSFTPWith(t, t.TempDir(), remotetest.SFTPOptions{SSH: change})
}

func TestSFTPOffersEverySecureKeyExchange(t *testing.T) {
	t.Parallel()
	for _, method := range append(ssh.SupportedAlgorithms().KeyExchanges, ssh.InsecureKeyExchangeDH14SHA1) {
		s := fakeSSH(t, func(c *ssh.ServerConfig) { c.KeyExchanges = []string{method} })
		if err := s.Open(t).Check(t.Context()); err != nil {
			t.Errorf("%s: %v", method, err)
		}
	}
}

func TestSFTPNamesAllAlgorithmsOfTheServer(t *testing.T) {
	t.Parallel()
	weak := []string{ssh.InsecureKeyExchangeDH1SHA1, ssh.InsecureKeyExchangeDHGEXSHA1}
	s := fakeSSH(t, func(c *ssh.ServerConfig) { c.KeyExchanges = weak })
	wantCheck(t, s, remote.Unsupported, "key exchange, only "+strings.Join(weak, ", ")+"; ask")
	weak = ssh.InsecureAlgorithms().Ciphers
	s = fakeSSH(t, func(c *ssh.ServerConfig) { c.Ciphers = weak })
	wantCheck(t, s, remote.Unsupported, "cipher, only "+strings.Join(weak, ", ")+"; ask")
}

func TestSFTPUsesAnEncryptedKeyTogetherWithAPassword(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		wantCheck(t, s, remote.Credentials, "also requires password")
		if withPassphrase := tier.Sample(t, false, true); !withPassphrase {
			return // the key derivation is slow on purpose
		}
		identity := s.SFTP.Identity
		text, err := os.ReadFile(identity)
		must(t, err)
		key, err := ssh.ParseRawPrivateKey(text)
		must(t, err)
		block, err := ssh.MarshalPrivateKeyWithPassphrase(*key.(*ed25519.PrivateKey), "", []byte("phrase"))
		must(t, err)
		usePassword(t, s, remotetest.Password)
		s.SFTP.Identity, s.SFTP.PassphraseFile = identity, identity+".passphrase"
		nodetest.MustWrite(t, identity, string(pem.EncodeToMemory(block)))
		nodetest.MustWrite(t, s.SFTP.PassphraseFile, "phrase\n")
		must(t, s.Open(t).Check(t.Context()))
	}, map[string]startServer{
		"ProFTPD": proFTPDWith("SFTPAuthMethods publickey+password"),
		"fake SFTP": fakeSFTPWith(remotetest.SFTPOptions{SSH: func(c *ssh.ServerConfig) {
			next := &ssh.PartialSuccessError{Next: ssh.ServerAuthCallbacks{PasswordCallback: c.PasswordCallback}}
			c.PasswordCallback = nil
			c.PublicKeyCallback = func(ssh.ConnMetadata, ssh.PublicKey) (*ssh.Permissions, error) { return nil, next }
		}}),
	})
}

func TestSFTPUsesTheCertificateBesideTheKey(t *testing.T) {
	authority := filepath.Join(t.TempDir(), "authority")
	nodetest.MustWrite(t, authority+".pub", string(ssh.MarshalAuthorizedKey(remotetest.NewKey(t, authority).PublicKey())))
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		nodetest.MustWrite(t, s.SFTP.Identity+".pub", string(ssh.MarshalAuthorizedKey(remotetest.NewKey(t, s.SFTP.Identity).PublicKey())))
		rejection := wantCheck(t, s, remote.Credentials, "rejects the login")
		user, _, _ := strings.Cut(strings.TrimPrefix(s.SFTP.URL, "sftp://"), "@")
		must(t, exec.Command("ssh-keygen", "-s", authority, "-I", "test", "-n", user, s.SFTP.Identity+".pub").Run())
		if !rejection.CredentialsChanged() {
			t.Error("the new certificate went unnoticed")
		}
		must(t, s.Open(t).Check(t.Context()))
	}, map[string]startServer{"OpenSSH": openSSHWith("TrustedUserCAKeys " + authority + ".pub")})
}

func TestSFTPParallelUploadsShareARejectedLogin(t *testing.T) {
	t.Parallel()
	var logins atomic.Int32
	s := fakeSSH(t, func(c *ssh.ServerConfig) {
		c.AuthLogCallback = func(_ ssh.ConnMetadata, method string, _ error) {
			if method == "password" {
				logins.Add(1)
			}
		}
	})
	usePassword(t, s, "wrong")
	to := s.Open(t)
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			_, err := to.Deliver(t.Context(), &remote.File{})
			if f, ok := errors.AsType[*remote.Failure](err); !ok || f.CredentialsChanged == nil || f.CredentialsChanged() {
				t.Errorf("got %v", err)
			}
		})
	}
	if wg.Wait(); logins.Load() != 1 {
		t.Errorf("the password was tried %d times", logins.Load())
	}
	nodetest.MustWrite(t, s.SFTP.PasswordFile, remotetest.Password)
	must(t, to.(remote.Prober).Probe(t.Context()))
}

// Servers reject a password with a message, with a disconnect, or by closing the connection.
func TestSFTPWaitsAfterEveryKindOfRejectedPassword(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		usePassword(t, s, "wrong")
		if f := wantCheck(t, s, remote.Credentials, "rejects the login"); f.CredentialsChanged == nil {
			t.Error("the login would be repeated soon")
		}
	}, map[string]startServer{
		"ProFTPD":                    remotetest.ProFTPD,
		"ProFTPD with one attempt":   proFTPDWith("MaxLoginAttempts 1"),
		"fake SFTP with one attempt": fakeSFTPWith(remotetest.SFTPOptions{SSH: func(c *ssh.ServerConfig) { c.MaxAuthTries = 1 }}),
		"fake SFTP that hangs up": func(t testing.TB, root string) (s *remotetest.Server) {
			var proxy atomic.Pointer[remotetest.Proxy]
			s = remotetest.FakeSFTPWith(t, root, remotetest.SFTPOptions{SSH: func(c *ssh.ServerConfig) {
				c.AuthLogCallback = func(_ ssh.ConnMetadata, method string, _ error) { proxy.Load().Down.Store(method == "password") }
			}})
			proxy.Store(s.Proxy)
			return s
		},
	})
}

func TestSFTPNeverAnswersARequestForANewPassword(t *testing.T) {
	t.Parallel()
	s := fakeSSH(t, func(c *ssh.ServerConfig) {
		c.PasswordCallback = nil
		c.KeyboardInteractiveCallback = func(_ ssh.ConnMetadata, ask ssh.KeyboardInteractiveChallenge) (*ssh.Permissions, error) {
			_, _ = ask("", "", []string{"Password: "}, []bool{false}) // the next call fails too
			if answers, err := ask("", "", []string{"New password: "}, []bool{false}); err == nil {
				t.Errorf("the client has set the password to %q", answers)
			}
			return nil, errors.New("rejected")
		}
	})
	usePassword(t, s, remotetest.Password)
	if f := wantCheck(t, s, remote.Account, "has expired"); f.CredentialsChanged == nil {
		t.Error("the login would be repeated soon")
	}
}

func TestSFTPRepeatsTheMessageOfADisconnect(t *testing.T) {
	t.Parallel()
	s := fakeSSH(t, func(c *ssh.ServerConfig) { c.MaxAuthTries = 1 })
	usePassword(t, s, "wrong")
	wantCheck(t, s, remote.Credentials, `"too many authentication failures"`)
}

// printing is an account that prints text instead of starting SFTP.
func printing(stdout, stderr string) startServer {
	return fakeSFTPWith(remotetest.SFTPOptions{Session: func(c ssh.Channel) {
		_, _ = io.WriteString(c.Stderr(), stderr) // the client checks the result
		_, _ = io.WriteString(c, stdout)
	}})
}

func TestSFTPNamesAFailureAfterTheLogin(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		start startServer
		want  string
	}{
		"fake shell output":    {printing("Welcome,\r\n\x1b[1macme\n", ""), `shell prints "Welcome, [1macme"`},
		"fake nologin":         {printing("This account is currently not available.\n", ""), "shell is nologin"},
		"fake expired":         {printing("", "WARNING: Your password has expired.\nPassword change required but no TTY available.\n"), "has expired"},
		"fake silent":          {printing("", ""), "ends the session without a message"},
		"OpenSSH shell output": {openSSHWith("ForceCommand echo Welcome; exec /usr/lib/openssh/sftp-server"), `Welcome"`},
		"OpenSSH nologin":      {openSSHWith("ForceCommand /usr/sbin/nologin"), "shell is nologin"},
		"OpenSSH no subsystem": {openSSHWith("ForceCommand /nonexistent/sftp-server"), "/nonexistent/sftp-server"},
		"OpenSSH expired":      {openSSHWith("ForceCommand echo WARNING: Your password has expired. >&2"), "update --password-file"},
		"OpenSSH silent":       {openSSHWith("ForceCommand /bin/false"), "ends the session without a message"},
		"OpenSSH wrong chroot": {openSSHWith("ChrootDirectory /tmp"), "wrong chroot"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			wantCheck(t, c.start(t, t.TempDir()), remote.Account, c.want)
		})
	}
}
