package node

import (
	"encoding/json"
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
)

func TestStatusNamesAWrongNetworkKey(t *testing.T) {
	for name, seeds := range map[string]string{"with seeds": "n2, n3", "without seeds": ""} {
		t.Run(name, func(t *testing.T) {
			simnet.Test(t, func(t *testing.T) {
				w := newWorld(t, "n1", "n2", "n3")
				w.awaitOK(w.members...)
				n1, n2, n3 := w.members[0], w.members[1], w.members[2]
				n1.stop()
				w.must(datadir.WriteSecret(filepath.Join(n1.dir, "secret"), keyring.NewKey(time.Now()).Secret()))
				nodetest.MustWrite(t, filepath.Join(n1.dir, "relay.yaml"), fmt.Sprintf(worldMember, "n1", seeds, 0))
				n1.start()
				n1.send(n2, "waits")
				for _, wait := range []time.Duration{15 * time.Second, time.Minute} { // before and after an absence is a problem
					time.Sleep(wait)
					spools, err := n1.adminClient().Spools(t.Context())
					w.must(err)
					raw, err := json.Marshal([]any{n1.Status(), spools})
					w.must(err)
					if text := string(raw); !strings.Contains(text, "different network key") || strings.Contains(text, "recover") {
						t.Errorf("the status of n1: %s", text)
					}
				}
				for _, other := range []*resident{n2, n3} {
					if text := fmt.Sprintf("%+v", other.Status()); !strings.Contains(text, "member n1 has a different network key") {
						t.Errorf("the status of %s: %s", other.name, text)
					}
				}
			})
		})
	}
}

func TestNewMemberWithAWrongNetworkKeyIsStuckAtOnce(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		n2 := w.add("n2", keyring.NewKey(time.Now()).Secret(), fmt.Sprintf(worldMember, "n2", `"n1:10090"`, 0))
		time.Sleep(3 * time.Second)
		problems := n2.reporter.Problems().Problems
		if n2.Status().Status != httpapi.StatusStuck || problems[0].Detail.Cause != httpapi.CauseOtherKey {
			t.Errorf("got %+v", problems)
		}
	})
}
