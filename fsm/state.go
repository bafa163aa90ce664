package fsm

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

// DefaultPortStart is the first port that a collector without one is given, as
// the original counts.
const DefaultPortStart = 10100

// Node is the catalogue entry of a node. It says nothing about whether the node
// is alive: gossip does.
type Node struct {
	ID   string `json:"id"` // UUID
	Name string `json:"name"`
	HTTP string `json:"http"` // host:port of its admin API
}

// Beat is what is known of an external collector's heartbeats.
type Beat struct {
	Last  time.Time     // of the command that brought the last one
	Every time.Duration // how often one is due
}

// View is the replicated state as it was after some command. It is immutable:
// whoever gets one may keep it and may not change what it holds.
type View struct {
	Applied   uint64  // raft index of the last command
	NetworkID string  // empty until NetworkInit
	Table     Table   // its Index is the raft index of the last change to it
	Nodes     []Node  // sorted by id
	Tokens    []Token // likewise; a token that ended long ago is in none
	ByToken   bool    // a collector was registered with a token once; see Level
	MinLevel  int     // highest level of any command so far, from LevelHandover on; otherwise 0
}

// state is what the commands change, in place: nobody else sees it. Views get
// copies, made when one is asked for, of the clusters that have changed since
// the last: a burst of commands copies nothing, and no command pays for the
// size of a cluster or for the number of clusters.
type state struct {
	applied    uint64
	networkID  string
	tableIndex uint64 // raft index of the last change to a cluster, a collector or the revoked tokens
	clusters   map[ClusterName]*Cluster
	nodes      []Node  // sorted by id; replaced, never changed: views share it
	tokens     []Token // likewise
	byToken    bool    // see View
	minLevel   int     // see View
	beats      map[CollectorID]Beat
	requests   *requests
	index      index

	shown Table                    // as views have it; never changed
	dirty map[ClusterName]struct{} // clusters that differ from shown
}

func newState() *state {
	return &state{
		clusters: map[ClusterName]*Cluster{}, beats: map[CollectorID]Beat{}, requests: newRequests(), index: newIndex(),
		shown: Table{Clusters: map[ClusterName]Cluster{}}, dirty: map[ClusterName]struct{}{},
	}
}

// isShown reports whether shown is the table as it is.
func (s *state) isShown() bool { return s.shown.Index == s.tableIndex && len(s.dirty) == 0 }

// show brings shown up to date.
func (s *state) show() {
	if s.isShown() {
		return
	}
	next := s.shown.Clusters
	if len(s.dirty) > 0 {
		next = maps.Clone(next)
	}
	for name := range s.dirty {
		c, ok := s.clusters[name]
		if !ok {
			delete(next, name)
			continue
		}
		shown := *c
		shown.Collectors = slices.Clone(c.Collectors)
		next[name] = shown
	}
	clear(s.dirty)
	s.shown = Table{Index: s.tableIndex, Clusters: next, Revoked: revoked(s.tokens)}
}

// view gives what show brought up to date.
func (s *state) view() View {
	return View{Applied: s.applied, NetworkID: s.networkID, Table: s.shown, Nodes: s.nodes, Tokens: s.tokens, ByToken: s.byToken, MinLevel: s.minLevel}
}

// touch notes that a cluster was changed by the command at an index.
func (s *state) touch(at uint64, name ClusterName) {
	s.tableIndex = at
	s.dirty[name] = struct{}{}
}

// collector finds a collector in a cluster, or in any for an empty name.
func (s *state) collector(cluster ClusterName, id CollectorID) (Collector, bool) {
	home, ok := s.index.home[id]
	if !ok || cluster != "" && cluster != home {
		return Collector{}, false
	}
	cs := s.clusters[home].Collectors
	at, ok := slices.BinarySearchFunc(cs, id, byID)
	if !ok {
		return Collector{}, false
	}
	return cs[at], true
}

// setCollector puts a collector in its cluster, which is made if need be, and
// takes the one of its id away, wherever that is. The heartbeats stay.
func (s *state) setCollector(at uint64, c Collector) {
	if old, ok := s.collector("", c.ID); ok && old.Cluster != c.Cluster {
		s.takeOut(at, old)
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
	s.takeOut(at, c)
	delete(s.beats, c.ID)
}

func (s *state) takeOut(at uint64, c Collector) {
	cl := s.clusters[c.Cluster]
	i, _ := slices.BinarySearchFunc(cl.Collectors, c.ID, byID)
	cl.Collectors = slices.Delete(cl.Collectors, i, i+1)
	s.index.remove(c)
	s.touch(at, c.Cluster)
}

func byID(c Collector, id CollectorID) int { return cmp.Compare(c.ID, id) }

// beat notes that an external collector was heard of. Time never goes back.
func (s *state) beat(id CollectorID, at time.Time, every time.Duration) {
	beat := s.beats[id]
	beat.Every = every
	if at.After(beat.Last) {
		beat.Last = at
	}
	s.beats[id] = beat
}

// maxRequests is how many answered requests are remembered: a request that is
// repeated after more than that many others would be applied again.
const maxRequests = 4096

// requests are the outcomes of the last commands.
type requests struct {
	outcomes map[string]*Outcome // never changed once they are in
	ring     []answered          // at most maxRequests
	oldest   int                 // where the oldest is, when the ring is full
}

// answered is a request with its outcome.
type answered struct {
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

// put remembers an outcome, and forgets the oldest when there are too many.
func (r *requests) put(id string, o Outcome) {
	r.outcomes[id] = &o
	if len(r.ring) < maxRequests {
		r.ring = append(r.ring, answered{id, &o})
		return
	}
	delete(r.outcomes, r.ring[r.oldest].reqID)
	r.ring[r.oldest] = answered{id, &o}
	r.oldest = (r.oldest + 1) % maxRequests
}

// list copies the requests, oldest first.
func (r *requests) list() []answered {
	out := make([]answered, 0, len(r.ring))
	return append(append(out, r.ring[r.oldest:]...), r.ring[:r.oldest]...)
}
