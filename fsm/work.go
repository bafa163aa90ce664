package fsm

import "slices"

// ScopeWork marks a token that any number of short-lived workers share. It permits nothing by itself. Members issue
// such a token only at [LevelWork], because an older member would report the workers as copies of one site.
const ScopeWork = "work"

// workerSuffixBytes is how much of its node id a worker has in its name.
const workerSuffixBytes = 8

// MaxWorkInvitationBytes limits the name in a token with [ScopeWork], so that the workers' names are valid.
const MaxWorkInvitationBytes = 90

// WorkerName returns the name of a node whose token has [ScopeWork]. The node id derives from the node's key pair, so
// a worker cannot choose its name.
func WorkerName(invitation, node string) string {
	return invitation + "-" + node[:min(len(node), workerSuffixBytes)]
}

// IsForWorkers reports whether the grant has [ScopeWork].
func (g Grant) IsForWorkers() bool { return slices.Contains(g.Scopes, ScopeWork) }

// NameOf returns the name of a node that uses the grant's token.
func (g Grant) NameOf(node string) string {
	if g.IsForWorkers() {
		return WorkerName(g.Site, node)
	}
	return g.Site
}

// InvitesWorkers reports whether an invitation that is not revoked lets workers take the jobs of a cluster.
func (t Table) InvitesWorkers(cluster ClusterName) bool {
	return t.Clusters[cluster].InvitesWorkers || slices.ContainsFunc(t.Grants, func(g Grant) bool {
		return g.IsForWorkers() && g.Allows("collect:"+string(cluster)) && !t.IsRevoked(g.Token)
	})
}
