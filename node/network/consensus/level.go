package consensus

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

// requireLevel returns ErrOutdated unless every server supports the given feature level (see
// [fsm.Command.Level]). That is the case if the state already has the level, or if every server has
// announced it through gossip. A server that gossip does not know counts as one of the oldest supported release.
//
// If the state does not have the level yet, requireLevel locks the configuration, so that no
// outdated server is added before the caller's command is applied. The caller must call done to
// release the lock. By then the command has raised the level of the state, and the leader adds no
// server below that level.
func (p *Peer) requireLevel(ctx context.Context, level int) (done func(), err error) {
	if level == 0 || level <= p.FSM().View().Level() {
		return func() {}, nil
	}
	if done, err = p.lockConfig(ctx); err != nil {
		return nil, p.translateError(ctx, err)
	}
	if old := p.Outdated(level); len(old) > 0 {
		done()
		return nil, fmt.Errorf("%w: first upgrade %s", ErrOutdated, strings.Join(old, ", "))
	}
	return done, nil
}

// Outdated returns the names of the servers that may not support a level of the replicated state.
// All servers support the state's current level, even those that gossip does not know yet.
func (p *Peer) Outdated(level int) (names []string) {
	if level <= p.FSM().View().Level() {
		return nil
	}
	members := p.cfg.Members.Members()
	for _, s := range p.Servers() {
		m := voters.Member{Level: fsm.LevelOldest}
		if i := slices.IndexFunc(members, func(m voters.Member) bool { return m.ID == s.ID }); i >= 0 {
			m = members[i]
		}
		if m.Level >= level {
			continue
		}
		name := m.Name
		for _, n := range p.FSM().View().Nodes {
			if n.ID == s.ID {
				name = cmp.Or(name, n.Name)
			}
		}
		names = append(names, cmp.Or(name, s.ID))
	}
	return names
}
