package consensus

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/store"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// Inspection describes the raft state in a node's directory.
type Inspection struct {
	LastIndex, LastTerm uint64 // of the log, or of the snapshot when that is newer
	Term                uint64 // latest term that the node has seen
	SnapshotIndex       uint64 // 0 if there is no snapshot
	Servers             []voters.Server
	// View is the state after applying the whole log, including entries that may be uncommitted.
	View fsm.View
}

// Inspect reads the directory of a stopped node without changing it. It returns ErrRunning if the
// node is running, and ErrNoState if there is no raft state.
func Inspect(dir string) (Inspection, error) {
	o, err := openOffline(dir, true)
	if err != nil {
		return Inspection{}, fmt.Errorf("inspect %s: %w", dir, err)
	}
	in, err := o.inspect()
	return in, errors.Join(err, o.store.Close())
}

// offline is the on-disk state of a stopped node.
type offline struct {
	store logStore
	snaps *raft.FileSnapshotStore
}

// logStore holds raft's log and its term.
type logStore interface {
	raft.LogStore
	raft.StableStore
	io.Closer
}

// Catalogue returns the members that this node's log lists. Unlike the FSM, it needs no leader: raft applies the log of a
// restarted node only when a leader confirms it. Catalogue then reads the whole log.
func (p *Peer) Catalogue() ([]fsm.Node, error) {
	if p.Status().LeaderID != "" || !p.hasState() {
		return p.FSM().View().Nodes, nil
	}
	last := p.engine.raft.LastIndex()
	if known := p.logged.Load(); known != nil && known.LastIndex == last {
		return known.View.Nodes, nil
	}
	in, err := (&offline{store: p.engine.store, snaps: p.engine.snaps}).inspect()
	if err != nil {
		return p.FSM().View().Nodes, fmt.Errorf("read the raft log: %w", err)
	}
	p.logged.Store(&in)
	return in.View.Nodes, nil
}

// openOffline opens an existing store and its snapshots.
func openOffline(dir string, readOnly bool) (*offline, error) {
	if _, err := os.Stat(filepath.Join(dir, store.File)); errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNoState
	}
	if err := safepath.CheckTree(dir); err != nil { // the snapshot store follows links
		return nil, err
	}
	s, err := store.Open(dir, readOnly)
	if err != nil {
		return nil, err
	}
	snaps, err := raft.NewFileSnapshotStore(dir, keptSnapshots, io.Discard)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return &offline{store: s, snaps: snaps}, nil
}

// inspect restores the newest good snapshot into a fresh FSM, and applies the log to it.
func (o *offline) inspect() (Inspection, error) {
	var in Inspection
	known, err := raft.HasExistingState(o.store, o.store, o.snaps)
	if err != nil {
		return in, err
	}
	if !known {
		return in, ErrNoState
	}
	in.Term, err = o.store.GetUint64([]byte(store.KeyTerm))
	if err != nil {
		return in, err
	}
	machine := fsm.New()
	if err := o.restore(machine, &in); err != nil {
		return in, err
	}
	if err := o.replay(machine, &in); err != nil {
		return in, err
	}
	if in.LastIndex == 0 {
		return in, ErrNoState // the node has voted but has no log entries
	}
	in.View = machine.View()
	return in, nil
}

func (o *offline) restore(machine *fsm.FSM, in *Inspection) error {
	metas, err := o.snaps.List() // newest first
	if err != nil {
		return err
	}
	var errs []error
	for _, m := range metas {
		_, r, err := o.snaps.Open(m.ID)
		if err == nil {
			err = machine.Restore(r) // may close r
			_ = r.Close()            // read-only
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("snapshot %s: %w", m.ID, err))
			continue
		}
		in.SnapshotIndex = m.Index
		in.LastIndex = m.Index
		in.LastTerm = m.Term
		in.Servers = serversOf(m.Configuration)
		return nil
	}
	return errors.Join(errs...)
}

func (o *offline) replay(machine *fsm.FSM, in *Inspection) error {
	first, err := o.store.FirstIndex()
	if err != nil {
		return err
	}
	last, err := o.store.LastIndex()
	if err != nil {
		return err
	}
	for i := max(first, in.SnapshotIndex+1); i > 0 && i <= last; i++ {
		var l raft.Log
		if err := o.store.GetLog(i, &l); err != nil {
			return fmt.Errorf("log entry %d: %w", i, err)
		}
		switch l.Type {
		case raft.LogCommand:
			machine.Apply(&l)
		case raft.LogConfiguration:
			in.Servers = serversOf(raft.DecodeConfiguration(l.Data))
		default: // raft-internal entry
		}
		in.LastIndex = l.Index
		in.LastTerm = l.Term
	}
	return machine.Failed()
}

