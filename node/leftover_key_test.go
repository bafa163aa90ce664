package node

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/keyring"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// setKeys replaces the member's key file, and reloads the member if it runs.
func (r *resident) setKeys(secrets ...string) {
	r.world.t.Helper()
	r.world.must(datadir.WriteSecret(filepath.Join(r.dir, "secret"), strings.Join(secrets, "\n")))
	if r.Node != nil {
		_, err := r.reloadWith(r.world.t.Context(), httpapi.ReloadRequest{AllowLockout: true})
		r.world.must(err)
	}
}

func (r *resident) keyFile() string {
	r.world.t.Helper()
	raw, err := safepath.ReadFile(filepath.Join(r.dir, "secret"))
	r.world.must(err)
	return strings.TrimSpace(string(raw))
}

func TestMemberThatMissedTheRemovalOfANetworkKeyIsStuck(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		first, late := w.members[0], w.members[1]
		old, next := first.keyFile(), keyring.NewKey(time.Now().Add(time.Second)).Secret()
		for _, m := range w.members {
			m.setKeys(old, next)
		}
		time.Sleep(5 * time.Second)
		first.setKeys(next)
		time.Sleep(9 * time.Minute)
		for _, m := range w.members {
			if status := m.Status(); status.Status != httpapi.StatusOK {
				t.Fatalf("while the operator removes the network key: %+v", status)
			}
		}

		time.Sleep(70 * time.Second)
		for m, remedy := range map[*resident]string{first: "key remove` on n2", late: "key remove --config "} {
			status := m.Status()
			if status.Status != httpapi.StatusStuck || !strings.Contains(status.Why, "n2 still accepts the old network key") || !strings.Contains(status.Remedy, remedy) {
				t.Errorf("%s: %+v", m.name, status)
			}
		}
		late.setKeys(next)
		w.awaitOK(w.members...)
	})
}

func TestMemberThatMissedTheNewNetworkKeyIsToldToAddIt(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		first, late := w.members[0], w.members[1]
		w.awaitOK(w.members...)
		late.stop()
		first.setKeys(keyring.NewKey(time.Now().Add(time.Second)).Secret())
		late.start()
		nodetest.Eventually(t, "the advice to add the network key", func() (bool, string) {
			status := late.Status()
			return status.Status == httpapi.StatusStuck && strings.Contains(status.Remedy, "key add --config "), fmt.Sprint(status)
		})
	})
}
