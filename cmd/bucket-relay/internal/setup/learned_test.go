package setup

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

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
