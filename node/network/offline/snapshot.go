package offline

import (
	"fmt"
	"io"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// SnapshotInfo describes the content of a snapshot, for offline inspection.
type SnapshotInfo struct {
	NetworkID string            `json:"network_id"`
	Index     uint64            `json:"index"`    // raft index of the last command in it
	Clusters  []SnapshotCluster `json:"clusters"` // sorted by name, never null
	Nodes     []SnapshotNode    `json:"nodes"`    // sorted by id, never null
	Tokens    []SnapshotToken   `json:"tokens"`   // sorted by id, never null
}

// SnapshotCluster is one cluster of a snapshot.
type SnapshotCluster struct {
	Name          string              `json:"name"`
	Mode          string              `json:"mode"`
	Key           string              `json:"key,omitempty"`            // regexp for the routing key, in mode key
	FailoverAfter string              `json:"failover_after,omitempty"` // as time.Duration prints it, or "never"
	Collectors    []SnapshotCollector `json:"collectors"`               // sorted by id, never null
}

// SnapshotCollector is one collector of a snapshot. A collector is external if no member runs it,
// because it belongs to a client node or to bucket-relay for Node.js.
type SnapshotCollector struct {
	ID   string `json:"id"`
	Node string `json:"node,omitempty"` // id of the node that runs it
	// Name, such as "prices on shop-4", and NodeName are set for the collectors of members and invited sites.
	Name     string     `json:"name,omitempty"`
	NodeName string     `json:"node_name,omitempty"`
	Address  string     `json:"address"` // host:port
	State    string     `json:"state"`   // active or draining
	External bool       `json:"external,omitempty"`
	Tunnel   bool       `json:"tunnel,omitempty"`         // it is reached through a tunnel, so Address names no machine
	LastBeat *time.Time `json:"last_heartbeat,omitempty"` // last heartbeat of an external collector
}

// SnapshotNode is a snapshot's record of one node.
type SnapshotNode struct {
	NodeID string `json:"node_id"`
	Name   string `json:"name"`
	HTTP   string `json:"http"` // host:port of its admin API
}

// SnapshotToken is the record of a token in a snapshot. It cannot be used to authenticate.
type SnapshotToken struct {
	ID      string    `json:"id"`
	Scopes  []string  `json:"scopes"`
	Expires time.Time `json:"expires"`
	Revoked bool      `json:"revoked,omitempty"`
}

// InspectSnapshot reads and verifies a whole snapshot and returns its content. The error wraps
// fsm.ErrBadSnapshot if the snapshot is damaged, truncated or of a newer format.
func InspectSnapshot(r io.Reader) (SnapshotInfo, error) {
	view, beats, err := fsm.ReadSnapshot(r)
	if err != nil {
		return SnapshotInfo{}, fmt.Errorf("read snapshot: %w", err)
	}
	info := SnapshotInfo{
		NetworkID: view.NetworkID,
		Index:     view.Applied,
		Clusters:  []SnapshotCluster{},
		Nodes:     []SnapshotNode{},
		Tokens:    []SnapshotToken{},
	}
	names := collectorNames(view)
	for _, name := range view.Table.Names() {
		info.Clusters = append(info.Clusters, snapshotCluster(view.Table.Clusters[name], beats, names))
	}
	for _, n := range view.Nodes {
		info.Nodes = append(info.Nodes, SnapshotNode{n.ID, n.Name, n.HTTP})
	}
	for _, t := range view.Tokens {
		t = view.Table.WithGrant(t, time.Now().Truncate(time.Second))
		info.Tokens = append(info.Tokens, SnapshotToken{
			ID:      t.ID,
			Scopes:  t.Scopes,
			Expires: time.UnixMilli(t.ExpiresMS).UTC(),
			Revoked: t.Revoked,
		})
	}
	return info, nil
}

// collectorNames names the collectors of a snapshot, which has a site's name only in the grant of its token.
func collectorNames(view fsm.View) httpapi.CollectorNames {
	nodes := map[string]string{}
	for _, cluster := range view.Table.Clusters {
		for _, c := range cluster.Collectors {
			if grant, found := view.Table.Grant(c.Token); found {
				nodes[c.Node] = grant.NameOf(c.Node)
			}
		}
	}
	for _, n := range view.Nodes {
		nodes[n.ID] = n.Name
	}
	return httpapi.NewCollectorNames(view.Table, nodes)
}

func snapshotCluster(c fsm.Cluster, beats map[fsm.CollectorID]fsm.Beat, names httpapi.CollectorNames) SnapshotCluster {
	out := SnapshotCluster{Name: string(c.Name), Mode: string(c.Mode), Collectors: []SnapshotCollector{}}
	if c.Key != nil {
		out.Key = c.Key.String()
	}
	if c.FailoverAfter == fsm.FailoverNever {
		out.FailoverAfter = fsm.NeverText
	} else if c.FailoverAfter > 0 {
		out.FailoverAfter = c.FailoverAfter.String()
	}
	for _, m := range c.Collectors {
		one := SnapshotCollector{
			ID:       string(m.ID),
			Node:     m.Node,
			Address:  m.HostPort(),
			State:    string(m.State),
			External: m.External,
			Tunnel:   m.Tunneled(),
			Name:     names.Name(string(m.ID)),
			NodeName: names.Node(string(m.ID)),
		}
		if beat, ok := beats[m.ID]; ok {
			one.LastBeat = &beat.Last
		}
		out.Collectors = append(out.Collectors, one)
	}
	return out
}
