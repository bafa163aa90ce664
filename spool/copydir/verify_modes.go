package copydir

import (
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
)

// modeChanges lets a verification treat a new executable bit like new content. A record cannot show when its bit changed,
// because it keeps its version; see scanner.followMode. The changes take memory only while a verification is open.
//
// It is safe for concurrent use.
type modeChanges struct {
	mu       sync.Mutex
	watchers int
	seqs     map[ledger.Sum]uint64 // of the latest entry that sends a new bit
}

// watch keeps the changes from now on, until stop is called.
func (m *modeChanges) watch() (stop func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watchers == 0 {
		m.seqs = map[ledger.Sum]uint64{}
	}
	m.watchers++
	return sync.OnceFunc(m.unwatch)
}

func (m *modeChanges) unwatch() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.watchers--
	if m.watchers == 0 {
		m.seqs = nil
	}
}

// add must be called before the record gets the file's new stamp.
func (m *modeChanges) add(key ledger.Sum, seq uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.watchers > 0 {
		m.seqs[key] = seq
	}
}

// lastChange returns the seq of the entry that has last changed the content or the executable bit of a record.
func (m *modeChanges) lastChange(r ledger.Record) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return max(r.Version, m.seqs[r.Key])
}
