package tables

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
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

// grantList is a list of grants, sorted by token id, with its digest.
type grantList struct {
	grants []fsm.Grant
	sum    digest
}

func (l *grantList) add(g fsm.Grant) {
	if n := len(l.grants); n == 0 || l.grants[n-1].Token != g.Token {
		raw, _ := json.Marshal(g) // strings and numbers always encode
		l.grants = append(l.grants, g)
		l.sum = digestOf(l.sum[:], raw)
	}
}

// with returns a copy of the list in which g replaces any grant of the same token.
func (l *grantList) with(g fsm.Grant) grantList {
	out := grantList{slices.DeleteFunc(slices.Clone(l.grants), func(other fsm.Grant) bool { return other.Token == g.Token }), l.sum}
	out.add(g)
	slices.SortFunc(out.grants, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) })
	return out
}

// grantIndex has the grants of a snapshot in the forms that the views need. It is immutable once built.
type grantIndex struct {
	all grantList // for members
	// barred has the sites that have lost the right to send, by cluster. The key * has those that had the
	// wildcard, and anyCluster has them all.
	barred map[string]grantList
}

const anyCluster = ""

func newGrantIndex(grants []fsm.Grant) *grantIndex {
	index := &grantIndex{barred: map[string]grantList{}}
	for _, g := range grants {
		index.all.add(g)
		for _, scope := range g.Withdrawn {
			if scope == httpapi.ScopeUnknown {
				scope = "send:" + httpapi.EveryCluster
			}
			if cluster, isSend := strings.CutPrefix(scope, "send:"); isSend {
				for _, key := range []string{cluster, anyCluster} {
					list := index.barred[key]
					list.add(forSites(g))
					index.barred[key] = list
				}
			}
		}
	}
	return index
}

// forSites returns the part of a grant that sites need.
func forSites(g fsm.Grant) fsm.Grant {
	return fsm.Grant{Token: g.Token, Revision: g.Revision, Scopes: g.Scopes, Withdrawn: g.Withdrawn}
}

// visibleTo returns the grants in a view. A member gets all of them. A site gets those of the senders that it
// must reject, and its own while its token has another revision, which tells it to fetch a new token.
func (index *grantIndex) visibleTo(sc scope) (visible grantList) {
	if sc.isMember {
		return index.all
	}
	var lists []grantList
	for _, cluster := range sc.collects {
		lists = append(lists, index.barred[cluster])
	}
	own, found := fsm.Table{Grants: index.all.grants}.Grant(sc.caller.Token)
	if found && sc.site != "" && own.Revision != sc.caller.Revision {
		var list grantList
		list.add(forSites(own))
		lists = append(lists, list)
	}
	for _, list := range lists {
		switch {
		case len(list.grants) == 0:
		case len(visible.grants) == 0:
			visible = list
		default:
			merged := slices.Concat(visible.grants, list.grants)
			slices.SortFunc(merged, func(a, b fsm.Grant) int { return cmp.Compare(a.Token, b.Token) })
			visible = grantList{slices.CompactFunc(merged, fsm.Grant.Equal), digestOf(visible.sum[:], list.sum[:])}
		}
	}
	return visible
}

// withApproval adds a site's approval for the member's newest network key, which tells the site to fetch a new token.
func (s *snapshot) withApproval(visible grantList, sc scope) grantList {
	if sc.site == "" || len(s.Keys) == 0 || sc.caller.Key == s.Keys[0] {
		return visible
	}
	own, _ := fsm.Table{Grants: s.grants.all.grants}.Grant(sc.caller.Token)
	if !slices.ContainsFunc(own.Approvals, func(a fsm.Approval) bool { return a.Node == sc.site && a.Key == s.Keys[0] }) {
		return visible
	}
	if listed, found := (fsm.Table{Grants: visible.grants}).Grant(own.Token); found {
		own = listed
	}
	own = forSites(own)
	own.Approvals = []fsm.Approval{{Node: sc.site, Key: s.Keys[0]}}
	return visible.with(own)
}

// repeatedRevision is added to a revision that has stood for other rights before a restore. No grant reaches it.
const repeatedRevision = 1 << 32

// withRepeatedRevision adds a site's grant if its token has the same revision and other rights. A site of any version
// fetches a token only for another revision.
func (s *snapshot) withRepeatedRevision(visible grantList, sc scope) grantList {
	if sc.caller.Rights == nil {
		return visible
	}
	own, found := fsm.Table{Grants: s.grants.all.grants}.Grant(sc.caller.Token)
	if !found || own.Revision != sc.caller.Revision {
		return visible
	}
	own.Revision += repeatedRevision
	return visible.with(forSites(own))
}

// collectedBy returns the keys of grantIndex.barred that concern a site.
func collectedBy(caller httpapi.Caller) []string {
	switch {
	case len(caller.Collects) == 0:
		return nil
	case slices.Contains(caller.Collects, httpapi.EveryCluster):
		return []string{anyCluster}
	}
	return append([]string{httpapi.EveryCluster}, caller.Collects...)
}
