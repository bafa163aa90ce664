package node

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/network/offline"
	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/simnet"
)

func TestHealthDescribesARunningMemberOfAnOlderGeneration(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2")
		w.awaitOK(w.members...)
		time.Sleep(5 * time.Second)
		newer, older := w.members[0], w.members[1]
		older.stop()
		newer.stop()
		_, err := offline.Recover(t.Context(), offline.RecoverConfig{DataDir: filepath.Join(newer.dir, "data"), Machine: w.Host(newer.name).Machine()})
		w.must(err)
		newer.start()
		older.start()
		client := newer.adminClient()
		nodetest.Eventually(t, "n2 is alive, and its cluster has its remedy", func() (bool, string) {
			h, err := client.Health(t.Context())
			isAlive := slices.ContainsFunc(h.Nodes, func(n httpapi.NodeHealth) bool {
				return n.Name == "n2" && n.Alive && strings.Contains(n.Reason, "older generation")
			})
			hasRemedy := slices.ContainsFunc(h.Problems, func(p httpapi.ListedProblem) bool { return p.Kind == "cluster" && strings.Contains(p.Remedy, "rejoin") })
			return isAlive && hasRemedy && !h.Healthy, fmt.Sprintf("%+v, %v", h, err)
		})
	})
}

func TestReportsWithoutALeaderMentionNoRequest(t *testing.T) {
	t.Parallel()
	simnet.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1", "n2", "n3")
		w.awaitOK(w.members...)
		survivor := w.members[0]
		for _, m := range w.members {
			m.stop()
		}
		w.must(os.Mkdir(filepath.Join(survivor.dir, "more"), 0o750))
		path := filepath.Join(survivor.dir, "relay.yaml")
		nodetest.MustWrite(t, path, strings.Replace(fmt.Sprintf(worldMember, "n1", `"n2:10090"`, 3), "collectors: [", "collectors: [ { cluster: more, spool: more, address: 0.0.0.0 },", 1))
		survivor.start()
		time.Sleep(time.Minute)
		h, err := survivor.adminClient().Health(t.Context())
		w.must(err)
		if text := fmt.Sprint(h, survivor.Status()); strings.Contains(text, "the request") || strings.Contains(text, "try again") || !strings.Contains(text, "not registered") {
			t.Error(text)
		}
	})
}
