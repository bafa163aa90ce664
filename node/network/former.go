package network

import (
	"cmp"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// maxFormerCollectors bounds the records of former collectors. Beyond it, the oldest go by their ids again.
const maxFormerCollectors = 4096

// FormerCollector is a node's record of a collector that has left the table. Queues, dead letters, pauses and
// the history may still refer to that collector.
type FormerCollector struct {
	Cluster  string `json:"cluster"`
	NodeName string `json:"node_name"`
	Token    string `json:"token,omitempty"` // id of the token that registered it; only raft members know it
	LeftMS   int64  `json:"left_ms"`
}

// formerCollectors has the records by collector id.
type formerCollectors struct {
	*datadir.Index[FormerCollector]
}

func openFormerCollectors(dir string, backlog *datadir.Backlog, log *slog.Logger) (formerCollectors, error) {
	index, err := openNames[FormerCollector](filepath.Join(dir, datadir.FormerCollectorsFile), "collectors", backlog, log)
	return formerCollectors{index}, err
}

// update records the collectors that only the previous table has, and forgets those that have returned.
// nodeNames returns the names of nodes by id. It is expensive, and called only if a collector has left.
func (f formerCollectors) update(previous, table fsm.Table, nodeNames func() map[string]string) error {
	gone, hasReturned := collectorsOnlyIn(previous, table), false
	for _, c := range collectorsOnlyIn(table, previous) {
		hasReturned = hasReturned || f.Get(string(c.ID)).NodeName != ""
	}
	if len(gone) == 0 && !hasReturned {
		return nil
	}
	names, now := nodeNames(), time.Now().UnixMilli()
	return f.Change(func(all map[string]FormerCollector) {
		for _, c := range gone {
			grant, _ := previous.Grant(c.Token)
			if name := cmp.Or(names[c.Node], grant.Site); name != "" && name != c.Node {
				all[string(c.ID)] = FormerCollector{Cluster: string(c.Cluster), NodeName: name, Token: c.Token, LeftMS: now}
			}
		}
		for _, cluster := range table.Clusters {
			for _, c := range cluster.Collectors {
				delete(all, string(c.ID))
			}
		}
		oldestFirst := slices.SortedFunc(maps.Keys(all), func(a, b string) int { return cmp.Compare(all[a].LeftMS, all[b].LeftMS) })
		for _, id := range oldestFirst[:max(0, len(all)-maxFormerCollectors)] {
			delete(all, id)
		}
	})
}

// collectorsOnlyIn returns the collectors of a that b does not list in the same cluster.
func collectorsOnlyIn(a, b fsm.Table) (only []fsm.Collector) {
	for name, cluster := range a.Clusters {
		other := b.Clusters[name]
		for _, c := range cluster.Collectors {
			if _, listed := other.Collector(c.ID); !listed {
				only = append(only, c)
			}
		}
	}
	return only
}

// nodeNames returns the names of the collectors' last nodes by queue name, for [httpapi.CollectorNames.WithFormer].
func (f formerCollectors) nodeNames() map[string]string {
	names := map[string]string{}
	if f.Index == nil {
		return names
	}
	for id, c := range f.All() {
		names[httpapi.QueueName(c.Cluster, id)] = c.NodeName
	}
	return names
}

// recordLoop records the collectors that join or leave the table. previous is the saved table, so that the loop also
// notices those that have left while this node was down.
func (n *Network) recordLoop(previous fsm.Table) {
	for isLast := false; !isLast; {
		isLast = n.lifetime.Err() != nil // the last table is saved too
		table, changed := n.tables.get()
		err := n.former.update(previous, table, func() map[string]string {
			names := map[string]string{n.id.Get().NodeID: n.cfg.Name}
			maps.Copy(names, n.names.all())
			for _, s := range n.Sites() {
				names[s.NodeID] = s.Name
			}
			return names
		})
		if err != nil {
			n.log.Warn("cannot save the names of removed collectors; messages may show their ids", "err", err)
		}
		if err := n.listed.update(table, time.Now()); err != nil {
			n.log.Warn("cannot save the list of collectors; messages may show their ids", "err", err)
		}
		previous = table
		select {
		case <-n.lifetime.Done():
		case <-changed:
		}
	}
}

// Removals returns when collectors have last left a cluster, by the name of their node.
func (n *Network) Removals(cluster string) map[string]time.Time {
	if n.former.Index == nil {
		return nil
	}
	left := map[string]time.Time{}
	for _, c := range n.former.All() {
		if at := time.UnixMilli(c.LeftMS); c.Cluster == cluster && at.After(left[c.NodeName]) {
			left[c.NodeName] = at
		}
	}
	return left
}

// FormerCollectors returns the name of the last node of each collector that has left the table, by queue name.
// The caller owns the map.
func (n *Network) FormerCollectors() map[string]string { return n.former.nodeNames() }

// Former returns a member's record of a collector that has left the table, or the zero value.
func (l LoopbackCheck) Former(id fsm.CollectorID) FormerCollector {
	if m, _ := l.network.parts(); m != nil {
		return m.former.Get(string(id))
	}
	return FormerCollector{}
}
