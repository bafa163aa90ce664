package httpapi

import (
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"
)

// A site sees only a part of the table, its view. A view's tag is a digest of its contents without the
// table's index, so a change elsewhere in the table does not end the site's poll.

const (
	// SiteTagPrefix starts the tag of a view. It tells a client node that the member accepts reports.
	SiteTagPrefix = "2."
	// snapshotLifetime bounds how long the fields that change without a new index may be stale: the
	// liveness of members, the presence of a leader and the network keys.
	snapshotLifetime = time.Second
	// keptSnapshots is the number of recent tables from which a change can be computed. A waiting poll
	// holds its own, so these serve only the changes between two polls.
	keptSnapshots = 16
)

type digest [16]byte

func digestOf(parts ...[]byte) digest {
	h := sha256.New()
	for _, part := range parts {
		_, _ = h.Write(part) // a hash never fails
	}
	return digest(h.Sum(nil))
}

// snapshot is an immutable table with the digests of its parts. All polls share it, so the cost of a
// poll depends on the size of its view, not on the size of the table.
type snapshot struct {
	Clusters
	changed <-chan struct{} // closed when the table is out of date

	head       digest            // of everything but the index and the clusters
	whole      digest            // of everything but the index
	settings   map[string]digest // of each cluster without its collectors
	clusters   map[string]digest // of each cluster with its collectors
	collectors map[string]digest // by id
	owned      map[clusterNode][]ClusterCollector
	encoded    func() (*encodedTable, error) // the whole table
}

type clusterNode struct{ cluster, node string }

func newSnapshot(table Clusters, changed <-chan struct{}) (*snapshot, error) {
	if table.Clusters == nil {
		table.Clusters = map[string]Cluster{}
	}
	s := &snapshot{
		Clusters: table, changed: changed,
		settings: map[string]digest{}, clusters: map[string]digest{}, collectors: map[string]digest{}, owned: map[clusterNode][]ClusterCollector{},
		encoded: sync.OnceValues(func() (*encodedTable, error) { return encodeTable(table) }),
	}
	head := table
	head.Index, head.Clusters = 0, nil
	raw, err := json.Marshal(head)
	if err != nil {
		return nil, err
	}
	s.head = digestOf(raw)
	s.whole = s.head
	for _, name := range slices.Sorted(maps.Keys(table.Clusters)) {
		sum, err := s.addCluster(name, table.Clusters[name])
		if err != nil {
			return nil, err
		}
		s.whole = digestOf(s.whole[:], sum[:])
	}
	return s, nil
}

func (s *snapshot) addCluster(name string, c Cluster) (digest, error) {
	collectors := c.Collectors
	c.Collectors = nil
	raw, err := json.Marshal(c)
	if err != nil {
		return digest{}, err
	}
	s.settings[name] = digestOf([]byte(name), raw)
	for _, one := range collectors {
		if raw, err = json.Marshal(one); err != nil {
			return digest{}, err
		}
		s.collectors[one.ID] = digestOf(raw)
		s.owned[clusterNode{name, one.Node}] = append(s.owned[clusterNode{name, one.Node}], one)
	}
	s.clusters[name] = s.digestWith(name, collectors)
	return s.clusters[name], nil
}

// digestWith returns the digest of a cluster that has only the given collectors.
func (s *snapshot) digestWith(cluster string, collectors []ClusterCollector) digest {
	sum := s.settings[cluster]
	for _, one := range collectors {
		next := s.collectors[one.ID]
		sum = digestOf(sum[:], next[:])
	}
	return sum
}

// snapshots holds the recent snapshots. The zero value is empty. Safe for concurrent use.
type snapshots struct {
	mu      sync.Mutex
	recent  []*snapshot // the newest first; neighbors differ in more than the index
	checked time.Time   // when the newest was last compared with the table
}

// current returns the recent snapshots, of which the first is up to date. The caller must not modify
// the result.
func (s *snapshots) current(ctx context.Context, cfg AdminConfig) ([]*snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, changed := cfg.Sites.Table()
	if len(s.recent) > 0 && s.recent[0].changed == changed && time.Since(s.checked) < snapshotLifetime {
		return s.recent, nil
	}
	table, err := cfg.Node.Clusters(ctx, 0, 0) // does not wait
	if err != nil {
		return nil, err
	}
	next, err := newSnapshot(table, changed)
	if err != nil {
		return nil, err
	}
	older := s.recent
	if s.checked = time.Now(); len(older) > 0 && older[0].whole == next.whole {
		if older[0].changed == changed && older[0].Index == next.Index {
			return older, nil // otherwise each waiting poll would keep its own copy of the table alive
		}
		older = older[1:]
	}
	s.recent = append([]*snapshot{next}, older[:min(len(older), keptSnapshots-1)]...)
	return s.recent, nil
}

// siteScope says which part of the table a site sees.
type siteScope struct {
	node string
	all  bool // the whole table
	// sends has the visible clusters. It is false for a cluster in which the site may only collect.
	sends map[string]bool
}

// scopeOf returns the scope of a site's request. It fails if the caller's token is no longer valid.
func (a *admin) scopeOf(r *http.Request, site string) (siteScope, error) {
	scope := siteScope{node: site, sends: map[string]bool{}}
	err := a.cfg.Authorize.Check(r, RightFollow, EveryCluster)
	if scope.all = err == nil; !errors.Is(err, ErrForbidden) {
		return scope, err
	}
	for _, name := range a.caller(r).Clusters {
		if err := a.cfg.Authorize.Check(r, RightFollow, name); err != nil {
			return scope, err
		}
		scope.sends[name] = a.cfg.Authorize.Check(r, RightDeliver, name) == nil
	}
	return scope, nil
}

// view is the part of a snapshot that a site sees. It is immutable.
type view struct {
	of      *snapshot
	table   Clusters
	digests map[string]digest // of each cluster in table
	tag     string
	isWhole bool
}

// viewOf returns a site's view. Where the site may only collect, the view omits the collectors of other
// nodes once the site has its own. Until then the site needs them to resolve conflicts.
func (s *snapshot) viewOf(scope siteScope) view {
	v, sum := view{of: s, table: s.Clusters, digests: s.clusters, isWhole: scope.all}, s.whole
	if !scope.all {
		v.table.Clusters, v.digests, sum = map[string]Cluster{}, map[string]digest{}, s.head
	}
	for _, name := range slices.Sorted(maps.Keys(scope.sends)) {
		cluster, exists := s.Clusters.Clusters[name]
		if !exists {
			continue
		}
		next := s.clusters[name]
		if own := s.owned[clusterNode{name, scope.node}]; !scope.sends[name] && len(own) > 0 {
			next = s.digestWith(name, own)
			cluster.Collectors, cluster.Partial, next = own, true, digestOf(next[:], []byte("partial"))
		}
		v.table.Clusters[name], v.digests[name], sum = cluster, next, digestOf(sum[:], next[:])
	}
	v.tag = SiteTagPrefix + base64.RawURLEncoding.EncodeToString(sum[:9])
	return v
}

// encode returns the view as a complete table.
func (v view) encode() (*encodedTable, error) {
	if v.isWhole {
		return v.of.encoded()
	}
	return encodeTable(v.table)
}
