package tables

import (
	"encoding/base64"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

// scope says which part of the table a caller sees.
type scope struct {
	site string // node id; empty unless the caller has asked for the view of a site
	all  bool   // the whole table
	// complete has the visible clusters. It is false for a cluster in which a site may only collect.
	complete map[string]bool

	isMember bool
	// A caller that cannot list the members gets the names of the nodes that it may send to.
	sendsAll bool
	sends    map[string]bool // by cluster

	caller   httpapi.Caller // set only for a site
	collects []string       // see collectedBy
}

// scopeOf returns the scope of a request. It fails if the caller's token is no longer valid.
func scopeOf(r *admin.Request, site string, table httpapi.Clusters) (scope, error) {
	sc := scope{site: site, complete: map[string]bool{}, sends: map[string]bool{}}
	err := r.Authorize(httpapi.RightFollow, httpapi.EveryCluster)
	if site != "" {
		sc.caller = r.Caller()
		sc.collects = collectedBy(sc.caller)
	}
	needsNames := site != "" || r.Authorize(httpapi.RightRead, "") != nil
	sc.all = err == nil
	sc.sendsAll = sc.all && needsNames && r.Authorize(httpapi.RightDeliver, httpapi.EveryCluster) == nil
	sc.isMember = sc.all && site == "" && r.Authorize(httpapi.RightMember, "") == nil
	if !errors.Is(err, httpapi.ErrForbidden) {
		return sc, err
	}
	if site == "" {
		visible, err := r.Visible(table)
		for name := range visible.Clusters {
			sc.complete[name] = true
			sc.sends[name] = r.Authorize(httpapi.RightDeliver, name) == nil
		}
		return sc, err
	}
	for _, name := range sc.caller.Clusters { // far fewer than the table may have
		if err := r.Authorize(httpapi.RightFollow, name); err != nil {
			return sc, err
		}
		sc.sends[name] = r.Authorize(httpapi.RightDeliver, name) == nil
		sc.complete[name] = sc.sends[name]
	}
	return sc, nil
}

// view is the part of a snapshot that a caller sees. It is immutable.
type view struct {
	of      *snapshot
	table   httpapi.Clusters
	tag     string
	isWhole bool
}

// viewOf returns a caller's view. Where a site may only collect, the view omits the collectors of other
// nodes once the site has its own. Until then the site needs them to resolve conflicts.
func (s *snapshot) viewOf(sc scope) view {
	v := view{of: s, table: s.Clusters, isWhole: sc.all}
	sum := s.whole
	if !sc.all {
		v.table.Clusters = map[string]httpapi.Cluster{}
		sum = s.head
	}
	for _, name := range slices.Sorted(maps.Keys(sc.complete)) {
		cluster, exists := s.Clusters.Clusters[name]
		if !exists {
			continue
		}
		next := s.clusters[name]
		if own := s.owned[clusterNode{name, sc.site}]; !sc.complete[name] && len(own) > 0 {
			next = s.digestWith(name, own)
			cluster.Collectors = own
			cluster.Partial = true
			next = digestOf(next[:], []byte("partial"))
		}
		v.table.Clusters[name] = cluster
		sum = digestOf(sum[:], next[:])
	}
	if s.named != nil && (sc.sendsAll || len(sc.sends) > 0) {
		sum = v.addNames(sc, sum)
	}
	if visible := s.withApproval(s.withRepeatedRevision(s.grants.visibleTo(sc), sc), sc); len(visible.grants) > 0 {
		v.table.Grants = visible.grants
		v.isWhole = false
		sum = digestOf(sum[:], visible.sum[:])
	}
	// A site's tag omits the index, so a change outside its view does not end its poll. Other callers learn
	// a new index only from a complete table.
	prefix := httpapi.SiteTagPrefix
	if sc.site == "" {
		prefix = ""
		sum = digestOf(sum[:], strconv.AppendUint(nil, s.Index, 10))
	}
	v.tag = prefix + base64.RawURLEncoding.EncodeToString(sum[:9])
	return v
}

// addNames names the nodes in the clusters that a caller may send to, and extends the view's digest.
func (v *view) addNames(sc scope, sum digest) digest {
	if sc.sendsAll {
		v.table.Clusters = maps.Clone(v.table.Clusters)
		v.isWhole = false
	}
	for _, name := range slices.Sorted(maps.Keys(v.table.Clusters)) {
		if sc.sendsAll || sc.sends[name] {
			named := v.of.named()[name]
			v.table.Clusters[name] = named.Cluster
			sum = digestOf(sum[:], named.names[:])
		}
	}
	return sum
}

// encode returns the view as a complete table.
func (v view) encode() (*admin.Encoded, error) {
	if v.isWhole {
		return v.of.encoded()
	}
	return admin.Encode(v.table)
}
