//go:build unix

package each_test

import (
	"crypto/ed25519"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"
	"golang.org/x/crypto/ssh/knownhosts"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/connector/each"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote"
	"github.com/bucket-relay/bucket-relay/spool/connector/remote/remotetest"
)

func TestSFTPHoldsFilesUnlessTheHostKeyIsKnown(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for state, host := range map[string]string{"has changed": s.Proxy.Address, "is unknown": "other"} {
			holdsAllFiles(t, s, remote.Untrusted, state+": the server presents", func() func() {
				other := filepath.Join(t.TempDir(), "other")
				nodetest.MustWrite(t, other, knownhosts.Line([]string{host}, remotetest.NewKey(t, other).PublicKey()))
				return replaceFile(t, s.SFTP.KnownHosts, other)
			})
			newDelivery(t, s).clearServer()
		}
	}, sftpServers)
}

func TestSFTPReadsSecretsFromFiles(t *testing.T) {
	t.Parallel()
	d := newDelivery(t, remotetest.FakeSFTP(t, t.TempDir()))
	identity := d.target.SFTP.Identity
	d.target.SFTP.Identity, d.target.SFTP.PasswordFile = "", filepath.Join(t.TempDir(), "password")
	nodetest.MustWrite(t, d.target.SFTP.PasswordFile, "wrong\n")
	d.put("a", "1")
	stop := d.start()
	d.awaitBlocker(remote.Credentials, "rejects the login of user acme")
	nodetest.MustWrite(t, d.target.SFTP.PasswordFile, remotetest.Password+"\n")
	d.awaitDone(1)
	stop()

	text, err := os.ReadFile(identity)
	must(t, err)
	key, err := ssh.ParseRawPrivateKey(text)
	must(t, err)
	if withPassphrase := tier.Sample(t, false, true); !withPassphrase {
		return // the key derivation is slow on purpose
	}
	block, err := ssh.MarshalPrivateKeyWithPassphrase(*key.(*ed25519.PrivateKey), "", []byte("phrase"))
	must(t, err)
	nodetest.MustWrite(t, identity, string(pem.EncodeToMemory(block)))
	nodetest.MustWrite(t, d.target.SFTP.PasswordFile, "phrase")
	d.target.SFTP.Identity = identity
	d.put("b", "2")
	d.cfg.To = checkedOnce{d.target.Open(t)}
	d.finish()
	d.wantOnServer(map[string]string{"a": "1", "b": "2"})
}

func TestSFTPShowsOnlyAHiddenNameDuringTheUpload(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		seen := map[string]string{}
		d.cfg.To = changed{s.Open(t), func(f *remote.File) {
			f.Content = onRead{strings.NewReader("1"), func() { seen = s.Files(t) }}
		}}
		d.put("a.csv", "1")
		d.finish()
		if names := sortedPairs(seen); len(seen) != 1 || !strings.HasPrefix(names[0], ".a.csv.") || !strings.HasSuffix(names[0], ".part") {
			t.Errorf("the server had %q", names)
		}
	}, sftpServers)
}

// The response to the rename is lost, and the partner takes the file. Another file may get its name.
func TestSFTPNeverRepeatsAFileInDoubt(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for _, replaced := range []bool{false, true} {
			d, others, as := newDelivery(t, s), map[string]string{}, "a"
			d.put("a", "ours")
			d.loseResponse()
			if d.clearServer(); replaced {
				d.putOnServer("a", "them")
				others["a"], as = "them", "a~2"
			}
			stop := d.start()
			d.awaitDead(remote.InDoubt)
			stop()
			d.wantOnServer(others)
			must(t, each.DeadLetters{Inbox: d.cfg.Inbox}.Retry(t.Context(), func(each.Dead) bool { return true }))
			d.finish()
			others[as] = "ours"
			d.wantOnServer(others)
			d.clearServer()
		}
	}, sftpServers)
}

func TestSFTPInPlaceRewritesOnlyItsOwnFile(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		for found, want := range map[string]map[string]string{"ou": {"a": "ours"}, "th": {"a": "th", "a~2": "ours"}} {
			d := newDelivery(t, s)
			d.target.SFTP.InPlace = true
			d.put("a", "ours")
			d.loseResponse()
			d.putOnServer("a", found)
			d.finish()
			d.wantOnServer(want)
			d.clearServer()
		}
	}, sftpServers)
}

func TestSFTPServerThatForbidsRenames(t *testing.T) {
	onServers(t, func(t *testing.T, s *remotetest.Server) {
		d := newDelivery(t, s)
		d.put("a", "1")
		stop := d.start()
		d.awaitBlocker(remote.Unsupported, "--in-place")
		stop()
		// The server may still carry out a request of the stopped run, so the next run gets another directory.
		s.Dir, d.target.SFTP.URL = s.Dir+"2", d.target.SFTP.URL+"2"
		must(t, os.Mkdir(s.Dir, 0o755))
		must(t, os.RemoveAll(filepath.Join(d.cfg.Inbox, ".relay", "each", "sent")))
		d.target.SFTP.InPlace = true
		d.finish()
		d.wantOnServer(map[string]string{"a": "1"})
	}, map[string]startServer{"OpenSSH": func(t testing.TB, root string) *remotetest.Server {
		return remotetest.OpenSSHWith(t, root, "ForceCommand internal-sftp -P rename,posix-rename,fsync")
	}})
}

func TestSFTPSharesConnectionsIfTheServerLimitsThem(t *testing.T) {
	t.Parallel()
	s := remotetest.FakeSFTP(t, t.TempDir())
	d, want := newDelivery(t, s), map[string]string{}
	d.cfg.Parallel = 8
	for i := range 30 {
		want[fmt.Sprint(i)] = "x"
		d.put(fmt.Sprint(i), "x")
	}
	// The first connection stays open, and no other can log in.
	d.cfg.To = afterCheck{s.Open(t), func() { remotetest.NewKey(t, s.SFTP.Identity) }}
	d.start()
	d.awaitDone(len(want))
	if d.wantOnServer(want); d.log.Has("rejects") {
		t.Error("the refused connections blocked all files")
	}
}
