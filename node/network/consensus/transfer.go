package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// transferTimeout is how long a leadership transfer may take, before Config.Multiplier.
const transferTimeout = 5 * time.Second

// Transfer transfers leadership to the voter with the given id. If the id is empty, it picks the
// healthy voter with the least lag. A transfer to this node does nothing.
//
// Transfer returns *NotLeaderError if this node is not the leader, ErrUnknownServer if the id is
// not that of a voter, and ErrQuorum if no other voter is healthy. It returns ErrUnavailable if the
// transfer does not finish within 5 s; this node may then still be the leader.
func (p *Peer) Transfer(ctx context.Context, to string) error {
	if err := p.checkLeader(); err != nil {
		return err
	}
	return p.transfer(ctx, to)
}

func (p *Peer) transfer(ctx context.Context, to string) error {
	if to == p.cfg.NodeID {
		return nil
	}
	s, err := p.nextLeader(to)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, p.cfg.scale(transferTimeout))
	defer cancel()
	p.log.Info("transferring leadership", "peer", p.DisplayName(s.ID))
	since := time.Now().Add(-p.cfg.scale(recentContact))
	for {
		if err := p.awaitFollowing(ctx, s.ID, since); err != nil {
			return fmt.Errorf("transfer leadership to %s: %w: %w", p.DisplayName(s.ID), ErrUnavailable, err)
		}
		err = p.engine.calls.await(ctx, func() raft.Future {
			return p.engine.raft.LeadershipTransferToServer(raft.ServerID(s.ID), raft.ServerAddress(s.Address))
		})
		if err == nil || p.engine.raft.State() != raft.Leader {
			return nil
		}
		p.timer.setOnLeader(electionTimeout) // undoes AwaitSuccessor
		p.watchdog.recordRejection()         // have the watchdog check whether raft is now stuck
		// Raft gives up after one election timeout, so retry until ctx ends.
		if ctx.Err() != nil || errors.Is(err, raft.ErrRaftShutdown) {
			return fmt.Errorf("transfer leadership to %s: %w: %w", p.DisplayName(s.ID), ErrUnavailable, err)
		}
		since = time.Now()
	}
}

// errNotFollowing is returned when the target of a transfer does not accept entries.
var errNotFollowing = errors.New("the node does not acknowledge log entries")

// awaitFollowing returns nil once the voter has acknowledged entries later than the given time, or
// this node is no longer the leader.
//
// A transfer to a voter that accepts no entries can block raft. For each transfer, raft signals the
// voter's replication goroutine through a channel of capacity 1. If that goroutine is busy with an
// unreachable voter, the signal of a second transfer blocks behind the first. Raft rejects every
// command while it is blocked, and does so permanently if leadership ends in the meantime
// (hashicorp/raft#696).
func (p *Peer) awaitFollowing(ctx context.Context, id string, since time.Time) error {
	for !p.engine.trans.Contact(id).AcknowledgedAt.After(since) && p.engine.raft.State() == raft.Leader {
		if !await.Sleep(ctx, p.cfg.scale(commitTimeout)) {
			return errNotFollowing
		}
	}
	return nil
}

// nextLeader returns the target of a transfer. If no id is given, it picks the healthy voter with
// the least lag.
func (p *Peer) nextLeader(to string) (voters.Server, error) {
	if to == "" {
		if to = p.successor(); to == "" {
			return voters.Server{}, fmt.Errorf("transfer leadership: %w: no other voter is healthy", ErrQuorum)
		}
	}
	if s, known := p.server(to); known && s.Voter {
		return s, nil
	}
	return voters.Server{}, fmt.Errorf("transfer leadership to %s: %w among the voters", p.DisplayName(to), ErrUnknownServer)
}

// successor returns the id of the other healthy voter with the least lag, or "" if there is none.
func (p *Peer) successor() string {
	best := ""
	lag := uint64(0)
	for _, s := range p.serverHealth() {
		isEligible := s.Voter && s.ID != p.cfg.NodeID && p.isHealthy(s)
		if isEligible && (best == "" || s.Lag < lag) {
			best = s.ID
			lag = s.Lag
		}
	}
	return best
}

// watchdog detects a leader that rejects commands because a leadership transfer never ends
// (hashicorp/raft#696). It is safe for concurrent use.
type watchdog struct {
	probe func(context.Context) error // submits an entry to raft
	since atomic.Pointer[time.Time]   // time of the first rejection; nil if there is none
}

// stuckAfter is how long a leader may reject commands before it counts as stuck.
const stuckAfter = 30 * time.Second

// recordRejection records that raft has rejected a command, or may do so.
func (w *watchdog) recordRejection() {
	now := time.Now()
	w.since.CompareAndSwap(nil, &now)
}

// check returns ErrStuck if raft has rejected commands for longer than stuckAfter. After a
// rejection it probes raft itself, so detection does not depend on other traffic.
func (w *watchdog) check(ctx context.Context) error {
	since := w.since.Load()
	if since == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, watchInterval)
	defer cancel()
	if err := w.probe(ctx); !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		w.since.Store(nil) // raft accepts commands, or this node is no longer the leader
		return nil
	}
	if time.Since(*since) > stuckAfter {
		return ErrStuck
	}
	return nil
}
