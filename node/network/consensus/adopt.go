package consensus

import (
	"bytes"
	"context"
	"fmt"
)

// Adopt gives this node's network the id of a lost network, and keeps the rest of the state. The node must be the
// only raft server. Adopt returns ErrNotAlone if it is not, and otherwise the errors of Load.
//
// The log continues in a new generation. Adopt first passes its number to record, which must store it durably.
func (p *Peer) Adopt(ctx context.Context, networkID string, record func(generation uint64) error) error {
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
	index := NewGeneration(p.engine.raft.LastIndex())
	if err := record(index); err != nil {
		return fmt.Errorf("adopt: %w", err)
	}
	if err := p.restore(ctx, state.Bytes(), restoreTarget{networkID: networkID, after: index, force: true}); err != nil {
		return fmt.Errorf("adopt: %w", err)
	}
	// The old entries start with the previous id, which a new member would store if it received them.
	if err := p.engine.deleteLogThrough(index); err != nil {
		return fmt.Errorf("adopt: delete the log of the previous network: %w", err)
	}
	return nil
}
