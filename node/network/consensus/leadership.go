package consensus

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/network/consensus/voters"
)

// leadership tracks whether this node is a working leader: raft has elected it and its disk
// responds. It is safe for concurrent use.
type leadership struct {
	mu        sync.Mutex
	elected   bool          // as reported by raft
	withdrawn bool          // the disk hangs
	changed   chan struct{} // closed on every update of either field
}

func newLeadership() *leadership { return &leadership{changed: make(chan struct{})} }

// setElected records a leadership notification from raft. It cancels the leader's work even if the value
// is unchanged, because leadership may have been lost and regained in between.
func (l *leadership) setElected(leads bool) { l.change(func() { l.elected = leads }) }

// setWithdrawn suspends leadership while the disk does not respond.
func (l *leadership) setWithdrawn(withdrawn bool) { l.change(func() { l.withdrawn = withdrawn }) }

func (l *leadership) change(update func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	update()
	close(l.changed)
	l.changed = make(chan struct{})
}

// isWithdrawn reports whether this node has suspended raft because its disk hangs, is full or has
// failed.
func (l *leadership) isWithdrawn() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.withdrawn
}

func (l *leadership) state() (leads bool, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.elected && !l.withdrawn, l.changed
}

// run calls the function work each time this node becomes leader. The context that it passes is
// canceled when leadership ends. The calls never overlap.
func (l *leadership) run(ctx context.Context, work func(context.Context)) {
	for ctx.Err() == nil {
		leads, changed := l.state()
		if leads {
			l.runTerm(ctx, changed, work)
			continue
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

func (l *leadership) runTerm(ctx context.Context, ended <-chan struct{}, work func(context.Context)) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { work(ctx) })
	select {
	case <-ended:
	case <-ctx.Done():
	}
	cancel()
	wg.Wait()
}

// leaderRaft adapts a Peer to voters.Raft.
type leaderRaft struct{ *Peer }

var _ voters.Raft = leaderRaft{}

// Barrier implements voters.Raft. It writes at most once in a term. An only voter resumes its term after a hung write.
// On a slow disk, a new barrier would hang too, and that cycle would never end.
func (l leaderRaft) Barrier(ctx context.Context) error {
	term := l.engine.raft.CurrentTerm()
	previous := l.loopTerm.Swap(term)
	if previous == term {
		return l.CatchUp(ctx)
	}
	return l.barrier(ctx)
}

// LockConfig implements voters.Raft.
func (l leaderRaft) LockConfig(ctx context.Context) (done func(), err error) {
	return l.lockConfig(ctx)
}

// State implements voters.Raft.
func (l leaderRaft) State() (voters.State, error) {
	servers, index := l.configuration() // read first, so the other values are at least as new
	if err := l.checkLeader(); err != nil {
		return voters.State{}, err
	}
	view := l.FSM().View()
	s := voters.State{
		NetworkID:  view.NetworkID,
		Servers:    servers,
		Index:      index,
		Nodes:      view.Nodes,
		Level:      view.Level(),
		Contacts:   make(map[string]voters.Contact),
		Collecting: make(map[string]bool),
	}
	for _, cluster := range view.Table.Clusters {
		for _, c := range cluster.Collectors {
			s.Collecting[c.Node] = true
		}
	}
	for _, h := range l.serverHealth() {
		s.Contacts[h.ID] = voters.Contact{Recent: l.respondedRecently(h), Lag: h.Lag}
	}
	return s, nil
}

// Do implements voters.Raft.
func (l leaderRaft) Do(ctx context.Context, a voters.Action, index uint64) error {
	var body fsm.Body
	switch a.Step {
	case voters.SetAddress, voters.AddNonvoter, voters.Promote, voters.Demote, voters.Remove:
		return l.changeConfig(ctx, a.Step, a.Server, index)
	case voters.Transfer:
		return l.Transfer(ctx, a.Server.ID)
	case voters.SetNetworkID:
		body = fsm.NetworkInit{NetworkID: cmp.Or(l.cfg.NetworkID, l.cfg.NewID())}
	case voters.PutNode:
		body = fsm.NodePut{Node: a.Node}
	case voters.DeleteNode:
		body = fsm.NodeDelete{ID: a.Node.ID}
	default:
		panic(fmt.Sprintf("consensus: no such step: %s", a.Step))
	}
	_, err := l.apply(ctx, fsm.Command{Body: body})
	return err
}
