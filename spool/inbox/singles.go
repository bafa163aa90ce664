package inbox

import (
	"slices"
	"sync"
	"time"

	"go.etcd.io/bbolt"

	"github.com/bucket-relay/bucket-relay/spool"
)

var bucketSingles = []byte("singles") // singleRecord

// singles recognizes the repeats among the results that are published like files. An inbox with AcknowledgeProcessed holds
// no result back, because a run may have more results than their outbox can retain. A repeat is superseded. It is safe for
// concurrent use.
type singles struct {
	in     *Inbox
	cursor pruneCursor // guarded by publisher.workMu

	// A record is committed after its file is published, together with S9. A crash in between can only cause a duplicate.
	mu          sync.Mutex
	uncommitted map[string]singleRecord // changed only with publisher.workMu held too
}

// singleRecord describes the copy of a result that was published last.
type singleRecord struct {
	Run  string    `json:"run"`
	Item string    `json:"item"` // its idempotency key
	At   time.Time `json:"at"`
}

// singleKey returns the key that all copies of a result share, or "" if the item is no single result.
func (s *staging) singleKey() string {
	run := s.arrival.Run
	if run == nil || run.IsAnonymous || s.isOfRun() || s.row.key.kind != keyItem {
		return ""
	}
	identity := run.Version.String() + " " + s.row.name
	if run.Spread != spool.SpreadOne {
		identity = s.row.digest.String() + identity
	}
	return string(run.Branch.Sub(string(run.Owner()) + identity))
}

// otherCopy returns the record of an item's result if another run has delivered it. After an error of the ledger there is
// none, and the publisher reports the error.
func (g *singles) otherCopy(s *staging) (_ singleRecord, exists bool) {
	key := s.singleKey()
	if key == "" {
		return singleRecord{}, false
	}
	g.mu.Lock()
	r, exists := g.uncommitted[key]
	g.mu.Unlock()
	if !exists {
		r, exists, _ = getRecord[singleRecord](g.in.ledger.Load(), bucketSingles, key)
	}
	return r, exists && r.Run != s.arrival.Run.ID
}

// mustAwaitConsumer reports whether only a processed copy makes an item a repeat. After a fail-over, the first worker may
// withdraw its copy or never learn of its failure. In mode all, each worker answers for its own copy.
func (g *singles) mustAwaitConsumer(s *staging) bool {
	return g.in.cfg.AcknowledgeProcessed && s.arrival.Run.Spread != spool.SpreadAll
}

// examineAhead supersedes an item if another copy is processed. The caller must not hold workMu.
func (g *singles) examineAhead(s *staging) {
	if other, exists := g.otherCopy(s); exists && g.mustAwaitConsumer(s) {
		states, err := g.in.States([]string{other.Item})
		s.row.isSuperseded = err == nil && states[0].State == spool.ProcessingDone
	}
}

// examine supersedes an item that is a repeat. The caller holds workMu.
func (g *singles) examine(s *staging) {
	if _, exists := g.otherCopy(s); exists && !g.mustAwaitConsumer(s) {
		s.row.isSuperseded = true
	}
	if s.row.isSuperseded {
		g.in.counts.duplicates.Add(1)
	}
}

// distinctPrefix returns how many of the first items of a group are no copies of each other.
func distinctPrefix(group []*staging) int {
	seen := map[string]bool{}
	for i, s := range group {
		key := s.singleKey()
		if seen[key] {
			return i
		}
		if key != "" {
			seen[key] = true
		}
	}
	return len(group)
}

// recordPublished remembers an item that is in the inbox. The caller holds workMu.
func (g *singles) recordPublished(s *staging) {
	key := s.singleKey()
	if key == "" || s.row.isSuperseded {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.uncommitted == nil {
		g.uncommitted = map[string]singleRecord{}
	}
	g.uncommitted[key] = singleRecord{Run: s.arrival.Run.ID, Item: s.row.idempotencyKey, At: g.in.cfg.seams.now()}
}

// changes returns the records that the next transaction must include. It also deletes some records that are older than
// runAge. The caller holds workMu.
func (g *singles) changes() (changes []recordChange) {
	if len(g.uncommitted) == 0 {
		return nil
	}
	examined, _ := g.cursor.next(g.in.ledger.Load(), bucketSingles, 2*len(g.uncommitted)) // the transaction fails too
	for _, raw := range slices.DeleteFunc(examined, g.isRecent) {
		changes = append(changes, func(tx *bbolt.Tx) error { return deleteRecord(tx, bucketSingles, raw.key) })
	}
	for key, r := range g.uncommitted {
		changes = append(changes, func(tx *bbolt.Tx) error { return writeRecord(tx, bucketSingles, key, r) })
	}
	return changes
}

func (g *singles) isRecent(raw rawRecord) bool {
	r, err := decodeRecord[singleRecord](raw.key, raw.value)
	return err == nil && g.in.cfg.seams.now().Sub(r.At) <= runAge
}

// recordCommit is called after the transaction with the changes. The caller holds workMu.
func (g *singles) recordCommit() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.uncommitted = nil
}
