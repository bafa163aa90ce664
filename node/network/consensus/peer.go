package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/wire"
)

// Peer is this node's raft instance. Its methods are safe for concurrent use.
//
// Every node has a Peer. On a node that is not a raft server, the Peer waits for a leader to add
// it. Blocking methods return when their context ends, and return ErrClosed after Close.
type Peer struct {
	cfg          Config
	log          *slog.Logger
	machine      *machine
	engine       *engine
	lead         *leadership
	status       *statusTracker
	watchdog     watchdog
	timer        *electionTimer
	bootstrapper *voters.Bootstrapper
	loop         *voters.Loop

	configLock  chan struct{} // lock for deciding on and changing the configuration
	enqueueLock chan struct{} // lock for stamping and enqueuing a command
	confirmed   atomic.Uint64 // latest term in which this node has caught up as the leader
	loopTerm    atomic.Uint64 // latest term in which the voters' loop has requested a barrier
	failed      chan error    // capacity 1

	logged atomic.Pointer[Inspection] // the last result of reading the log; see Catalogue

	ctx    context.Context // canceled by Close
	cancel context.CancelFunc
	loops  sync.WaitGroup
	close  func(context.Context) error
}

// shutdownTimeout is how long raft may take to stop, before Config.Multiplier.
const shutdownTimeout = 5 * time.Second

// Open starts a peer from the state in cfg.Dir. Without state, the peer bootstraps a network
// according to cfg.Expect or waits to be added. Open waits for neither.
//
// Open returns ErrRunning if the store is locked. Other errors come from the disk or the listener.
// An error from a full disk matches syscall.ENOSPC or syscall.EDQUOT, and Open may then be retried.
// ctx applies only to the call itself.
func Open(ctx context.Context, cfg Config) (*Peer, error) {
	p := &Peer{
		cfg:         cfg,
		log:         cfg.Logger,
		lead:        newLeadership(),
		status:      newTracker(),
		configLock:  make(chan struct{}, 1),
		enqueueLock: make(chan struct{}, 1),
		failed:      make(chan error, 1),
	}
	p.watchdog.probe = p.barrier
	p.machine = newMachine(fsm.New(), p.fail)
	p.machine.contested = cfg.Contested
	p.bootstrapper = &voters.Bootstrapper{
		Self:      cfg.NodeID,
		Expect:    cfg.Expect,
		Members:   cfg.Members,
		Ask:       cfg.Ask,
		Logger:    cfg.Logger,
		HasState:  p.hasState,
		NetworkID: p.networkID,
		Bootstrap: p.bootstrap,
		SetReason: p.status.setBootstrapReason,
	}
	p.loop = &voters.Loop{
		Self:    cfg.NodeID,
		Policy:  voters.Policy{MaxVoters: cfg.MaxVoters, DeadAfter: cfg.DeadAfter},
		Members: cfg.Members,
		Raft:    leaderRaft{p},
		Logger:  cfg.Logger,
	}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.close = onceClose(p.shutDown)
	if err := p.start(ctx); err != nil {
		p.cancel()
		p.loops.Wait()
		return nil, err
	}
	return p, nil
}

func (p *Peer) start(ctx context.Context) error {
	elected := make(chan bool, 8)
	p.loops.Go(func() { p.drainLoop(elected) }) // start before raft, which blocks on an undrained channel
	var err error
	p.engine, err = p.openEngine(ctx, elected)
	if err != nil {
		return err
	}
	if err := p.machine.Failed(); err != nil {
		return errors.Join(err, p.engine.close(shutdownTimeout))
	}
	p.engine.trans.SetLeadsFunc(p.leadsFor)
	p.startElectionTimer()
	lead := p.cfg.lead
	if lead == nil {
		lead = p.loop.Run
	}
	p.loops.Go(func() { p.lead.run(p.ctx, lead) })
	p.loops.Go(func() { p.engine.store.ProbeLoop(p.ctx, p.leadsOthers) })
	p.loops.Go(p.watchLoop)
	p.loops.Go(func() { p.bootstrapper.Run(p.ctx) })
	return nil
}

func (p *Peer) leadsOthers() bool { return p.Status().Role == RoleLeader && !p.IsOnlyVoter() }

// Addr returns the host:port that peers dial.
func (p *Peer) Addr() string { return string(p.engine.trans.LocalAddr()) }

