package voters

import (
	"context"
	"log/slog"
	"maps"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

const (
	// idleInterval is the evaluation interval when idle. busyInterval is the interval while a change is
	// in progress, such as a nonvoter catching up.
	idleInterval = 10 * time.Second
	busyInterval = time.Second
	// actionTimeout limits one action. A leader without a quorum steps down sooner.
	actionTimeout = 10 * time.Second
	// unloggedFailures is how often an action may fail before the failure is logged. These attempts
	// take a few seconds, so the failures that are normal during a leadership change are not
	// logged.
	unloggedFailures = 5
)

// Raft is the interface through which a Loop uses the leader's raft.
type Raft interface {
	// Barrier returns once all changes of earlier leaders are applied on this node.
	Barrier(ctx context.Context) error
	// LockConfig acquires this node's lock for configuration changes. done releases it.
	LockConfig(ctx context.Context) (done func(), err error)
	// State returns the current state. It fails on a node that is not the leader.
	State() (State, error)
	// Do executes an action. index is the State.Index that the action is based on; a configuration
	// change fails if that index is stale.
	Do(ctx context.Context, a Action, index uint64) error
}

// Loop reconciles the raft configuration and the catalogue with gossip, one change at a time. All
// exported fields are required and must not change.
type Loop struct {
	Self    string // node id
	Policy  Policy
	Members Members
	Raft    Raft
	Logger  *slog.Logger

	reasons    atomic.Pointer[map[string]string] // nil unless Run is active
	successors atomic.Pointer[map[string]string] // nil unless Run is active

	// Owned by the goroutine that calls Run.
	memory memory
	failed map[string]failure // pending actions, by Action.key
}

// failure is the retry state of a pending action.
type failure struct {
	text  string // last logged error
	tries int
	until time.Time // earliest time of the next attempt
}

// Reasons explains, by node id, why members are not healthy voters, for example because they are
// rejected, not yet ready or on standby. The map is empty on a node that is not the leader. Reasons is
// safe for concurrent use.
func (l *Loop) Reasons() map[string]string {
	if reasons := l.reasons.Load(); reasons != nil {
		return maps.Clone(*reasons)
	}
	return map[string]string{}
}

// Run reconciles until ctx ends. Call it when this node becomes leader. It first waits for a
// barrier, and then evaluates periodically and on every gossip event.
func (l *Loop) Run(ctx context.Context) {
	l.memory = nil
	l.failed = nil
	defer l.reasons.Store(nil)
	defer l.successors.Store(nil)
	for backoff := new(retry.Backoff); l.Raft.Barrier(ctx) != nil; {
		if !await.Sleep(ctx, backoff.Next(retry.Poll)) {
			return
		}
	}
	for ctx.Err() == nil {
		changed := l.Members.Changed() // get the channel first, so that no change is missed
		delay := l.pass(ctx)
		await.SleepOrWake(ctx, delay, changed)
	}
}

// pass executes actions until none is due, and returns the delay until the next evaluation.
func (l *Loop) pass(ctx context.Context) time.Duration {
	for ctx.Err() == nil {
		if wait, more := l.step(ctx); !more {
			return wait
		}
	}
	return 0
}

// step evaluates the situation and executes the most urgent action. It holds the configuration lock
// throughout, because an action is only safe for the configuration that was evaluated.
func (l *Loop) step(ctx context.Context) (wait time.Duration, more bool) {
	done, err := l.Raft.LockConfig(ctx)
	if err != nil {
		return 0, false
	}
	defer done()
	state, err := l.Raft.State()
	if err != nil {
		return busyInterval, false // leadership is ending
	}
	s := newSituation(time.Now(), l.Self, l.Policy, l.Members.Members(), state)
	l.memory.remember(s)
	s.classify()
	reasons := s.reasons()
	successors := s.successors()
	l.reasons.Store(&reasons)
	l.successors.Store(&successors)
	if next, ok := l.choose(s); ok {
		l.act(ctx, next, s.displayName(next.subject()), state.Index)
		return 0, true
	}
	if len(l.failed) > 0 || s.hasPendingTimer() {
		return busyInterval, false
	}
	return idleInterval, false
}

// choose returns the most urgent action that is not in backoff. It discards the retry state of
// actions that are no longer needed.
func (l *Loop) choose(s *situation) (chosen Action, found bool) {
	still := make(map[string]failure)
	for _, a := range s.decide() {
		f, failed := l.failed[a.key()]
		if failed {
			still[a.key()] = f
		}
		if !found && !s.now.Before(f.until) {
			chosen = a
			found = true
		}
	}
	l.failed = still
	return chosen, found
}

// act executes one action and starts a backoff for it. A persistent failure is logged once per
// distinct error. The backoff also follows a success, because decide returns the action again if it
// had no effect. Without the backoff, the loop would repeat that action without a pause.
func (l *Loop) act(ctx context.Context, a Action, subject string, index uint64) {
	ctx, cancel := context.WithTimeout(ctx, actionTimeout)
	defer cancel()
	log := l.Logger.With("step", string(a.Step), "subject", subject, "reason", a.Reason)
	f := l.failed[a.key()]
	switch err := l.Raft.Do(ctx, a, index); {
	case err == nil:
		log.Info("membership changed")
		f.text = ""
	case f.tries >= unloggedFailures && f.text != err.Error():
		log.Warn("cannot change the membership", "err", err)
		f.text = err.Error()
	}
	f.tries++
	f.until = time.Now().Add(retry.Work.Delay(f.tries, nil))
	l.failed[a.key()] = f
}

// key identifies an action across evaluations.
func (a Action) key() string {
	return string(a.Step) + " " + a.subject() + " " + a.Server.Address
}

// successors maps the id of each replaced node that is no longer a raft server to the id of its living successor. The
// replaced node stays in the catalogue for as long as it has collectors, so that the successor can take them over.
func (s *situation) successors() map[string]string {
	out := make(map[string]string)
	for _, n := range s.Nodes {
		_, isServer := s.server[n.ID]
		if holder := s.holder[s.name(n.ID)]; !isServer && s.replaced(n.ID) && s.alive(holder) {
			out[n.ID] = holder
		}
	}
	return out
}

// Successor returns the id of the member that may take over the collectors of a node, or "".
// Safe for concurrent use.
func (l *Loop) Successor(id string) string {
	if successors := l.successors.Load(); successors != nil {
		return (*successors)[id]
	}
	return ""
}
