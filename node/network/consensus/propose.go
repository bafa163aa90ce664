package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// proposeTimeout is how long a command or a linearizable read may wait for the disks of a quorum. A leader that loses
// its quorum steps down after electionTimeout, and that ends the wait sooner.
const proposeTimeout = 7500 * time.Millisecond

// catchUpInterval is how often a new leader checks whether its first entry is committed.
const catchUpInterval = 5 * time.Millisecond

// Propose commits c, waits until it is applied on this node, and returns its result. It fills in
// ReqID and Actor if they are empty. It always sets Time, to a value later than that of every
// earlier command.
//
// Errors:
//   - *NotLeaderError: this node is not the leader. Nothing was changed.
//   - ErrUnavailable: the call exceeded proposeTimeout, or leadership was lost. c may or may not be
//     committed. Retry with the same ReqID, on this or the next leader, to learn the outcome.
//   - ErrOutdated: some server does not support the command.
//   - An error of package fsm: every replica rejected c.
func (p *Peer) Propose(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := p.checkLeader(); err != nil {
		return fsm.Result{}, err
	}
	done, err := p.requireLevel(ctx, c.Level())
	if err != nil {
		return fsm.Result{}, err
	}
	defer done()
	return p.apply(ctx, c)
}

// apply is Propose without a timeout and without the check of the level.
func (p *Peer) apply(ctx context.Context, c fsm.Command) (fsm.Result, error) {
	if err := p.checkLeader(); err != nil {
		return fsm.Result{}, err
	}
	if c.ReqID == "" {
		c.ReqID = p.cfg.NewID()
	}
	if c.Actor == "" {
		c.Actor = p.cfg.Name
	}
	var applied raft.ApplyFuture
	err := p.engine.calls.await(ctx, func() raft.Future {
		f := p.enqueue(ctx, c)
		if a, ok := f.(raft.ApplyFuture); ok {
			applied = a
		}
		return f
	})
	if err != nil {
		return fsm.Result{}, p.translateError(ctx, err)
	}
	out, ok := applied.Response().(*fsm.Outcome)
	if !ok {
		return fsm.Result{}, fmt.Errorf("apply: %w: the state machine returned %T", fsm.ErrUnknownCommand, applied.Response())
	}
	return out.Result, out.Err
}

// enqueue timestamps c and submits it to raft. It handles one command at a time, so that timestamps
// increase with log indexes.
func (p *Peer) enqueue(ctx context.Context, c fsm.Command) raft.Future {
	select {
	case p.enqueueLock <- struct{}{}:
	case <-ctx.Done():
		return doneFuture{ctx.Err()}
	}
	defer func() { <-p.enqueueLock }()
	c.Time = p.machine.stamp(time.Now())
	b, err := c.Encode()
	if err != nil {
		return doneFuture{err}
	}
	return p.engine.raft.Apply(b, proposeTimeout)
}

// Confirm returns nil once FSM().View() includes everything that was committed before the call. A
// view taken afterwards is linearizable.
//
// Confirm verifies with a quorum that this node is still the leader, and waits until the committed
// entries are applied. It returns *NotLeaderError on any other node, and ErrUnavailable if it
// exceeds proposeTimeout.
func (p *Peer) Confirm(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := p.checkLeader(); err != nil {
		return err
	}
	term := p.engine.raft.CurrentTerm()
	if err := p.CatchUp(ctx); err != nil {
		return err
	}
	index := p.engine.raft.CommitIndex()
	if err := p.verify(ctx); err != nil {
		return err
	}
	if p.engine.raft.CurrentTerm() != term {
		// The node was deposed and re-elected, so it has caught up only in an earlier term.
		return p.notLeader()
	}
	if err := p.machine.wait(ctx, p.lastCommandIndex(index)); err != nil {
		return p.translateError(ctx, err)
	}
	return nil
}

