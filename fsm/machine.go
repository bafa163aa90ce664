package fsm

import (
	"crypto/sha256"
	"fmt"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

// Outcome is the result of applying a log entry. It is the response of raft's apply future.
type Outcome struct {
	Result Result
	Err    error // one of this package's errors; if set, the state is unchanged
}

// FSM is the replicated state machine. Raft applies committed commands to it, and all other code
// reads immutable views. Only raft calls Apply, Snapshot and Restore, one at a time. All other
// methods are safe for concurrent use. No method does I/O while holding the lock.
type FSM struct {
	mu      sync.RWMutex
	s       *state
	failed  error
	changed chan struct{} // closed and replaced when Table, Nodes, Tokens or NetworkID change
}

// New returns an empty state.
func New() *FSM { return &FSM{s: newState(), changed: make(chan struct{})} }

// Apply implements raft.FSM. It returns an *Outcome, which the caller owns.
//
// A request whose ReqID is among the last 4096 changes nothing and returns the outcome of its first
// application. Result.Index is therefore the table index of that time, not the current index.
//
// A command that this release cannot decode puts the FSM into a permanent failed state; see Failed.
// That command and all later ones return ErrUnknownCommand and are not applied. Log entries that
// are not commands are ignored.
func (f *FSM) Apply(entry *raft.Log) any {
	if entry.Type != raft.LogCommand {
		return &Outcome{}
	}
	cmd, err := Decode(entry.Data)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failed == nil && err != nil {
		f.failed = fmt.Errorf("log entry %d: %w", entry.Index, err)
	}
	if f.failed != nil {
		return &Outcome{Err: f.failed}
	}
	out := f.applyLocked(entry.Index, cmd)
	return &out
}

func (f *FSM) applyLocked(index uint64, cmd Command) Outcome {
	f.s.applied = index
	if out, ok := f.s.requests.get(cmd.ReqID); ok {
		return out
	}
	res, err := f.s.apply(index, cmd)
	res.Index = f.s.tableIndex
	out := Outcome{Result: res, Err: err}
	f.s.requests.put(cmd.ReqID, out)
	if res.Changed {
		f.notifyLocked()
	}
	return out
}

func (f *FSM) notifyLocked() {
	close(f.changed)
	f.changed = make(chan struct{})
}

// View returns the state after the last command. The first call after a change copies the changed
// clusters. Later calls copy nothing.
func (f *FSM) View() View {
	f.mu.RLock()
	v := f.s.view()
	published := f.s.isPublished()
	f.mu.RUnlock()
	if published {
		return v
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.s.publish()
	return f.s.view()
}

// Changed returns a channel that is closed at the next change to the view's Table, Nodes, Tokens or
// NetworkID. Call Changed before View so that no change is missed.
func (f *FSM) Changed() <-chan struct{} {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.changed
}

// NetworkID returns the view's NetworkID. Unlike View, it copies nothing after a change.
func (f *FSM) NetworkID() string {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.s.networkID
}

// Collector looks up a collector by its id. Unlike View, it copies nothing after a change.
func (f *FSM) Collector(id CollectorID) (Collector, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.s.collector("", id)
}

// CollectorAt looks up the collector at an address and port.
func (f *FSM) CollectorAt(address string, port int) (Collector, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	id, _ := f.s.index.at(normalizeHost(address), port)
	return f.s.collector("", id)
}

// Beats returns the heartbeat state of every external collector.
func (f *FSM) Beats() map[CollectorID]Beat {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return maps.Clone(f.s.beats)
}

// Hash returns the index of the last command and a digest of the whole state, including heartbeats
// and stored request outcomes. Replicas at the same index have the same digest. Hash costs as much
// as writing a snapshot.
func (f *FSM) Hash() (index uint64, sum [sha256.Size]byte) {
	f.mu.Lock()
	frozen := f.s.freeze()
	f.mu.Unlock()
	sum, _ = frozen.write(io.Discard) // io.Discard never fails
	return frozen.Applied, sum
}

// Failed returns a wrapped ErrUnknownCommand if the replica has met a log entry that it cannot
// decode, and nil otherwise. After an error, the node must stop.
func (f *FSM) Failed() error {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.failed
}

// Beat returns the heartbeat state of an external collector, or the zero Beat. Unlike Beats, it copies
// nothing.
func (f *FSM) Beat(id CollectorID) Beat {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.s.beats[id]
}
