package voters

import (
	"cmp"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// Member is gossip's view of one node.
type Member struct {
	ID          string    // UUID; also the raft server id
	Name        string    // human-readable name
	Raft        string    // current host:port of its raft listener
	HTTP        string    // host:port of its admin API
	NetworkID   string    // empty until the node knows its network
	Incarnation uint64    // increases with every start
	Expect      int       // its bootstrap_expect; 0 if not set
	HasState    bool      // the node has raft state on disk
	Alive       bool      // gossip sees the node
	Leaving     bool      // the node has announced that it is leaving permanently
	Level       int       // highest level of the replicated state that its version supports
	Since       time.Time // when Alive last changed, on this process's clock
}

// Members provides the gossip member list. Its methods must not block and must be safe for
// concurrent use.
type Members interface {
	// Members lists every node that gossip knows of, this one included.
	Members() []Member
	// Changed returns a channel that is closed when the member list next changes.
	Changed() <-chan struct{}
}

// Server is one server of raft's configuration.
type Server struct {
	ID      string
	Address string // from the configuration; gossip may know a newer one
	Voter   bool
}

// State is the leader's view of raft and the replicated state at one moment.
type State struct {
	NetworkID  string             // as committed; empty until the network has one
	Servers    []Server           // the latest configuration
	Index      uint64             // index of the applied configuration; 0 if unknown
	Contacts   map[string]Contact // by server id
	Nodes      []fsm.Node         // the catalogue
	Collecting map[string]bool    // ids of the nodes that own collectors
	Level      int                // level that a node must support to be a server; 0 means any
}

// Contact describes how a server responds to the leader.
type Contact struct {
	Recent bool   // the server responded recently
	Lag    uint64 // log entries that it has not acknowledged
}

// DisplayName returns the name by which messages refer to a node. The name comes from gossip, or
// else from the catalogue. DisplayName appends the id if another node has the same name, and returns
// only the id if the name is unknown.
func DisplayName(id string, members []Member, catalogue []fsm.Node) string {
	names := make(map[string]string, len(members))
	for _, n := range catalogue {
		names[n.ID] = n.Name
	}
	for _, m := range members {
		names[m.ID] = cmp.Or(m.Name, names[m.ID])
	}
	name := names[id]
	if name == "" {
		return id
	}
	for other, otherName := range names {
		if other != id && strings.EqualFold(otherName, name) {
			return name + " (" + id + ")"
		}
	}
	return name
}
