package outbox

import (
	"maps"
	"slices"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// registry holds the queues of an outbox and related counts.
type registry struct {
	mu          sync.Mutex
	queues      map[string]*Queue       // guarded by mu, like all fields below
	deadDirs    map[string]*Queue       // dead letter directories, opened on demand
	deadCount   map[string]int          // dead letters by queue; "" is version 1
	unsynced    []*move                 // moves whose sync failed
	foreign     map[string]struct{}     // unknown entries below .relay
	v1Waiting   map[string]intake.Count // waiting claims of version 1, by reason
	orphans     intake.Count            // shared files without a marker; set by Open
	v1Remaining bool                    // claims of version 1 may remain
}

// addDeadCount adds n, which may be negative, to the number of dead letters of a queue.
func (r *registry) addDeadCount(queue string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.deadCount[queue] += n; r.deadCount[queue] <= 0 {
		delete(r.deadCount, queue)
	}
}

// deadQueueNames returns the names of the queues that have dead letters. "" stands for version 1.
func (r *registry) deadQueueNames() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var names []string
	for name := range r.deadCount {
		names = append(names, name)
	}
	return names
}

// openDeadQueues returns the directories of dead letters. All that are not empty are open.
func (r *registry) openDeadQueues() []*Queue {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Values(r.deadDirs))
}

// addV1Waiting counts a claim of version 1 that cannot be adopted yet.
func (r *registry) addV1Waiting(reason, name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.v1Waiting[reason] = intake.Count{N: r.v1Waiting[reason].N + 1, Sample: name}
}

// addUnsynced records a move whose sync failed.
func (r *registry) addUnsynced(m *move) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unsynced = append(r.unsynced, m)
}

// takeUnsynced removes and returns the moves whose sync failed.
func (r *registry) takeUnsynced() []*move {
	r.mu.Lock()
	defer r.mu.Unlock()
	moves := r.unsynced
	r.unsynced = nil
	return moves
}
