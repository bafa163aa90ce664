package ui

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
)

// Picture is the relay at one moment. No list is ever null.
type Picture struct {
	Nodes    []Node    `json:"nodes"`    // sorted by name
	Clusters []Cluster `json:"clusters"` // sorted by name
	Flows    []Flow    `json:"flows"`    // sorted; only those that files ever took
	// Leader is the name of the node that leads; empty when none does, or none
	// is needed.
	Leader string `json:"leader"`
	// NoLeader is set when the nodes agree by vote and none of those that answer
	// leads. Files keep flowing then; changes wait.
	NoLeader bool `json:"no_leader"`
}

// State says how a node stands to the one who draws.
type State string

// The states of a node.
const (
	StateUp      State = "up"      // it answers
	StateDown    State = "down"    // it refuses, or does not answer in time
	StateUnknown State = "unknown" // not asked yet, or what answers is no node
)

// Node is one node. What is told of a node that is not up is what it said last.
type Node struct {
	Name    string       `json:"name"`    // its address while the name is not known
	Address string       `json:"address"` // of its admin API, host:port
	State   State        `json:"state"`
	Since   time.Time    `json:"since"` // since when it is in this state, as far as was watched
	Role    httpapi.Role `json:"role"`
	Leader  bool         `json:"leader"`
	Ready   bool         `json:"ready"`
	Reason  string       `json:"reason"` // why it is not up, or not ready; in words
	Spools  []Spool      `json:"spools"` // in the order of its configuration
}

// Spool is an outbox or an inbox of a node.
type Spool struct {
	Name     string       `json:"name"`
	Kind     httpapi.Kind `json:"kind"`
	Queued   int          `json:"queued"`
	InFlight int          `json:"in_flight"`
	Dead     int          `json:"dead"`
	OldestS  int          `json:"oldest_s"` // age of the oldest queued file in whole seconds
	Reason   string       `json:"reason"`   // why it does not work, or why files wait; in words
	Targets  []Target     `json:"targets"`  // outbox: the collectors that it can send to

	Collector string `json:"collector,omitempty"` // inbox
	Cluster   string `json:"cluster,omitempty"`   // inbox
	Published uint64 `json:"published"`           // inbox: files since its node started
}

// Target is what waits in an outbox for a collector.
type Target struct {
	Collector string `json:"collector"`
	Cluster   string `json:"cluster"`
	Queued    int    `json:"queued"`
	State     string `json:"state"`
	Reason    string `json:"reason"`
}

// Cluster is a named group of collectors, by the newest table that was seen.
type Cluster struct {
	Name       string      `json:"name"`
	Mode       fsm.Mode    `json:"mode"`
	Collectors []Collector `json:"collectors"` // sorted by id
}

// Collector is one collector of a cluster.
type Collector struct {
	ID    string    `json:"id"`
	Node  string    `json:"node"` // name of the node that runs it, or its id when the name is not known
	Alive bool      `json:"alive"`
	State fsm.State `json:"state"`
}

// Flow is the way of files from an outbox to a collector.
type Flow struct {
	Node      string `json:"node"`
	Outbox    string `json:"outbox"`
	Collector string `json:"collector"`
	Cluster   string `json:"cluster"`
	// Files were acknowledged since the picture before this one.
	Files uint64 `json:"files"`
	// Total grows by Files with every picture and never falls, through restarts of
	// the nodes too. It starts at 0 when the watcher does, and files that passed
	// while nobody watched are not in it. Who misses a picture still counts right.
	Total uint64 `json:"total"`
}
