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
	"github.com/bucket-relay/bucket-relay/node/consensus/voters"
)

// Peer is this node's part in raft. All its methods are safe for concurrent use.
//
// Every node has one, also those that are no servers of raft: theirs waits to be
// taken in by a leader. Each method that waits does so no longer than its context
// says, and returns ErrClosed after Close.
type Peer struct {
	cfg          Config
	log          *slog.Logger
	machine      *machine
	engine       *engine
	lead         *leadership
	status       *tracker
	watchdog     watchdog
	bootstrapper *voters.Bootstrapper
	loop         *voters.Loop

	turn      chan struct{} // holds one token: who decides on the configuration
	line      chan struct{} // holds one token: who puts a command in line
	confirmed atomic.Uint64 // latest term in which this node had a barrier
	failed    chan error    // room for one

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	loops  sync.WaitGroup
	close  func(context.Context) error
}

// shutdownTimeout is how long raft may take to stop, before Config.Multiplier.
const shutdownTimeout = 5 * time.Second

// Open starts the peer with the state that cfg.Dir has. With none it forms a
// network as cfg.Expect says, or waits to be taken in; Open does not wait for it.
//
// Errors: ErrRunning when the store is locked; otherwise what keeps the disk or the port
// from being used. ctx bounds Open only.
func Open(ctx context.Context, cfg Config) (*Peer, error) {
	p := &Peer{
		cfg:    cfg,
		log:    cfg.Logger,
		lead:   newLeadership(),
		status: newTracker(),
		turn:   make(chan struct{}, 1),
		line:   make(chan struct{}, 1),
		failed: make(chan error, 1),
	}
	p.watchdog.ask = p.barrier
	p.machine = newMachine(fsm.New(), p.fail)
	p.machine.contested = cfg.Contested
	p.bootstrapper = &voters.Bootstrapper{
		Self: cfg.NodeID, Expect: cfg.Expect, Members: cfg.Members, Ask: cfg.Ask, Logger: cfg.Logger,
		HasState: p.hasState, NetworkID: p.networkID, Bootstrap: p.bootstrap, SetReason: p.status.setUnformed,
	}
	p.loop = &voters.Loop{
		Self: cfg.NodeID, Policy: voters.Policy{MaxVoters: cfg.MaxVoters, DeadAfter: cfg.DeadAfter},
		Members: cfg.Members, Raft: leading{p}, Logger: cfg.Logger,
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
	p.loops.Go(func() { p.drainLoop(elected) }) // before raft, which blocks when nobody takes its word
	var err error
	if p.engine, err = p.openEngine(ctx, elected); err != nil {
		return err
	}
	if err := p.machine.Failed(); err != nil {
		return errors.Join(err, p.engine.close(shutdownTimeout))
	}
	p.engine.trans.AskWhoLeads(p.leadsFor)
	lead := p.cfg.lead
	if lead == nil {
		lead = p.loop.Run
	}
	p.loops.Go(func() { p.lead.run(p.ctx, lead) })
	p.loops.Go(func() { p.engine.store.ProbeLoop(p.ctx) })
	p.loops.Go(p.watchLoop)
	p.loops.Go(func() { p.bootstrapper.Run(p.ctx) })
	return nil
}

// Addr is the host:port that peers dial.
func (p *Peer) Addr() string { return string(p.engine.trans.LocalAddr()) }

// FSM is the replicated state. Only raft may change it.
func (p *Peer) FSM() *fsm.FSM { return p.machine.FSM }

// Answer answers another node that wants to bootstrap a network with this one. It
// returns at once.
func (p *Peer) Answer(q voters.Query) voters.Answer { return p.bootstrapper.Answer(q) }

// Reasons says of members that are not what they could be why that is, by node
// id: refused, not yet ready, spare. It is empty on a node that does not lead.
func (p *Peer) Reasons() map[string]string { return p.loop.Reasons() }

// Successor returns the id of the member that replaces a dead node of the same name. It
// returns "" while the dead node is still a raft server, and on a node that is not the leader.
func (p *Peer) Successor(id string) string { return p.loop.Successor(id) }

// Failed yields the error that the node must stop for, once: the state machine met
// a command it does not know, the disk failed (ErrDisk), or raft is stuck
// (ErrStuck). Until it stops, the peer takes part in nothing.
func (p *Peer) Failed() <-chan error { return p.failed }

func (p *Peer) fail(err error) {
	select {
	case p.failed <- err:
		p.log.Error("raft cannot go on", "err", err)
	default: // the first one counts
	}
}

// withdraw takes this node out of raft, or back in, as its disk does.
func (p *Peer) withdraw(gone bool) {
	p.lead.withdraw(gone)
	p.status.lookAgain()
	if gone {
		p.log.Error("the disk of data_dir does not answer or is full, withdrawn from raft until that is over")
		return
	}
	p.log.Info("the disk of data_dir takes what is written, back in raft")
}

// drainLoop takes raft's word at once on whether this node leads: raft waits for
// whoever takes it.
func (p *Peer) drainLoop(elected <-chan bool) {
	for {
		select {
		case leads := <-elected:
			p.lead.elect(leads)
			p.status.lookAgain()
		case <-p.ctx.Done():
			return
		}
	}
}

// Close hands the leadership over if this node has it and others can take it,
// and stops raft. It is idempotent; every call returns what the first returned.
func (p *Peer) Close(ctx context.Context) error { return p.close(ctx) }

func (p *Peer) shutDown(ctx context.Context) error {
	if p.engine.raft.State() == raft.Leader && !p.lead.gone() && p.successor() != "" {
		// While everything still works: the others need not wait for a timeout.
		if err := p.transfer(ctx, ""); err != nil {
			p.log.Warn("leadership not handed over", "err", err)
		}
	}
	p.cancel() // the loops, which use raft
	p.loops.Wait()
	patience := p.cfg.times(shutdownTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, max(lastMoment, time.Until(deadline)))
	}
	if err := p.engine.close(patience); err != nil {
		return fmt.Errorf("close raft: %w", err)
	}
	return nil
}

// lastMoment is how long raft is given to stop when there is no time left: mostly
// it is enough to close the store.
const lastMoment = 250 * time.Millisecond

// onceClose makes f idempotent.
func onceClose(f func(context.Context) error) func(context.Context) error {
	var once sync.Once
	var err error
	return func(ctx context.Context) error {
		once.Do(func() { err = f(ctx) })
		return err
	}
}
