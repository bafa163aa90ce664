package ui

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Picture is a snapshot of the relay. Its lists are never null.
type Picture struct {
	Nodes    []Node    `json:"nodes"`    // sorted by name
	Clusters []Cluster `json:"clusters"` // sorted by name
	Flows    []Flow    `json:"flows"`    // sorted; only routes that have delivered files
	// Leader is the leader's name. It is empty if there is no leader or the network is static.
	Leader string `json:"leader"`
	// NoLeader is set if the network uses raft and no responding node is the leader. Files are still
	// delivered, but the table cannot change.
	NoLeader bool `json:"no_leader"`
}

// State is a node's reachability from the watcher.
type State string

// The states of a node.
const (
	StateUp      State = "up"      // responding
	StateDown    State = "down"    // unreachable or timing out
	StateUnknown State = "unknown" // not polled yet, or the response is invalid
)

// Node describes one node. If the node is not up, the fields hold its last known values.
type Node struct {
	Name    string       `json:"name"`    // the address, if the name is unknown
	Address string       `json:"address"` // of its admin API, host:port
	State   State        `json:"state"`
	Since   time.Time    `json:"since"` // when the watcher first saw this state
	Role    httpapi.Role `json:"role"`
	Leader  bool         `json:"leader"`
	Ready   bool         `json:"ready"`
	Reason  string       `json:"reason"` // why the node is not up or not ready
	Spools  []Spool      `json:"spools"` // in the order of its configuration
}

// Spool is an outbox or an inbox of a node.
type Spool struct {
	Name     string       `json:"name"`
	Kind     httpapi.Kind `json:"kind"`
	Queued   int          `json:"queued"`
	InFlight int          `json:"in_flight"`
	Dead     int          `json:"dead"`
	OldestS  int          `json:"oldest_s"` // age of the oldest queued file, in whole seconds
	Reason   string       `json:"reason"`   // why the spool is failing or files are waiting
	Targets  []Target     `json:"targets"`  // outbox: the collectors that it can send to

	Collector string `json:"collector,omitempty"` // inbox
	Cluster   string `json:"cluster,omitempty"`   // inbox
	Published uint64 `json:"published"`           // inbox: files since its node started
}

// Target is an outbox's queue for one collector.
type Target struct {
	Collector string `json:"collector"`
	Cluster   string `json:"cluster"`
	Queued    int    `json:"queued"`
	State     string `json:"state"`
	Reason    string `json:"reason"`
}

// Cluster is a named group of collectors, from the newest known table.
type Cluster struct {
	Name       string      `json:"name"`
	Mode       fsm.Mode    `json:"mode"`
	Collectors []Collector `json:"collectors"` // sorted by id
}

// Collector is one collector of a cluster.
type Collector struct {
	ID    string    `json:"id"`
	Node  string    `json:"node"` // name of its node, or the node ID if the name is unknown
	Alive bool      `json:"alive"`
	State fsm.State `json:"state"`
}

// Flow counts the files delivered from one outbox to one collector.
type Flow struct {
	Node      string `json:"node"`
	Outbox    string `json:"outbox"`
	Collector string `json:"collector"`
	Cluster   string `json:"cluster"`
	// Files is the number of files acknowledged since the previous picture.
	Files uint64 `json:"files"`
	// Total is the sum of Files over all pictures, so a viewer that misses a picture can still count
	// correctly. It starts at 0 and never decreases, even if a node restarts. It excludes files that
	// were delivered while there was no viewer.
	Total uint64 `json:"total"`
}
