package consensus

import (
	"bytes"
	"context"
	"fmt"
	"time"
)

// minAdoptedIndex is the lowest index of an adopted network. It applies if the clock has not been set.
const minAdoptedIndex = 1 << 36

// Adopt gives this node's network the id of a lost network, and keeps the rest of the state. The node must be the
// only raft server. Adopt returns ErrNotAlone if it is not, and otherwise the errors of Load.
//
// Nodes of the lost network reject a table with a lower index than their own, and their highest index is unknown.
// The log therefore continues at the current time in milliseconds. No network reaches that index by counting, and it
// is also above the index of an earlier adoption.
func (p *Peer) Adopt(ctx context.Context, networkID string) error {
	if err := p.checkLeader(); err != nil {
		return err
	}
	if err := p.barrier(ctx); err != nil {
		return fmt.Errorf("adopt: %w", err)
	}
	if servers, _ := p.configuration(); len(servers) > 1 {
		return ErrNotAlone
	}
	var state bytes.Buffer
	if err := p.Save(ctx, &state); err != nil {
		return err
	}
	index := max(uint64(max(time.Now().UnixMilli(), minAdoptedIndex)), p.engine.raft.LastIndex()+loadGap)
	if err := p.restore(ctx, state.Bytes(), restoreTarget{networkID: networkID, after: index, force: true}); err != nil {
		return fmt.Errorf("adopt: %w", err)
	}
	// The old entries start with the previous id, which a new member would store if it received them.
	first, err := p.engine.logs.FirstIndex()
	if err == nil && first <= index {
		err = p.engine.logs.DeleteRange(first, index)
	}
	if err != nil {
		return fmt.Errorf("adopt: delete the log of the previous network: %w", err)
	}
	return nil
}
