package node

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestRecoverFindsRunningMembersThatHaveANetworkKey(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		w.awaitOK(w.members...)
		time.Sleep(5 * time.Second)
		chosen, other := w.members[0], w.members[1]
		chosen.stop()
		cfg := offline.RecoverConfig{DataDir: filepath.Join(chosen.dir, "data"), DryRun: true, Machine: w.Host(chosen.name).Machine()}
		want := func(state string, want error) {
			t.Helper()
			if r, err := offline.Recover(t.Context(), cfg); !errors.Is(err, want) {
				t.Errorf("%s: got %+v and %v, want %v", state, r, err, want)
			}
		}
		want("the other member runs", offline.ErrOthersAnswer)
		other.stop()
		want("the other member is stopped", nil)

		for _, dir := range []string{"data", "in/.relay", "out/.relay"} {
			w.must(os.RemoveAll(filepath.Join(other.dir, dir)))
		}
		other.start()
		want("its successor runs", nil)
		other.setKeys(keyring.NewKey(time.Now()).Secret())
		want("a node with another network key runs", offline.ErrOthersAnswer)
		w.must(os.Remove(filepath.Join(cfg.DataDir, datadir.TokenFile)))
		want("the token is missing", offline.ErrOthersAnswer)
	})
}
