package httpapi

import (
	"cmp"
	"maps"
	"slices"
)

// TableChange is the response to POST /v1/watch. Without Base, it is a complete table. With Base, it
// has only the clusters and collectors that are new or changed, and only the new ids of revoked tokens.
type TableChange struct {
	changedTable
	// Base is the tag of the table that the change applies to. It is set only for a request with ?site.
	Base            string   `json:"base,omitempty"`
	RemovedClusters []string `json:"removed_clusters,omitempty"`
	// RemovedCollectors has the ids of the collectors that a remaining cluster has lost, by cluster.
	RemovedCollectors map[string][]string `json:"removed_collectors,omitempty"`
	RemovedRevoked    []string            `json:"removed_revoked,omitempty"` // ids that are no longer listed as revoked
}

// changedTable lets TableChange embed Clusters without hiding the field of the same name.
type changedTable = Clusters

// changeFrom returns what has changed since base. It reports false if the complete view is shorter.
func (v view) changeFrom(base view) (change TableChange, worthwhile bool) {
	change = TableChange{changedTable: v.table, Base: base.tag, RemovedCollectors: map[string][]string{}}
	change.Revoked, change.RemovedRevoked = without(v.table.Revoked, base.table.Revoked), without(base.table.Revoked, v.table.Revoked)
	change.Clusters = map[string]Cluster{}
	listed, removed := 0, 0
	for name, cluster := range v.table.Clusters {
		if listed += len(cluster.Collectors); base.digests[name] == v.digests[name] {
			continue
		}
		var lost []string
		if cluster.Collectors, lost = v.changedCollectors(base, name); len(lost) > 0 {
			change.RemovedCollectors[name], removed = lost, removed+len(lost)
		}
		change.Clusters[name] = cluster
	}
	for name := range base.table.Clusters {
		if _, kept := v.table.Clusters[name]; !kept {
			change.RemovedClusters = append(change.RemovedClusters, name)
		}
	}
	return change, removed <= listed
}

// changedCollectors returns the new and changed collectors of a cluster, and the ids of the lost ones.
func (v view) changedCollectors(base view, cluster string) (changed []ClusterCollector, lost []string) {
	changed = []ClusterCollector{}
	before := base.table.Clusters[cluster].Collectors
	for _, now := range v.table.Clusters[cluster].Collectors { // both lists are sorted by id
		for ; len(before) > 0 && before[0].ID < now.ID; before = before[1:] {
			lost = append(lost, before[0].ID)
		}
		existed := len(before) > 0 && before[0].ID == now.ID
		if existed {
			before = before[1:]
		}
		if !existed || base.of.collectors[now.ID] != v.of.collectors[now.ID] {
			changed = append(changed, now)
		}
	}
	for _, gone := range before {
		lost = append(lost, gone.ID)
	}
	return changed, lost
}

// applyTo returns the table that results from the change. It does not modify base.
func (c TableChange) applyTo(base Clusters) Clusters {
	out := c.changedTable
	out.Revoked = slices.Sorted(slices.Values(append(without(base.Revoked, c.RemovedRevoked), c.Revoked...)))
	out.Clusters = make(map[string]Cluster, len(base.Clusters))
	maps.Copy(out.Clusters, base.Clusters)
	for _, name := range c.RemovedClusters {
		delete(out.Clusters, name)
	}
	for name, cluster := range c.Clusters {
		byID := map[string]ClusterCollector{}
		for _, one := range slices.Concat(base.Clusters[name].Collectors, cluster.Collectors) {
			byID[one.ID] = one
		}
		for _, id := range c.RemovedCollectors[name] {
			delete(byID, id)
		}
		cluster.Collectors = slices.AppendSeq([]ClusterCollector{}, maps.Values(byID))
		slices.SortFunc(cluster.Collectors, func(a, b ClusterCollector) int { return cmp.Compare(a.ID, b.ID) })
		out.Clusters[name] = cluster
	}
	return out
}

// without returns the elements of all that are not in the sorted list "other".
func without(all, other []string) (rest []string) {
	for _, id := range all {
		if _, found := slices.BinarySearch(other, id); !found {
			rest = append(rest, id)
		}
	}
	return rest
}
