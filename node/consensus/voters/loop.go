package voters

import (
	"context"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"
)

const (
	// lookEvery is how often the leader looks when nothing happens, and lookAgain
	// while something is under way, such as a nonvoter that catches up.
	lookEvery = 10 * time.Second
	lookAgain = time.Second
	// actionTimeout bounds one action; a leader without quorum is none before that.
	actionTimeout = 10 * time.Second
	// retryMax bounds the wait before an action that failed is tried again. It
	// doubles from lookAgain on.
	retryMax = 30 * time.Second
	// quietTries is how often an action may fail before that is logged, which takes some
	// seconds: the leadership may just be changing hands.
	quietTries = 3
)

// Raft is what a Loop works on: this node's raft, while it leads.
type Raft interface {
	// Barrier returns once all that earlier leaders did is known here.
	Barrier(ctx context.Context) error
	// Turn waits until nobody else on this node changes the configuration; nobody
	// does then until done is called.
	Turn(ctx context.Context) (done func(), err error)
	// Look tells how things stand. It fails on a node that does not lead.
	Look() (State, error)
	// Do carries an action out, unless the configuration is not that of State.Index any more.
	Do(ctx context.Context, a Action, index uint64) error
}

// Loop keeps raft's configuration and the catalogue in line with gossip, one change
// at a time. All exported fields are required, and do not change.
type Loop struct {
	Self    string // node id
	Policy  Policy
	Members Members
	Raft    Raft
	Logger  *slog.Logger

	reasons    atomic.Pointer[map[string]string] // nil while it does not run
	successors atomic.Pointer[map[string]string] // likewise

	// Of the goroutine that is in Run.
	memory memory
	failed map[string]failure // by key, of actions that are still to be done
}

// failure is what became of an action that is still to be done.
type failure struct {
	text  string // of the error
	tries int
	until time.Time // not tried again before
}

// Reasons says of members that are not what they could be why that is, by node
// id: refused, not yet ready, spare. It is empty on a node that does not lead. Safe for
// concurrent use.
func (l *Loop) Reasons() map[string]string {
	if reasons := l.reasons.Load(); reasons != nil {
		return maps.Clone(*reasons)
	}
	return map[string]string{}
}

// Run is called when this node leads, and returns when ctx ends. It waits until all that
// earlier leaders did is known here, then looks at every event of gossip, and every so
// often.
func (l *Loop) Run(ctx context.Context) {
	l.memory, l.failed = nil, nil
	defer l.reasons.Store(nil)
	defer l.successors.Store(nil)
	for l.Raft.Barrier(ctx) != nil {
		select {
		case <-time.After(lookAgain):
		case <-ctx.Done():
			return
		}
	}
	for ctx.Err() == nil {
		changed := l.Members.Changed() // before the look, so that nothing is missed
		timer := time.NewTimer(l.pass(ctx))
		select {
		case <-ctx.Done():
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// pass acts until there is nothing left that can be done now, and returns when
// to look again.
func (l *Loop) pass(ctx context.Context) time.Duration {
	for ctx.Err() == nil {
		if wait, more := l.step(ctx); !more {
			return wait
		}
	}
	return 0
}

// step looks, and does the most urgent thing. Nobody else changes the
// configuration in between: what is safe was judged by the one that was seen.
func (l *Loop) step(ctx context.Context) (wait time.Duration, more bool) {
	done, err := l.Raft.Turn(ctx)
	if err != nil {
		return 0, false
	}
	defer done()
	state, err := l.Raft.Look()
	if err != nil {
		return lookAgain, false // the leadership is going
	}
	s := newSituation(time.Now(), l.Self, l.Policy, l.Members.Members(), state)
	l.memory.remember(s)
	s.judge()
	reasons, successors := s.reasons(), s.successors()
	l.reasons.Store(&reasons)
	l.successors.Store(&successors)
	if next, ok := l.choose(s); ok {
		l.act(ctx, next, state.Index)
		return 0, true
	}
	if len(l.failed) > 0 || s.underWay() {
		return lookAgain, false
	}
	return lookEvery, false
}

// choose takes the most urgent action that has not just failed, and forgets the
// failures of what is no longer to be done.
func (l *Loop) choose(s *situation) (chosen Action, found bool) {
	still := make(map[string]failure)
	for _, a := range s.decide() {
		f, failed := l.failed[a.key()]
		if failed {
			still[a.key()] = f
		}
		if !found && !s.now.Before(f.until) {
			chosen, found = a, true
		}
	}
	l.failed = still
	return chosen, found
}

// act does one action. A failure that lasts is logged when it is a new one. An action that
// is still to be done after it was done waits like one that failed, so that
// nothing that has no effect keeps the loop busy.
func (l *Loop) act(ctx context.Context, a Action, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	log := l.Logger.With("step", string(a.Step), "subject", a.subject(), "reason", a.Reason)
	f := l.failed[a.key()]
	switch err := l.Raft.Do(ctx, a, index); {
	case err == nil:
		log.Info("membership changed")
		f.text = ""
	case f.tries >= quietTries && f.text != err.Error():
		log.Warn("membership change not possible", "err", err)
		f.text = err.Error()
	}
	f.tries++
	f.until = time.Now().Add(min(retryMax, lookAgain<<min(f.tries-1, 10)))
	l.failed[a.key()] = f
}

// key names the action: what is the same again.
func (a Action) key() string {
	return string(a.Step) + " " + a.subject() + " " + a.Server.Address
}
