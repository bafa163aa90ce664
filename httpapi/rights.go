package httpapi

import (
	"errors"
	"net/http"
)

// Right is a permission that a request requires.
type Right string

// The rights.
const (
	RightNone    Right = ""         // needs no authentication and no Host check
	RightDeliver Right = "deliver"  // put files into the inbox of a cluster
	RightFollow  Right = "follow"   // see the collectors of a cluster
	RightRead    Right = "read"     // see the state of a node
	RightCollect Right = "collect"  // register collectors of a cluster
	RightLegacy  Right = "original" // register through the legacy endpoints
	RightOperate Right = "operate"  // make any other change
	RightMember  Right = "member"   // act on behalf of another node
	RightNode    Right = "node"     // act as the client node named in the cluster argument
)

// EveryCluster is the cluster argument of [Authorize] that means all clusters.
const EveryCluster = "*"

// Authorize returns nil if a request has a right, and otherwise [ErrNoToken] or [ErrForbidden].
// cluster is the cluster concerned, "*" for all clusters, or empty. If it is empty, [RightFollow]
// for any cluster is sufficient.
//
// Authorize is called before the body is read and must be safe for concurrent use. A nil Authorize
// allows everything.
type Authorize func(r *http.Request, right Right, cluster string) error

// Check calls a. It returns nil if a is nil or right is RightNone.
func (a Authorize) Check(r *http.Request, right Right, cluster string) error {
	if a == nil || right == RightNone {
		return nil
	}
	return a(r, right, cluster)
}

// visible filters the table to the clusters that the caller may see. restricted reports whether the
// caller is restricted. visible fails if the caller's token became invalid during a long poll. If
// it returned an empty table instead, the caller would conclude that there are no collectors, and
// its files would have no destination.
func (a *admin) visible(r *http.Request, table Clusters) (filtered Clusters, restricted bool, err error) {
	if a.cfg.Authorize.Check(r, RightFollow, EveryCluster) == nil {
		return table, false, nil
	}
	all := table.Clusters
	table.Clusters = map[string]Cluster{}
	for name, cluster := range all {
		switch err := a.cfg.Authorize.Check(r, RightFollow, name); {
		case err == nil:
			table.Clusters[name] = cluster
		case !errors.Is(err, ErrForbidden):
			return Clusters{}, true, err
		}
	}
	return table, true, nil
}

// checkOwner rejects a change to a collector unless the caller is the client node that owns the
// collector or has RightOperate.
func (a *admin) checkOwner(r *http.Request, id, node string, external bool) error {
	if a.cfg.Authorize.Check(r, RightOperate, "") == nil ||
		external && node != "" && a.cfg.Authorize.Check(r, RightNode, node) == nil {
		return nil
	}
	return Problemf(ErrForbidden, "collector %s belongs to node %q, and only that node may change it; if the node is gone, run `bucket-relay collectors rm %[1]s`", id, node)
}

// checkCurrentOwner is like checkOwner, but looks up the owner in the current table.
func (a *admin) checkCurrentOwner(n Network, r *http.Request, cluster, id string) error {
	if a.cfg.Authorize.Check(r, RightOperate, "") == nil {
		return nil
	}
	if err := n.Confirm(r.Context()); err != nil {
		return err
	}
	table, err := a.cfg.Node.Clusters(r.Context(), 0, 0)
	if err != nil {
		return err
	}
	for _, c := range table.Clusters[cluster].Collectors {
		if c.ID == id {
			return a.checkOwner(r, id, c.Node, c.External)
		}
	}
	return Problemf(ErrNotFound, "there is no collector %q in cluster %q", id, cluster)
}