// Recover makes a stopped node the only voter of its network, with the given raft address. Use it
// when a majority of the voters is permanently lost. The node's whole log counts as committed, and
// entries that only other nodes had are lost. The log continues at generation, which must
// come from [NewGeneration].
//
// After ErrRunning or ErrNoState, nothing was changed. The logger may be nil.
func Recover(dir, nodeID, address string, generation uint64, logger *slog.Logger) error {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	o, err := openOffline(dir, false)
	if err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	if err := errors.Join(o.recover(nodeID, address, generation, logger), o.store.Close()); err != nil {
		return fmt.Errorf("recover %s: %w", dir, err)
	}
	return nil
}

func (o *offline) recover(nodeID, address string, generation uint64, logger *slog.Logger) error {
	in, err := o.inspect()
	if err != nil {
		return err
	}
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(nodeID)
	c.Logger = newRaftLogger(logger)
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: c.LocalID, Address: raft.ServerAddress(address)}}}
	_, nowhere := raft.NewInmemTransport(raft.ServerAddress(address)) // only used to encode addresses
	defer nowhere.DisconnectAll()
	if err := raft.RecoverCluster(c, fsm.New(), o.store, o.store, o.snaps, nowhere, only); err != nil {
		return err
	}
	return o.skipAhead(in, generation, only, nowhere)
}

// skipAhead advances the log index past any index that the lost servers may have reached. Otherwise
// the table's index could go backwards, and nodes that followed those servers would ignore new
// tables as stale.
func (o *offline) skipAhead(in Inspection, index uint64, only raft.Configuration, trans raft.Transport) error {
	metas, err := o.snaps.List()
	if err != nil || len(metas) == 0 {
		return errors.Join(errors.New("recovery did not create a snapshot"), err)
	}
	_, from, err := o.snaps.Open(metas[0].ID)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }() // read-only
	sink, err := o.snaps.Create(raft.SnapshotVersionMax, index, metas[0].Term, only, metas[0].ConfigurationIndex, trans)
	if err != nil {
		return err
	}
	if err := fsm.CopySnapshot(sink, from, fsm.Target{NetworkID: in.View.NetworkID, Index: index}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Seed writes raft state to an empty directory. A node that starts with this state is the only voter of the
// snapshot's network. The log starts at generation, which must come from [NewGeneration].
func Seed(dir, nodeID, address string, snapshot []byte, generation uint64) error {
	const term = 1
	view, _, err := fsm.ReadSnapshot(bytes.NewReader(snapshot))
	if err != nil {
		return err
	}
	disk, err := store.Open(dir, false)
	if err != nil {
		return err
	}
	if err := errors.Join(disk.SetUint64([]byte(store.KeyTerm), term), disk.Close()); err != nil {
		return err
	}
	snaps, err := raft.NewFileSnapshotStore(dir, keptSnapshots, io.Discard)
	if err != nil {
		return err
	}
	only := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(nodeID), Address: raft.ServerAddress(address)}}}
	_, nowhere := raft.NewInmemTransport(raft.ServerAddress(address)) // only used to encode addresses
	defer nowhere.DisconnectAll()
	sink, err := snaps.Create(raft.SnapshotVersionMax, generation, term, only, 1, nowhere)
	if err != nil {
		return err
	}
	if err := fsm.CopySnapshot(sink, bytes.NewReader(snapshot), fsm.Target{NetworkID: view.NetworkID, Index: generation}); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

const (
	// minGeneration applies if the clock has not been set. No log reaches that index by counting.
	minGeneration = 1 << 36
	// generationGap is how far the log of a lost member may have grown, if the clock is behind.
	generationGap = 1 << 20
	// generationSpread separates the generations that two machines start with the same clock.
	generationSpread = 1 << 16
)

// NewGeneration returns the number of a new generation, which is also the index at which its log starts. known is the
// highest index or generation that the caller knows.
//
// Sites of every version accept only a table with a higher index than their own, and their highest index is unknown.
// The number is therefore the time in microseconds: a log grows more slowly than that, so a later generation starts above
// every index of an earlier generation. It stays below 2^53, the limit of JavaScript, until the year 2255.
func NewGeneration(known uint64) uint64 {
	now := uint64(max(time.Now().UnixMicro(), minGeneration))
	return max(now, known+generationGap) + rand.N[uint64](generationSpread)
}
