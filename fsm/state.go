package fsm

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// DefaultPortStart is the first port allocated to collectors that request none. It matches
// bucket-relay for Node.js.
const DefaultPortStart = 10100

// Node is a node's entry in the catalogue, the replicated list of the network's nodes. Liveness is
// tracked by gossip, not here.
type Node struct {
	ID   string `json:"id"` // UUID
	Name string `json:"name"`
	HTTP string `json:"http"` // host:port of its admin API
}

// Beat is the heartbeat state of an external collector.
type Beat struct {
	Last  time.Time     // time of the command that carried the last heartbeat
	Every time.Duration // heartbeat interval
}

// View is an immutable view of the replicated state after some command. Callers may retain it but
// must not modify its contents.
type View struct {
	Applied   uint64  // raft index of the last command
	NetworkID string  // empty until NetworkInit
	Table     Table   // its Index is the raft index of the last change to it
	Nodes     []Node  // sorted by id
	Tokens    []Token // sorted by id; omits tokens that expired long ago
	ByToken   bool    // whether any collector was ever registered with a token; see Level
	MinLevel  int     // highest level of any command so far; 0 while that is below LevelHandover
}

// state is the private data that commands modify in place. Changed clusters are copied only when a
// view is requested. A burst of commands therefore copies nothing, and no command has to copy a
// cluster or the cluster map.
type state struct {
	applied    uint64
	networkID  string
	tableIndex uint64 // raft index of the last change to a cluster, a collector, a grant or the revoked tokens
	clusters   map[ClusterName]*Cluster
	nodes      []Node  // sorted by id; copy-on-write, because views share it
	tokens     []Token // likewise
	grants     []Grant // likewise
	byToken    bool    // see View
	minLevel   int     // see View
	beats      map[CollectorID]Beat
	requests   *requests
	index      index

	published Table                    // the immutable table that views share
	dirty     map[ClusterName]struct{} // clusters that differ from published
}

func newState() *state {
	return &state{
		clusters:  map[ClusterName]*Cluster{},
		beats:     map[CollectorID]Beat{},
		requests:  newRequests(),
		index:     newIndex(),
		published: Table{Clusters: map[ClusterName]Cluster{}},
		dirty:     map[ClusterName]struct{}{},
	}
}

// isPublished reports whether s.published is up to date.
func (s *state) isPublished() bool { return s.published.Index == s.tableIndex && len(s.dirty) == 0 }

// publish brings s.published up to date.
func (s *state) publish() {
	if s.isPublished() {
		return
	}
	next := s.published.Clusters
	if len(s.dirty) > 0 {
		next = maps.Clone(next)
	}
	for name := range s.dirty {
		c, ok := s.clusters[name]
		if !ok {
			delete(next, name)
			continue
		}
		published := *c
		published.Collectors = slices.Clone(c.Collectors)
		next[name] = published
	}
	clear(s.dirty)
	s.published = Table{Index: s.tableIndex, Clusters: next, Revoked: revoked(s.tokens), Grants: s.grants}
}

// view returns a View whose table is as of the last call to publish.
func (s *state) view() View {
	return View{
		Applied:   s.applied,
		NetworkID: s.networkID,
		Table:     s.published,
		Nodes:     s.nodes,
		Tokens:    s.tokens,
		ByToken:   s.byToken,
		MinLevel:  s.minLevel,
	}
}

// touch records that the command at the given index changed a cluster.
func (s *state) touch(at uint64, name ClusterName) {
	s.tableIndex = at
	s.dirty[name] = struct{}{}
}

// collector looks up a collector in a cluster. An empty cluster name matches any cluster.
func (s *state) collector(cluster ClusterName, id CollectorID) (Collector, bool) {
	clusterName, ok := s.index.clusterOf[id]
	matchesCluster := cluster == "" || cluster == clusterName
	if !ok || !matchesCluster {
		return Collector{}, false
	}
	cs := s.clusters[clusterName].Collectors
	at, ok := slices.BinarySearchFunc(cs, id, byID)
	if !ok {
		return Collector{}, false
	}
	return cs[at], true
}

// setCollector stores a collector, creating its cluster if necessary. It replaces a collector with
// the same id in any cluster, and keeps the heartbeat state.
func (s *state) setCollector(at uint64, c Collector) {
	if old, ok := s.collector("", c.ID); ok && old.Cluster != c.Cluster {
		s.removeFromCluster(at, old)
	}
	cl, ok := s.clusters[c.Cluster]
	if !ok {
		cl = &Cluster{Name: c.Cluster, Mode: ModeAll, FailoverAfter: DefaultFailoverAfter}
		s.clusters[c.Cluster] = cl
	}
	i, found := slices.BinarySearchFunc(cl.Collectors, c.ID, byID)
	s.touch(at, c.Cluster)
	if !found {
		cl.Collectors = slices.Insert(cl.Collectors, i, c)
		s.index.add(c)
		return
	}
	old := cl.Collectors[i]
	cl.Collectors[i] = c
	if old.HostPort() != c.HostPort() || old.Node != c.Node {
		s.index.remove(old)
		s.index.add(c)
	}
}

// deleteCollector removes a collector with its heartbeats. Its cluster stays.
func (s *state) deleteCollector(at uint64, c Collector) {
	s.removeFromCluster(at, c)
	delete(s.beats, c.ID)
}

func (s *state) removeFromCluster(at uint64, c Collector) {
	cl := s.clusters[c.Cluster]
	i, _ := slices.BinarySearchFunc(cl.Collectors, c.ID, byID)
	cl.Collectors = slices.Delete(cl.Collectors, i, i+1)
	s.index.remove(c)
	s.touch(at, c.Cluster)
}

