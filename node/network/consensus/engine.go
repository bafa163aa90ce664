package consensus

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/wire"
)

// engine holds raft together with its store and transport.
type engine struct {
	store *store.Store
	logs  raft.LogStore // store with a cache in front
	snaps *raft.FileSnapshotStore
	trans *wire.Transport
	raft  *raft.Raft
	calls callTracker
}

// Raft timeouts. Config.Multiplier scales electionTimeout but not commitTimeout.
const (
	// electionTimeout is the heartbeat, election and lease timeout. A follower starts an election
	// after one to two timeouts without contact. A leader steps down after one timeout without a
	// quorum. An election has more time while its votes are written; see electionTimer.
	electionTimeout = 300 * time.Millisecond
	// commitTimeout is how often an idle leader sends the commit index. Raft randomizes the
	// interval up to twice this value.
	commitTimeout = 40 * time.Millisecond
)

// cachedLogs is the number of log entries cached in memory, and keptLogs the number kept on disk
// after a snapshot. A peer that lags by at most keptLogs receives entries instead of a snapshot,
// which avoids hashicorp/raft#697.
const (
	cachedLogs    = 512
	keptLogs      = 10240
	keptSnapshots = 2
)

// openEngine opens the parts in dependency order. On error it closes the parts that are already
// open. Raft sends true on the channel elected when this node becomes the leader, and false when it
// stops leading.
func (p *Peer) openEngine(ctx context.Context, elected chan<- bool) (e *engine, err error) {
	e = &engine{}
	defer func() {
		if err != nil {
			err = errors.Join(withErrno(err), e.closeParts())
		}
	}()
	if err := os.MkdirAll(p.cfg.Dir, 0o700); err != nil {
		return e, err
	}
	open := p.cfg.disk
	if open == nil {
		open = func(dir string) (store.Disk, error) { return store.Open(dir, false) }
	}
	disk, err := open(p.cfg.Dir)
	if err != nil {
		return e, err
	}
	if p.cfg.SyncDelay != nil {
		disk = store.Delay(disk, p.cfg.SyncDelay)
	}
	e.store = store.New(disk, func(withdrawn bool) {
		e.trans.Withdraw(withdrawn)
		p.withdraw(withdrawn)
	}, p.logDiskFailure)
	e.logs, err = raft.NewLogCache(cachedLogs, e.store)
	if err != nil {
		return e, err
	}
	logger := newRaftLogger(p.log)
	e.snaps, err = raft.NewFileSnapshotStoreWithLogger(p.cfg.Dir, keptSnapshots, logger)
	if err != nil {
		return e, fmt.Errorf("open snapshot store: %w", err)
	}
	e.trans, err = wire.Open(ctx, wire.Config{
		NodeID:      p.cfg.NodeID,
		Listen:      p.cfg.Listen,
		Advertise:   p.cfg.Advertise,
		Network:     p.cfg.Network,
		NetworkID:   p.networkID,
		Generation:  p.cfg.Generation,
		Address:     p.address,
		DisplayName: p.DisplayName,
		Multiplier:  p.cfg.Multiplier,
		Logger:      p.log,
		RaftLogger:  logger,
	})
	if err != nil {
		return e, fmt.Errorf("listen for raft: %w", err)
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(p.cfg.NodeID)
	c.HeartbeatTimeout = p.cfg.scale(electionTimeout)
	c.ElectionTimeout = p.cfg.scale(electionTimeout)
	c.LeaderLeaseTimeout = p.cfg.scale(electionTimeout)
	c.CommitTimeout = commitTimeout
	c.BatchApplyCh = true // commands are enqueued one at a time but committed in batches
	c.TrailingLogs = keptLogs
	c.ShutdownOnRemove = false
	c.NoLegacyTelemetry = true
	c.NotifyCh = elected
	c.Logger = logger
	return e, e.startRaft(c, p.machine, e.snaps)
}

// startRaft runs raft.NewRaft in a separate goroutine, because the store ends the calling goroutine
// if a write of the term fails. NewRaft only rewrites the stored term, which the store skips.
func (e *engine) startRaft(c *raft.Config, m *machine, snaps raft.SnapshotStore) error {
	err := error(ErrDisk)
	done := make(chan struct{})
	go func() {
		defer close(done)
		e.raft, err = raft.NewRaft(c, m, e.logs, e.store, snaps, e.trans)
	}()
	<-done
	if err != nil {
		return fmt.Errorf("start raft: %w", err)
	}
	return nil
}

// deleteLogThrough deletes the log entries up to and including index.
func (e *engine) deleteLogThrough(index uint64) error {
	first, err := e.logs.FirstIndex()
	if err != nil || first > index {
		return err
	}
	return e.logs.DeleteRange(first, index)
}

// close shuts raft down, waiting at most timeout, and closes the transport and the store.
func (e *engine) close(timeout time.Duration) error {
	e.store.StopWaiting()
	// Raft's Shutdown waits for its replication goroutines. They may be blocked in the transport,
	// which holds back entries for unreachable peers, or waiting for a response. End both kinds of
	// wait first.
	e.trans.StopWaiting()
	e.trans.Withdraw(true)
	e.calls.close(timeout / 2) // a disconnected leader soon steps down and fails pending calls
	ctx, cancel := context.WithTimeout(context.Background(), timeout/2)
	defer cancel()
	down := e.raft.Shutdown() // start the shutdown even if no time is left to wait
	if err := awaitFuture(ctx, func() raft.Future { return down }); err != nil {
		// Leave the store open: raft panics if its log is closed, and a write may be hanging.
		return errors.Join(fmt.Errorf("shut down raft: %w", err), e.trans.Close())
	}
	return e.closeParts()
}

// closeParts closes the opened parts in reverse order.
func (e *engine) closeParts() error {
	var errs []error
	if e.trans != nil {
		errs = append(errs, e.trans.Close())
	}
	if e.store != nil {
		errs = append(errs, e.store.Close())
	}
	return errors.Join(errs...)
}

// address returns a node's raft host:port according to gossip, or "" if it is unknown.
func (p *Peer) address(id string) string {
	for _, m := range p.cfg.Members.Members() {
		if m.ID == id {
			return m.Raft
		}
	}
	return ""
}