// CatchUp returns once FSM().View() includes everything that earlier leaders committed. It waits for a quorum only
// at the start of a term. Unlike Confirm, it does not detect that another leader has been elected since. Only the
// leader may call it. It returns the same errors as Confirm.
func (p *Peer) CatchUp(ctx context.Context) error {
	// A new leader does not know which entries are committed until it has committed an entry of its own term.
	// Raft appends such an entry by itself. A barrier would cost every voter another write.
	term := p.engine.raft.CurrentTerm()
	if p.confirmed.Load() == term {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for !p.hasCommittedIn(term) {
		if err := p.checkLeader(); err != nil {
			return err
		}
		if p.engine.raft.CurrentTerm() != term {
			return p.notLeader()
		}
		if !await.Sleep(ctx, catchUpInterval) {
			return p.translateError(ctx, ctx.Err())
		}
	}
	if err := p.machine.wait(ctx, p.lastCommandIndex(p.engine.raft.CommitIndex())); err != nil {
		return p.translateError(ctx, err)
	}
	if err := p.checkLeader(); err != nil {
		return err
	}
	p.confirmed.Store(term)
	return nil
}

// hasCommittedIn reports whether the last committed entry belongs to the given term.
func (p *Peer) hasCommittedIn(term uint64) bool {
	var last raft.Log
	err := p.engine.logs.GetLog(p.engine.raft.CommitIndex(), &last)
	return err == nil && last.Term == term
}

// verify returns once a quorum has acknowledged this node as leader in response to requests sent
// after the call began. VerifyLeader alone also counts responses to earlier requests, which may
// have been in flight for longer than an election takes.
func (p *Peer) verify(ctx context.Context) error {
	for start := time.Now(); ; {
		if err := p.engine.calls.await(ctx, p.engine.raft.VerifyLeader); err != nil {
			return p.translateError(ctx, err)
		}
		all, confirming := 0, 0
		for _, s := range p.Servers() {
			if !s.Voter {
				continue
			}
			all++
			if s.ID == p.cfg.NodeID || !p.engine.trans.Contact(s.ID).Confirmed.Before(start) {
				confirming++
			}
		}
		if confirming >= voters.Quorum(all) {
			return nil
		}
	}
}

// lastCommandIndex returns the index of the last unapplied command at or before index. If there is
// none, it returns an index that is already applied.
//
// Confirm waits for this index instead of the commit index. That is enough, because only commands
// change the view. It is also necessary: raft does not pass barriers to the machine, and a machine
// restored from a snapshot knows only the index of its last command, so it might never reach the
// commit index.
func (p *Peer) lastCommandIndex(index uint64) uint64 {
	for applied := p.machine.appliedIndex(); index > applied; index-- {
		var l raft.Log
		if err := p.engine.logs.GetLog(index, &l); err != nil {
			return 0 // compacted into a snapshot, so already applied
		}
		if l.Type == raft.LogCommand {
			return index
		}
	}
	return index
}

// barrier returns once all previously committed entries are applied on this node. Only the leader
// may call it.
func (p *Peer) barrier(ctx context.Context) error {
	term := p.engine.raft.CurrentTerm()
	err := p.engine.calls.await(ctx, func() raft.Future {
		return p.engine.raft.Barrier(proposeTimeout)
	})
	if err != nil {
		return p.translateError(ctx, err)
	}
	p.confirmed.Store(term)
	return nil
}

// checkLeader returns an error unless the peer is open and is a working leader.
func (p *Peer) checkLeader() error {
	if p.ctx.Err() != nil {
		return ErrClosed
	}
	if p.engine.raft.State() == raft.Leader && !p.lead.isWithdrawn() {
		return nil
	}
	return p.notLeader()
}

func (p *Peer) notLeader() error {
	addr, id := p.engine.raft.LeaderWithID()
	if string(id) == p.cfg.NodeID { // this node was just deposed, or its disk hangs
		return &NotLeaderError{}
	}
	return &NotLeaderError{ID: string(id), Address: string(addr), Name: p.DisplayName(string(id))}
}

// translateError translates a raft error into an error of this package.
func (p *Peer) translateError(ctx context.Context, err error) error {
	switch {
	case p.ctx.Err() != nil, errors.Is(err, raft.ErrRaftShutdown):
		return ErrClosed
	case errors.Is(err, raft.ErrNotLeader):
		return p.notLeader()
	case errors.Is(err, raft.ErrLeadershipTransferInProgress):
		p.watchdog.recordRejection()
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case errors.Is(err, raft.ErrLeadershipLost), errors.Is(err, raft.ErrEnqueueTimeout),
		errors.Is(err, raft.ErrAbortedByRestore), ctx.Err() != nil,
		p.engine.store.Problem() != "": // raft keeps only the text of the store's error
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	case isConfigPending(err):
		return fmt.Errorf("%w: %w", ErrUnavailable, errConfigPending)
	}
	return withErrno(err)
}
