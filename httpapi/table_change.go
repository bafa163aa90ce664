package httpapi

import (
	"cmp"
	"maps"
	"slices"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// TableChange is the response to POST /v1/watch. Without Base, it is a complete table. With Base, it
// has only the clusters and collectors that are new or changed, and only the new ids of revoked tokens.
// It then omits the members unless they have changed.
type TableChange struct {
	changedTable
	// Base is the tag of the table that the change applies to. It is set only for a request with ?site.
	Base            string   `json:"base,omitempty"`
	RemovedClusters []string `json:"removed_clusters,omitempty"`
	// RemovedCollectors has the ids of the collectors that a remaining cluster has lost, by cluster.
	RemovedCollectors map[string][]string `json:"removed_collectors,omitempty"`
	RemovedRevoked    []string            `json:"removed_revoked,omitempty"` // ids that are no longer listed as revoked
	SameGrants        bool                `json:"same_grants,omitempty"`     // the grants are omitted because they have not changed
}

// changedTable lets TableChange embed Clusters without hiding the field of the same name.
type changedTable = Clusters

// ChangeFrom returns what has changed since base, which has the given tag. It reports false if the
// complete table is shorter.
func (c Clusters) ChangeFrom(base Clusters, tag string) (change TableChange, worthwhile bool) {
	change = TableChange{changedTable: c, Base: tag, RemovedCollectors: map[string][]string{}}
	change.Revoked = without(c.Revoked, base.Revoked)
	change.RemovedRevoked = without(base.Revoked, c.Revoked)
	if len(c.Grants) > 0 && slices.EqualFunc(c.Grants, base.Grants, fsm.Grant.Equal) {
		change.Grants = nil
		change.SameGrants = true
	}
	if slices.EqualFunc(c.Members, base.Members, MemberAddresses.Equal) {
		change.Members = nil
	}
	change.Clusters = map[string]Cluster{}
	listed, removed := 0, 0
	for name, cluster := range c.Clusters {
		listed += len(cluster.Collectors)
		before, existed := base.Clusters[name]
		var lost []string
		cluster.Collectors, lost = changedCollectors(before.Collectors, cluster.Collectors)
		if len(lost) > 0 {
			change.RemovedCollectors[name] = lost
			removed += len(lost)
		}
		if !existed || len(cluster.Collectors)+len(lost) > 0 || !cluster.hasSettingsOf(before) {
			change.Clusters[name] = cluster
		}
	}
	for name := range base.Clusters {
		if _, kept := c.Clusters[name]; !kept {
			change.RemovedClusters = append(change.RemovedClusters, name)
		}
	}
	return change, removed <= listed
}

// hasSettingsOf reports whether two clusters differ at most in their collectors. It runs for each cluster
// and each waiting site, which is too often for reflection.
func (c Cluster) hasSettingsOf(other Cluster) bool {
	routesAlike := c.Mode == other.Mode && c.Key == other.Key && c.FailoverAfter == other.FailoverAfter
	return routesAlike && c.Partial == other.Partial && c.InvitesWorkers == other.InvitesWorkers
}

// changedCollectors returns the new and changed collectors of a cluster, and the ids of the lost ones.
func changedCollectors(before, after []ClusterCollector) (changed []ClusterCollector, lost []string) {
	changed = []ClusterCollector{}
	for _, now := range after { // both lists are sorted by id
		for ; len(before) > 0 && before[0].ID < now.ID; before = before[1:] {
			lost = append(lost, before[0].ID)
		}
		existed := len(before) > 0 && before[0].ID == now.ID
		if !existed || before[0] != now {
			changed = append(changed, now)
		}
		if existed {
			before = before[1:]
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
	if out.Members == nil {
		out.Members = base.Members
	}
	if c.SameGrants {
		out.Grants = base.Grants
	}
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
