package consensus

import (
	"context"
	"log/slog"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/wire"
)

// Config configures a Peer. A field is required unless its zero value is documented. Package config
// has already validated the operator's settings.
type Config struct {
	// NodeID is the raft server id and must not change during the lifetime of Dir. Name is the
	// node's human-readable name.
	NodeID, Name string
	// Dir holds the log, the stable store and the snapshots.
	Dir string
	// Listen is the host:port that raft listens on; port 0 picks a free port. Advertise is the host
	// that peers dial: an address, or a DNS name that is resolved on every dial. It defaults to the
	// host of Listen.
	Listen, Advertise string
	// NetworkID is the network that this node belongs to; empty while it has none.
	NetworkID string
	// Generation keeps the logs of different generations apart. If it is nil, the node stays in the first generation.
	Generation wire.Generation
	// Expect is the number of nodes that bootstrap the network together. With 1, this node
	// bootstraps alone. With 0, it waits for a leader to add it.
	Expect int
	// Multiplier scales the raft timeouts: 1 for a local network, up to 10 for high latency.
	Multiplier int
	// MaxVoters is the maximum number of voters and must be odd. DeadAfter is how long a server
	// must be dead before it is removed.
	MaxVoters int
	DeadAfter time.Duration
	// Members provides the gossip member list.
	Members voters.Members
	// Ask sends a bootstrap query to another node, at the host:port of its admin API.
	Ask func(ctx context.Context, http string, q voters.Query) (voters.Answer, error)
	// NewID returns a random id for a network or a request.
	NewID func() string
	// Contested, if not nil, is called for each log entry that was rejected because it registers a
	// collector id that another node owns. holder is the id of that node. Every replica calls
	// Contested, including while it replays its log after a restart. It runs on raft's goroutine
	// and must return at once.
	Contested func(put fsm.CollectorPut, holder string, at time.Time)
	// BeforeForeign, if not nil, is called before the leader installs a table that comes from another network id.
	BeforeForeign func(fsm.Table)
	// Logger receives the messages of this package and of raft.
	Logger *slog.Logger
	// Network opens the listener and dials peers.
	Network wire.Network
	// SyncDelay, if not nil, simulates a busy disk; see [store.Delay].
	SyncDelay func() time.Duration

	// Test hooks that replace the disk and the leader's work. They are nil in production.
	disk func(dir string) (store.Disk, error)
	lead func(context.Context)
}

// scale scales a timeout by Multiplier.
func (c Config) scale(d time.Duration) time.Duration { return d * time.Duration(c.Multiplier) }
