package setup

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/userdb"
)

// firstMemberPlan returns the plan of one run of init. Each run has another network key.
func firstMemberPlan(dir string) Plan {
	return Plan{
		Invitation: Invitation{Name: "hub", Keys: keyring.NewKey(time.Now()).Secret()}, FormsOnce: true, Advertise: "127.0.0.1",
		ConfigFile: filepath.Join(dir, "etc", "relay.yaml"), Dir: filepath.Join(dir, "srv"), DataDir: filepath.Join(dir, "data"),
	}
}

func TestOnlyANewNetworkKeyGetsAPermit(t *testing.T) {
	dir := t.TempDir()
	p := firstMemberPlan(dir)
	if result := mustApply(t, p); !result.Config.Network.BootstrapOnce || !datadir.HasPermit(p.DataDir) {
		t.Fatalf("the first run: %+v, %v", result.Config.Network, tree(t, dir))
	}
	if err := os.RemoveAll(p.DataDir); err != nil {
		t.Fatal(err)
	}
	if mustApply(t, firstMemberPlan(dir).WithExistingKey()); datadir.HasPermit(p.DataDir) {
		t.Error("a repeated run has renewed the permit")
	}
	forced := firstMemberPlan(dir)
	forced.Existing = Replace
	if mustApply(t, forced); !datadir.HasPermit(p.DataDir) {
		t.Error("a new network has no permit")
	}
}

// The network of that network key may still run elsewhere.
func TestNetworkKeyOfAnEarlierInstallationGetsNoPermit(t *testing.T) {
	p := firstMemberPlan(t.TempDir())
	mustApply(t, p)
	if err := errors.Join(os.RemoveAll(p.DataDir), os.Remove(p.ConfigFile)); err != nil {
		t.Fatal(err)
	}
	p.Owner = userdb.ByID(os.Geteuid())
	if result := mustApply(t, p); !result.Config.Network.BootstrapOnce || datadir.HasPermit(p.DataDir) {
		t.Errorf("got %+v, with a permit: %t", result.Config.Network, datadir.HasPermit(p.DataDir))
	}
}

// The image names its data directory in the environment. A node that the command starts does not inherit that variable.
func TestPermitIsInTheDataDirectoryOfTheFirstStart(t *testing.T) {
	for starts, want := range map[bool]string{false: "image", true: "default/state"} {
		dir := t.TempDir()
		t.Setenv("BUCKET_RELAY_DATA_DIR", filepath.Join(dir, "image"))
		t.Setenv("STATE_DIRECTORY", filepath.Join(dir, "default", "state"))
		p := firstMemberPlan(dir)
		p.DataDir, p.Starts = "", starts
		if mustApply(t, p); !datadir.HasPermit(filepath.Join(dir, want)) {
			t.Errorf("no permit in %s: %v", want, tree(t, dir))
		}
	}
}

func TestUserWithoutAHomeHasNoKnownDataDirectory(t *testing.T) {
	home := t.TempDir()
	for dir, want := range map[string]bool{home: true, filepath.Join(home, "missing"): false, "": false} {
		if got := (Plan{Owner: &userdb.User{Name: "daemon", Home: dir}}).KnowsDataDir(); got != want {
			t.Errorf("home %q: got %t", dir, got)
		}
	}
}

func TestRenewalUsesTheAddressesThatTheSiteHasLearned(t *testing.T) {
	t.Parallel()
	for setting, want := range map[string][]string{"": {"http://old:10088", "https://new:443"}, "managed: false": {"http://old:10088"}} {
		dir := t.TempDir()
		for name, text := range map[string]string{
			"relay.yaml":        "data_dir: " + dir + "\nnetwork: { servers: ['http://old:10088'] }\n" + setting,
			datadir.ServersFile: `{"version":1,"network_id":"ours","members":[{"name":"hub","urls":["https://new:443"]}]}`,
		} {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if err := datadir.WriteJSON(filepath.Join(dir, datadir.IdentityFile), datadir.Identity{NodeID: datadir.NewID(), Name: "shop", NetworkID: "ours"}); err != nil {
			t.Fatal(err)
		}
		got, _, err := Plan{Existing: Renew, ConfigFile: filepath.Join(dir, "relay.yaml")}.Route()
		if slices.Sort(got); err != nil || !slices.Equal(got, want) {
			t.Errorf("with %q: got %q, %v; want %q", setting, got, err, want)
		}
	}
}
