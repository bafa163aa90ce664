package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"

	"github.com/bucket-relay/bucket-relay/fsm"
)

// maxSnapshot is the size limit of Load in bytes. Load holds the snapshot in memory to validate it
// before changing anything. A table with a million collectors fits.
const maxSnapshot = 1 << 30

// Save writes a snapshot of this node's state, in the format that Load and fsm.ReadSnapshot read.
// Call Confirm first to avoid a stale snapshot. Save returns ErrNoState if the node has no raft
// state.
func (p *Peer) Save(ctx context.Context, w io.Writer) error {
	if p.ctx.Err() != nil {
		return ErrClosed
	}
	if !p.hasState() {
		return ErrNoState
	}
	s, err := p.machine.Snapshot()
	if err != nil {
		return fmt.Errorf("save: %w", err)
	}
	defer s.Release()
	if err := s.Persist(&writerSink{ctx: ctx, w: w}); err != nil {
		return fmt.Errorf("save: %w", err)
	}
	return nil
}

// writerSink is a raft.SnapshotSink that writes to an io.Writer.
type writerSink struct {
	ctx context.Context
	w   io.Writer
}

func (s *writerSink) Write(b []byte) (int, error) {
	if err := s.ctx.Err(); err != nil {
		return 0, err
	}
	return s.w.Write(b)
}

func (s *writerSink) Close() error  { return nil }
func (s *writerSink) Cancel() error { return nil }
func (s *writerSink) ID() string    { return "saved" }

// Load replaces the state of the whole network with a snapshot from Save, and returns once a quorum
// has it. Only the leader can load a snapshot. Load keeps the current servers. It also keeps the
// currently registered collectors, so that their pending deliveries are not dropped. Revoked tokens
// stay revoked. Load waits for a pending change of the configuration.
//
// After *NotLeaderError, fsm.ErrBadSnapshot, ErrTooLarge, ErrOutdated or ErrWrongNetwork, nothing
// was changed. force suppresses ErrWrongNetwork. ErrUnavailable means that ctx ended first, and the
// snapshot may or may not take effect.
func (p *Peer) Load(ctx context.Context, r io.Reader, force bool) error {
	if err := p.checkLeader(); err != nil {
		return err
	}
	raw, err := readSnapshot(r)
	if err != nil {
		return fmt.Errorf("load: %w", err)
	}
	for {
		err := p.loadOnce(ctx, raw, force)
		if err == nil {
			return nil
		}
		if !errors.Is(err, errConfigPending) { // otherwise another change began after the barrier
			return fmt.Errorf("load: %w", err)
		}
	}
}

// loadOnce makes one attempt to replace the state with the snapshot in raw.
func (p *Peer) loadOnce(ctx context.Context, raw []byte, force bool) error {
	// The barrier commits a pending configuration, during which raft rejects a snapshot. It also makes a
	// new leader apply its log, which has the collectors and the revoked tokens to keep.
	if err := p.barrier(ctx); err != nil {
		return err
	}
	// The gap leaves room for commands that are appended in the meantime.
	return p.restore(ctx, raw, restoreTarget{networkID: p.networkID(), after: p.engine.raft.LastIndex() + loadGap, force: force})
}

// restoreTarget says how a snapshot is rewritten before it is installed.
type restoreTarget struct {
	networkID string
	after     uint64 // the snapshot gets the next index
	force     bool   // accept a snapshot with another network id
}

// restore makes one attempt to install a snapshot.
func (p *Peer) restore(ctx context.Context, raw []byte, target restoreTarget) error {
	// Raft installs the snapshot at the index after meta.Index, so the snapshot is rewritten for
	// that index.
	b, view, err := p.prepareSnapshot(raw, target)
	if err != nil {
		return err
	}
	done, err := p.requireLevel(ctx, view.Level())
	if err != nil {
		return err
	}
	defer done()
	if view.NetworkID != target.networkID && p.cfg.BeforeForeign != nil {
		p.cfg.BeforeForeign(view.Table)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: int64(len(b)), Index: target.after}
	err = p.engine.calls.await(ctx, func() raft.Future {
		return doneFuture{p.engine.raft.Restore(meta, bytes.NewReader(b), 0)}
	})
	if err != nil {
		return p.translateError(ctx, err)
	}
	p.log.Warn("replicated state restored from a snapshot", "index", view.Applied, "network_id", view.NetworkID)
	return nil
}

// loadGap is how many entries may be appended to the log while a snapshot is loaded. The count
// starts after the whole snapshot has arrived, so a slow upload does not matter. The snapshot gets
// an index beyond the gap, because watchers would miss the change if the table's index went
// backwards.
const loadGap = 10_000

func readSnapshot(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxSnapshot+1))
	if err != nil {
		return nil, err
	}
	if len(b) > maxSnapshot {
		return nil, ErrTooLarge
	}
	return b, nil
}

// prepareSnapshot validates a snapshot and rewrites it for its target. With force, a snapshot of
// another network gets the target's id, by which the nodes recognize each other.
func (p *Peer) prepareSnapshot(b []byte, target restoreTarget) ([]byte, fsm.View, error) {
	view, _, err := fsm.ReadSnapshot(bytes.NewReader(b))
	if err != nil {
		return nil, fsm.View{}, err
	}
	ours := target.networkID
	if view.NetworkID != ours && !target.force {
		return nil, fsm.View{}, fmt.Errorf("%w (%q); this network is %q", ErrWrongNetwork, view.NetworkID, ours)
	}
	var changed bytes.Buffer
	now := p.machine.View()
	to := fsm.Target{
		NetworkID: ours,
		Index:     target.after + 1,
		Beats:     p.machine.Beats(),
		Tokens:    now.Tokens,
		Grants:    now.Table.Grants,
		ByToken:   now.ByToken,
		MinLevel:  now.MinLevel,
	}
	for _, c := range now.Table.Clusters {
		to.Collectors = append(to.Collectors, c.Collectors...)
	}
	err = fsm.CopySnapshot(&changed, bytes.NewReader(b), to)
	return changed.Bytes(), view, err
}
