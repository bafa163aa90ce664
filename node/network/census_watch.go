package network

import (
	"cmp"
	"log/slog"
	"path/filepath"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
)

// absenceWatch holds what a census cannot read from gossip and raft. Gossip forgets a member after three days, and does
// not know a member that was already absent when this node started. The zero value is ready to use. Safe for concurrent use,
// but only censusLoop calls load and save.
type absenceWatch struct {
	file    *datadir.Index[absenceRecord] // nil if it cannot be opened
	loaded  time.Time
	failing bool // the last save has failed

	mu       sync.Mutex
	noticed  map[string]time.Time // by node id: since when this process has missed the member
	earlier  map[string]time.Time // by node id: since when an earlier process had missed the member
	deferred time.Time            // see census.deferred
	indexes  map[string]uint64    // see census.indexes; never modified
}

// absenceRecord is an entry of datadir.AbsentFile.
type absenceRecord struct {
	SinceMS int64 `json:"since_ms"`
}

// complete adds the watch's knowledge to a census, whose absences have the time from gossip, or none.
func (w *absenceWatch) complete(c *census) {
	w.mu.Lock()
	defer w.mu.Unlock()
	noticed := make(map[string]time.Time, len(c.absent))
	for i := range c.absent {
		a := &c.absent[i]
		if !a.since.IsZero() { // gossip has seen the member since this node started
			delete(w.earlier, a.id)
		}
		noticed[a.id] = cmp.Or(a.since, w.noticed[a.id], c.now)
		a.since, a.hasLasted = cmp.Or(w.earlier[a.id], noticed[a.id]), a.isRunning || c.now.Sub(noticed[a.id]) >= absenceGrace
	}
	if c.defers {
		c.deferred = cmp.Or(w.deferred, c.now)
	}
	w.noticed, w.deferred, c.indexes = noticed, c.deferred, w.indexes
}

func (w *absenceWatch) setIndexes(indexes map[string]uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.indexes = indexes
}

// load reads the absences that an earlier process has saved. It discards an unreadable file, which only delays an alarm.
func (w *absenceWatch) load(dataDir string, log *slog.Logger) {
	path := filepath.Join(dataDir, datadir.AbsentFile)
	file, err := datadir.OpenIndex[absenceRecord](path, "members")
	if err != nil {
		log.Warn("cannot read since when members have been absent; counting from now", "err", err)
		_ = safepath.Remove(path) // if that fails, so does the next line
		if file, err = datadir.OpenIndex[absenceRecord](path, "members"); err != nil {
			return
		}
	}
	w.file, w.loaded = file, time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.earlier = map[string]time.Time{}
	for id, record := range file.All() {
		if since := time.UnixMilli(record.SinceMS); since.Before(w.loaded) {
			w.earlier[id] = since
		}
	}
}

// save stores the absences that have lasted. It writes only after a change. A node that has just started may not have
// its catalogue yet, and keeps the earlier records.
func (w *absenceWatch) save(c census, log *slog.Logger) {
	if w.file == nil || c.now.Sub(w.loaded) < absenceGrace {
		return
	}
	records := map[string]absenceRecord{}
	for _, a := range c.absent {
		if _, isSaved := w.file.All()[a.id]; a.hasLasted || isSaved {
			records[a.id] = absenceRecord{a.since.UnixMilli()}
		}
	}
	err := w.file.Replace(records)
	if err != nil && !w.failing {
		log.Warn("cannot save since when members have been absent; retrying", "err", err)
	}
	w.failing = err != nil
}
