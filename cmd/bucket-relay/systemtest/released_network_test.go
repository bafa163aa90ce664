package systemtest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/bucket-relay/bucket-relay/node/nodetest"
	"github.com/bucket-relay/bucket-relay/node/nodetest/tier"
)

// releasedNetworkClusters holds the cluster settings of the archived network. The client's
// collector is in to-client, and the member's collector is in to-member.
var releasedNetworkClusters = map[string]string{
	"to-client": `{"mode":"all","failover_after":"45s"}`,
	"to-member": `{"mode":"key","key":"^(\\w+)-"}`,
	"spare":     `{"mode":"one"}`,
}

// releasedNetwork configures one member and one client. The network assigns the IDs and ports of
// both collectors.
func (w *world) releasedNetwork() (member, client *node) {
	boxes := func(name, to string) (*outbox, *inbox) {
		return w.outbox(name, to), &inbox{t: w.t, cluster: "to-" + name, dir: w.mkdir("in-" + name)}
	}
	out, in := boxes("member", "to-client")
	member = w.member("member", out, in)
	out, in = boxes("client", "to-member")
	client = w.client("client", []*node{member}, out, in)
	client.net.heartbeat = "10s"
	return member, client
}

// storedIdentity is the identity of a node and its collector, as the release stored it.
type storedIdentity struct {
	NodeID    string `json:"node_id"`
	NetworkID string `json:"network_id"`
	collector string
	port      int
}

func readStoredIdentity(t *testing.T, dir string) (id storedIdentity) {
	t.Helper()
	var assigned struct {
		Collectors map[string]struct {
			ID   string
			Port int
		}
	}
	for name, into := range map[string]any{"node.json": &id, "collectors.json": &assigned} {
		text, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range assigned.Collectors {
		id.collector, id.port = c.ID, c.Port
	}
	if id.NodeID == "" || id.NetworkID == "" || id.collector == "" || id.port == 0 {
		t.Fatalf("%s: %+v", dir, id)
	}
	return id
}

// The current version starts on the data directories of a released network. Both nodes keep their
// identities, the table is unchanged, and the queued files arrive.
func TestReleasedNetworkStateIsKept(t *testing.T) {
	tier.Gate(t)
	forReleases(t, sampleReleases(t), func(t *testing.T, rel release) {
		r := openReleasedRelay(newWorld(t), rel)
		member, client := r.releasedNetwork()
		nodes := []*node{member, client}
		var want []storedIdentity
		for _, n := range nodes {
			want = append(want, readStoredIdentity(t, n.dataDir()))
		}
		for range 2 {
			startAll(nodes...)
			for i, n := range nodes {
				nodetest.Within(t, waitLimit, n.name+" has its identity", func() (bool, string) {
					got := n.status() // empty if the request has timed out
					return got.NodeID == want[i].NodeID && got.NetworkID == want[i].NetworkID, fmt.Sprintf("%+v, was %+v", got, want[i])
				})
				for j, seen := range nodes {
					nodetest.Within(t, waitLimit, n.name+" knows the collector of "+seen.name, func() (bool, string) {
						c, ok := n.collector(want[j].collector)
						return ok && c.Port == want[j].port && c.Node == want[j].NodeID && c.Address == seen.net.ip, fmt.Sprintf("%+v", c)
					})
				}
				table := n.table()
				for name, settings := range releasedNetworkClusters {
					var set, is map[string]any
					if err := json.Unmarshal([]byte(settings), &set); err != nil {
						t.Fatal(err)
					}
					n.get("/v1/clusters/"+name, &is)
					for key, value := range set {
						if is[key] != value {
							t.Errorf("%s: cluster %s has %s %v, was set to %v", n.name, name, key, is[key], value)
						}
					}
				}
				if len(table.Clusters) != len(releasedNetworkClusters) {
					t.Errorf("%s has clusters %+v", n.name, table.Clusters)
				}
			}
			for _, n := range nodes {
				n.outboxes[0].awaitEmpty(waitLimit)
			}
			for _, n := range nodes {
				n.stop()
			}
		}
		for _, n := range nodes {
			readInboxOf(t, n.inboxes[0].dir, identifyStored, nil).checkIDs(storedNames("old-")...)
		}
	})
}
