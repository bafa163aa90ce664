package consensus

import (
	"context"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/consensus/wire"
)

// Config says how a Peer is built. Everything is required unless it says what its zero value
// means; package config has checked what people write.
type Config struct {
	// NodeID is the id of this server in raft, and stays the same for as long as
	// Dir does. Name is what people call the node.
	NodeID, Name string
	// Dir holds the log, the stable store and the snapshots.
	Dir string
	// Listen is the host:port that raft listens at; port 0 takes a free one.
	// Advertise is the host that the others dial, an address or a DNS name that
	// is resolved at every dial; empty: the host of Listen.
	Listen, Advertise string
	// NetworkID is the network that this node belongs to; empty while it has none.
	NetworkID string
	// Expect is the number of nodes that form the network together. With 1 this
	// node forms it alone; with 0 it waits to be taken in.
	Expect int
	// Multiplier stretches every timeout of raft: 1 for a local network, up to 10 for
	// slow disks or long ways.
	Multiplier int
	// MaxVoters is the most voters there are to be; odd. DeadAfter is how long a
	// server must be dead to be removed.
	MaxVoters int
	DeadAfter time.Duration
	// Members is what gossip knows.
	Members voters.Members
	// Ask puts a question to another node, at the host:port of its admin API.
	Ask func(ctx context.Context, http string, q voters.Query) (voters.Answer, error)
	// NewID draws an id at random, for networks and requests.
	NewID func() string
	// Contested, if not nil, is called for each log entry that was rejected because it registers a
	// collector id of another node. Every replica calls it, also while it replays its log. It runs
	// on raft's goroutine and must return at once.
	Contested func(put fsm.CollectorPut, holder string, at time.Time)
	// Logger takes the messages of this package and of raft.
	Logger *slog.Logger
	// Network makes listeners and dials.
	Network wire.Network

	// For tests: what stands in for the disk, and for what a leader does. Nil otherwise.
	disk func(dir string) (store.Disk, error)
	lead func(context.Context)
}

// times stretches a timeout.
func (c Config) times(d time.Duration) time.Duration { return d * time.Duration(c.Multiplier) }