func byID(c Collector, id CollectorID) int { return cmp.Compare(c.ID, id) }

// beat records a heartbeat from an external collector. The recorded time never decreases.
func (s *state) beat(id CollectorID, at time.Time, every time.Duration) {
	beat := s.beats[id]
	beat.Every = every
	if at.After(beat.Last) {
		beat.Last = at
	}
	s.beats[id] = beat
}

// maxRequests is the number of request outcomes kept. A request that is retried after more than
// this many other requests is applied again.
const maxRequests = 4096

// requests holds the outcomes of the most recent commands.
type requests struct {
	outcomes map[string]*Outcome // stored outcomes are immutable
	ring     []storedRequest     // at most maxRequests
	oldest   int                 // position of the oldest entry once the ring is full
}

// storedRequest is a request with its outcome.
type storedRequest struct {
	reqID   string
	outcome *Outcome
}

func newRequests() *requests { return &requests{outcomes: map[string]*Outcome{}} }

func (r *requests) get(id string) (Outcome, bool) {
	o, ok := r.outcomes[id]
	if !ok {
		return Outcome{}, false
	}
	return *o, true
}

// put stores an outcome and evicts the oldest if the ring is full.
func (r *requests) put(id string, o Outcome) {
	r.outcomes[id] = &o
	if len(r.ring) < maxRequests {
		r.ring = append(r.ring, storedRequest{id, &o})
		return
	}
	delete(r.outcomes, r.ring[r.oldest].reqID)
	r.ring[r.oldest] = storedRequest{id, &o}
	r.oldest = (r.oldest + 1) % maxRequests
}

// list copies the requests, oldest first.
func (r *requests) list() []storedRequest {
	out := make([]storedRequest, 0, len(r.ring))
	return append(append(out, r.ring[r.oldest:]...), r.ring[:r.oldest]...)
}

const maxPort = 65535

// index looks up collectors by id, host or node. It is derived from the clusters and is not stored
// in snapshots.
type index struct {
	clusterOf map[CollectorID]ClusterName
	hosts     map[string][]slot // by normalized host, sorted; ports are unique
	nodes     map[string][]slot // by node id, sorted; omits collectors without a node
}

// slot is a port in use, together with the collector that uses it.
type slot struct {
	port    int
	id      CollectorID
	cluster ClusterName
	node    string
}

func newIndex() index {
	return index{clusterOf: map[CollectorID]ClusterName{}, hosts: map[string][]slot{}, nodes: map[string][]slot{}}
}

func slotOf(c Collector) slot { return slot{port: c.Port, id: c.ID, cluster: c.Cluster, node: c.Node} }

func (a slot) compare(b slot) int {
	return cmp.Or(cmp.Compare(a.port, b.port), cmp.Compare(a.id, b.id))
}

func (x *index) add(c Collector) {
	x.clusterOf[c.ID] = c.Cluster
	insertSlot(x.hosts, normalizeHost(c.Address), slotOf(c))
	if c.Node != "" {
		insertSlot(x.nodes, c.Node, slotOf(c))
	}
}

func (x *index) remove(c Collector) {
	delete(x.clusterOf, c.ID)
	removeSlot(x.hosts, normalizeHost(c.Address), slotOf(c))
	removeSlot(x.nodes, c.Node, slotOf(c))
}

func insertSlot(m map[string][]slot, key string, s slot) {
	at, _ := slices.BinarySearchFunc(m[key], s, slot.compare)
	m[key] = slices.Insert(m[key], at, s)
}

func removeSlot(m map[string][]slot, key string, s slot) {
	at, found := slices.BinarySearchFunc(m[key], s, slot.compare)
	if !found {
		return
	}
	m[key] = slices.Delete(m[key], at, at+1)
	if len(m[key]) == 0 {
		delete(m, key)
	}
}

// slotsFrom returns the slots with a port of at least p.
func slotsFrom(slots []slot, p int) []slot {
	at, _ := slices.BinarySearchFunc(slots, p, func(s slot, p int) int { return cmp.Compare(s.port, p) })
	return slots[at:]
}

// at returns the collector at a normalized host and port.
func (x *index) at(host string, port int) (CollectorID, bool) {
	if s := slotsFrom(x.hosts[host], port); len(s) > 0 && s[0].port == port {
		return s[0].id, true
	}
	return "", false
}

// freePort returns the lowest port, counting up from start, that is not in the set skip and that no
// collector of the given host or node uses. It returns 0 if no port is free.
func (x *index) freePort(host, node string, start int, skip map[int]bool) int {
	atHost := slotsFrom(x.hosts[host], start)
	own := slotsFrom(x.nodes[node], start)
	for p := start; p <= maxPort; p++ {
		taken := skip[p]
		for len(atHost) > 0 && atHost[0].port == p {
			atHost = atHost[1:]
			taken = true
		}
		for len(own) > 0 && own[0].port == p {
			own = own[1:]
			taken = true
		}
		if !taken {
			return p
		}
	}
	return 0
}

// registered returns the collector that matches a cluster, node, normalized host and port. Port 0
// matches any port. Among several matches, it returns the lowest id.
func (x *index) registered(cluster ClusterName, node, host string, port int) (CollectorID, bool) {
	var found CollectorID
	for _, s := range slotsFrom(x.hosts[host], port) {
		if port != 0 && s.port != port {
			break
		}
		if s.cluster == cluster && s.node == node && (found == "" || s.id < found) {
			found = s.id
		}
	}
	return found, found != ""
}
