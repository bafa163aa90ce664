package setup

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/perm"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// mustLeaveMember writes the state that start leaves, for the name and the network key of a plan.
func mustLeaveMember(t *testing.T, dataDir string, p Plan) {
	t.Helper()
	ring, err := keyring.ParseRing(p.Keys)
	if err := errors.Join(err, os.MkdirAll(filepath.Join(dataDir, datadir.RaftDir), 0o750)); err != nil {
		t.Fatal(err)
	}
	token := keyring.Token{Scopes: []string{keyring.ScopeAdmin}, Made: time.Now(), Expires: time.Now().Add(time.Hour)}
	nodetest.MustWrite(t, filepath.Join(dataDir, datadir.TokenFile), ring.Sign(&token, keyring.KeyID{}))
	if err := datadir.WriteIdentity(dataDir, datadir.Identity{NodeID: datadir.NewID(), Name: p.Name, NetworkID: "network"}); err != nil {
		t.Fatal(err)
	}
}

func TestExistingStateNeedsItsOwnNetworkKey(t *testing.T) {
	dir := t.TempDir()
	p := firstMemberPlan(dir)
	p.Seeds, p.FormsOnce = []string{"127.0.0.1:1"}, false // also an invitation without the network's id
	mustLeaveMember(t, p.DataDir, p)
	if err := p.CheckDataDir(); err != nil {
		t.Errorf("the same network key: %v", err)
	}
	other := p
	other.Keys = keyring.NewKey(time.Now()).Secret()
	if err := other.CheckDataDir(); !errors.Is(err, ErrOtherKey) {
		t.Errorf("another network key: %v", err)
	}
	if err := os.Remove(filepath.Join(p.DataDir, datadir.TokenFile)); err != nil {
		t.Fatal(err)
	}
	if err := p.CheckDataDir(); !errors.Is(err, ErrOtherKey) {
		t.Errorf("a network without a network key: %v", err)
	}
}

func TestInitGivesOnlyAKeylessMemberANewNetworkKey(t *testing.T) {
	dir := t.TempDir()
	earlier, p := firstMemberPlan(dir), firstMemberPlan(dir)
	earlier.Name = "hostname"
	mustLeaveMember(t, p.DataDir, earlier)
	if err := p.CheckDataDir(); !errors.Is(err, ErrOtherKey) {
		t.Errorf("with a network key: %v", err)
	}
	if err := os.Remove(filepath.Join(p.DataDir, datadir.TokenFile)); err != nil {
		t.Fatal(err)
	}
	if err := p.CheckDataDir(); err != nil {
		t.Errorf("without a network key: %v", err)
	}
	if s := mustApply(t, p).Succession; !s.KeepsNetwork || s.IsNewNode() {
		t.Errorf("got %+v", s)
	}
}

func TestFilesOfRootAndOfTheUserBehindSudoAreKept(t *testing.T) {
	if !tier.IsRoot(t) {
		return
	}
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	t.Setenv("SUDO_USER", "dana")
	t.Setenv("BUCKET_RELAY_DATA_DIR", "")
	t.Setenv("STATE_DIRECTORY", filepath.Join(dir, "unused"))
	getent := "#!/bin/sh\ncase $2 in dana | 70001) echo 'dana:*:70001:70001::" + dir + "/home:/bin/sh' ;; *) exit 2 ;; esac\n"
	if err := os.WriteFile(filepath.Join(dir, "getent"), []byte(getent), 0o700); err != nil {
		t.Fatal(err)
	}
	p := firstMemberPlan(dir)
	p.DataDir = filepath.Join(dir, "home", ".local", "state", "bucket-relay")
	mustLeaveMember(t, p.DataDir, p)
	if s, user := FindUnconfigured(); s.Dir != p.DataDir || user == nil || !p.HasKeyOf(s) {
		t.Errorf("found %+v of %v", s, user)
	}

	p.ConfigFile = filepath.Join(dir, "relay.yaml")
	keyFile, text := p.secret()
	if err := os.WriteFile(keyFile, []byte(text), 0o600); err != nil { // --key-file names the service's own file
		t.Fatal(err)
	}
	p.Owner, _ = userdb.Lookup("dana")
	mustApply(t, p)
	for _, path := range []string{keyFile, p.DataDir, filepath.Join(p.DataDir, datadir.RaftDir), filepath.Join(p.DataDir, datadir.IdentityFile)} {
		if uid := perm.OwnerOf(path).UID; uid != 70001 {
			t.Errorf("%s belongs to the user %d", path, uid)
		}
	}
}