// FSM returns the replicated state. Only raft may change it.
func (p *Peer) FSM() *fsm.FSM { return p.machine.FSM }

// DisplayName returns the name by which messages refer to a node; see [voters.DisplayName].
func (p *Peer) DisplayName(id string) string {
	return voters.DisplayName(id, p.cfg.Members.Members(), p.FSM().View().Nodes)
}

// Answer responds to a node that wants to bootstrap a network with this node. It does not block.
func (p *Peer) Answer(q voters.Query) voters.Answer { return p.bootstrapper.Answer(q) }

// Reasons explains, by node id, why members are not healthy voters, for example because they are
// rejected, not yet ready or on standby. The map is empty on a node that is not the leader.
func (p *Peer) Reasons() map[string]string { return p.loop.Reasons() }

// Successor returns the id of the member that has taken over the name of the dead node with the
// given id, and so may take over its collectors. It returns "" while the dead node is still a raft
// server, and on a node that is not the leader.
func (p *Peer) Successor(id string) string { return p.loop.Successor(id) }

// Failed returns a channel that delivers the fatal error for which the node must stop: the state
// machine encountered an unknown command, or raft is stuck (ErrStuck). The caller must then close
// the peer.
func (p *Peer) Failed() <-chan error { return p.failed }

func (p *Peer) fail(err error) {
	select {
	case p.failed <- err:
		p.log.Error("fatal raft error; the node stops", "err", err)
	default: // keep the first error
	}
}

// DiskErr returns an ErrDisk after a write has failed, and nil before. The peer then stays out of
// raft until it is opened again. That is not fatal, because deliveries do not need raft.
func (p *Peer) DiskErr() error { return p.engine.store.Err() }

func (p *Peer) logDiskFailure(err error) {
	p.log.Error("a write to data_dir failed; this node suspends raft until it is restarted", "err", err)
}

// withdraw records that this node has left or rejoined raft because of its disk.
func (p *Peer) withdraw(withdrawn bool) {
	p.lead.setWithdrawn(withdrawn)
	p.status.requestRefresh()
	if withdrawn {
		p.log.Error("the disk of data_dir is unresponsive, full or failing; this node suspends raft")
		return
	}
	p.log.Info("the disk of data_dir accepts writes again; this node resumes raft")
}

// drainLoop receives raft's leadership notifications promptly, because raft blocks until they are
// received.
func (p *Peer) drainLoop(elected <-chan bool) {
	for {
		select {
		case leads := <-elected:
			p.lead.setElected(leads)
			p.status.requestRefresh()
		case <-p.ctx.Done():
			return
		}
	}
}

// Close stops raft. If this node is the leader and another voter is healthy, Close first transfers
// leadership. It is idempotent: every call returns the result of the first.
func (p *Peer) Close(ctx context.Context) error { return p.close(ctx) }

func (p *Peer) shutDown(ctx context.Context) error {
	if p.engine.raft.State() == raft.Leader && !p.lead.isWithdrawn() && p.successor() != "" {
		// Transfer while all parts still work, so that the other voters need no election timeout.
		if err := p.transfer(ctx, ""); err != nil {
			p.log.Warn("cannot transfer leadership before shutdown", "err", err)
		}
	}
	p.cancel() // stop the loops first, because they use raft
	p.loops.Wait()
	timeout := p.cfg.scale(shutdownTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, max(minShutdownTime, time.Until(deadline)))
	}
	if err := p.engine.close(timeout); err != nil {
		return fmt.Errorf("close raft: %w", err)
	}
	return nil
}

// minShutdownTime is how long raft may take to stop when the deadline has already passed. It is usually
// long enough for the store to be closed.
const minShutdownTime = 250 * time.Millisecond

// onceClose makes f idempotent.
func onceClose(f func(context.Context) error) func(context.Context) error {
	var once sync.Once
	var err error
	return func(ctx context.Context) error {
		once.Do(func() { err = f(ctx) })
		return err
	}
}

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

// FormAlone bootstraps a network with this node as its only voter, regardless of Config.Expect. It fails if the node
// has a network or sees another member. It does not wait for the election.
func (p *Peer) FormAlone(ctx context.Context) error { return p.bootstrapper.FormAlone(ctx) }
