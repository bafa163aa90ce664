package tables

import (
	"crypto/sha256"
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/httpapi/admin"
)

const (
	// snapshotLifetime bounds how long the fields that change without a new index may be stale in a poll:
	// the liveness of members, the presence of a leader and the network keys.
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
	httpapi.Clusters // without its grants
	grants           *grantIndex
	changed          <-chan struct{} // closed when the table is out of date

	head       digest            // of everything but the index, the grants and the clusters
	whole      digest            // of everything but the index and the grants
	settings   map[string]digest // of each cluster without its collectors
	clusters   map[string]digest // of each cluster with its collectors
	collectors map[string]digest // by id
	owned      map[clusterNode][]httpapi.ClusterCollector
	encoded    func() (*admin.Encoded, error) // the whole table
	named      func() map[string]namedCluster // nil if the node knows no names
}

// namedCluster is a cluster with the names of its collectors' nodes, and the digest of those names.
type namedCluster struct {
	httpapi.Cluster
	names digest
}

func nameClusters(clusters map[string]httpapi.Cluster, nodes map[string]string) map[string]namedCluster {
	named := make(map[string]namedCluster, len(clusters))
	for name, c := range clusters {
		c = c.WithNodeNames(nodes)
		var names []byte
		for _, one := range c.Collectors {
			names = append(append(names, one.NodeName...), 0)
		}
		named[name] = namedCluster{c, digestOf(names)}
	}
	return named
}

type clusterNode struct{ cluster, node string }

func newSnapshot(table httpapi.Clusters, grants *grantIndex, changed <-chan struct{}) (*snapshot, error) {
	if table.Clusters == nil {
		table.Clusters = map[string]httpapi.Cluster{}
	}
	table.Grants = nil
	s := &snapshot{
		Clusters:   table,
		changed:    changed,
		grants:     grants,
		settings:   map[string]digest{},
		clusters:   map[string]digest{},
		collectors: map[string]digest{},
		owned:      map[clusterNode][]httpapi.ClusterCollector{},
		encoded:    sync.OnceValues(func() (*admin.Encoded, error) { return admin.Encode(table) }),
	}
	head := table
	head.Index = 0
	head.Clusters = nil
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

func (s *snapshot) addCluster(name string, c httpapi.Cluster) (digest, error) {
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
func (s *snapshot) digestWith(cluster string, collectors []httpapi.ClusterCollector) digest {
	sum := s.settings[cluster]
	for _, one := range collectors {
		next := s.collectors[one.ID]
		sum = digestOf(sum[:], next[:])
	}
	return sum
}

// snapshots holds the recent snapshots. The zero value is empty. Safe for concurrent use.
type snapshots struct {
	nodeNames func() map[string]string // may be nil

	mu      sync.Mutex
	recent  []*snapshot // the newest first; neighbors differ in more than the index
	checked time.Time   // when the newest was last compared with the table
	grants  *grantIndex // of the newest; shared, because grants seldom change
}

// current returns the recent snapshots, of which the first is up to date, apart from hints of at most
// maxAge. The caller must not modify the result.
func (s *snapshots) current(from Network, maxAge time.Duration) ([]*snapshot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, changed := from.Table()
	if len(s.recent) > 0 && s.recent[0].changed == changed && time.Since(s.checked) < maxAge {
		return s.recent, nil
	}
	table := from.Clusters()
	if s.grants == nil || !slices.EqualFunc(s.grants.all.grants, table.Grants, fsm.Grant.Equal) {
		s.grants = newGrantIndex(table.Grants)
	}
	next, err := newSnapshot(table, s.grants, changed)
	if err != nil {
		return nil, err
	}
	if s.nodeNames != nil {
		next.named = sync.OnceValue(func() map[string]namedCluster { return nameClusters(table.Clusters, s.nodeNames()) })
	}
	s.checked = time.Now()
	older := s.recent
	if len(older) > 0 && older[0].whole == next.whole && older[0].grants == next.grants {
		if older[0].changed == changed && older[0].Index == next.Index {
			return older, nil // otherwise each waiting poll would keep its own copy of the table alive
		}
		older = older[1:]
	}
	s.recent = append([]*snapshot{next}, older[:min(len(older), keptSnapshots-1)]...)
	return s.recent, nil
}
