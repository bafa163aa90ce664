package voters

import (
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Member is what gossip knows of one node.
type Member struct {
	ID         string    // UUID; also the id of its server in raft
	Name       string    // for people
	Raft       string    // host:port that its raft is dialled at now
	HTTP       string    // host:port of its admin API
	NetworkID  string    // empty until it knows the network it is in
	Generation uint64    // grows with every start
	Expect     int       // its bootstrap_expect, 0 when it was given none
	HasState   bool      // it has raft state on its disk
	Alive      bool      // gossip sees it
	Leaving    bool      // it said that it leaves for good
	Level      int       // of the replicated state that its program understands
	Since      time.Time // when Alive became what it is, on the clock of this process
}

// Members is what gossip knows of all nodes. Both methods return at once and are safe
// for concurrent use.
type Members interface {
	// Members lists every node that gossip knows of, this one included.
	Members() []Member
	// Changed is closed at the next change of Members.
	Changed() <-chan struct{}
}

// Server is one server of raft's configuration.
type Server struct {
	ID      string
	Address string // as the configuration has it; gossip may know a newer one
	Voter   bool
}

// State is what raft and the replicated state say at one moment, on the leader.
type State struct {
	NetworkID  string             // as committed; empty until the network has one
	Servers    []Server           // the latest configuration
	Index      uint64             // of the configuration that is in force; 0: not known
	Contacts   map[string]Contact // of the servers, by id
	Nodes      []fsm.Node         // the catalogue
	Collecting map[string]bool    // ids of the nodes that own collectors
	Level      int                // that a program must have to be a server; 0: any
}

// Contact is how a server answers the leader.
type Contact struct {
	Recent bool   // it has just answered
	Lag    uint64 // log entries that it has not acknowledged
}
