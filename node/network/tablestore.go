package network

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/node/datadir"
)

// tableStore has who collects for which cluster, as far as this node knows, and who of them
// is down. Safe for concurrent use.
type tableStore struct {
	path   string // of the file that keeps the table; empty keeps none
	log    *slog.Logger
	saving sync.Mutex // held while the file is written: two writers would spoil it; taken before mu

	mu          sync.Mutex
	table       fsm.Table
	withheld    fsm.Table                     // a newer table that gapFilter delays
	unreachable map[string]bool               // nodes, as gossip says; replaced as a whole
	absent      map[fsm.CollectorID]time.Time // external collectors that missed their heartbeats, by the time of the last; replaced as a whole
	absents     uint64                        // counts the changes of absent
	changed     chan struct{}                 // closed and replaced when table or absent changes
	dirty       chan struct{}                 // capacity 1: the file is behind
}

// newTableStore starts from a table, and keeps none on disk.
func newTableStore(t fsm.Table) *tableStore {
	return &tableStore{table: t, changed: make(chan struct{}), dirty: make(chan struct{}, 1)}
}

// openTableStore starts from the table that an earlier run left in dir. One
// that can't be read is left out with a warning: the network has it too.
func openTableStore(dir string, log *slog.Logger) *tableStore {
	s := newTableStore(fsm.Table{})
	s.path, s.log = filepath.Join(dir, datadir.TableFile), log
	raw, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return s
	}
	if err == nil {
		s.table, err = fsm.DecodeTable(raw)
	}
	if err != nil {
		log.Warn("last table is left out, the network will tell it", "path", s.path, "err", err)
		s.table = fsm.Table{}
	}
	return s
}

// get returns the table, and a channel that is closed when it changes, or who is absent.
func (s *tableStore) get() (fsm.Table, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.table, s.changed
}

// await waits until the table, or who is absent, is as wanted. It reports whether it is before ctx ends.
func (s *tableStore) await(ctx context.Context, wanted func(fsm.Table) bool) bool {
	for {
		table, changed := s.get()
		if wanted(table) {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}

func (s *tableStore) index() uint64 {
	t, _ := s.get()
	return t.Index
}

// offer takes over a table that is newer than the one at hand, and reports
// whether it was. Sources may be behind one another, so an older one is nothing new.
func (s *tableStore) offer(t fsm.Table) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.Index <= s.table.Index {
		return false
	}
	s.setLocked(t)
	return true
}

// withhold notes a table that uploaders must not see yet, and wakes the registrars that wait for it.
func (s *tableStore) withhold(t fsm.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.Index > s.withheld.Index {
		s.withheld = t
		s.tellLocked()
	}
}

// newest returns the latest table, even if it is withheld.
func (s *tableStore) newest() fsm.Table {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.withheld.Index > s.table.Index {
		return s.withheld
	}
	return s.table
}

// replace takes over a table whatever its index is: that of another network, or
// of a static file read again.
func (s *tableStore) replace(t fsm.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setLocked(t)
}

// forgetIndex keeps the table and takes the next one for newer, whatever its
// index is. A table that no network of ours counted is like that.
func (s *tableStore) forgetIndex() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.table; t.Index > 0 {
		t.Index = 0
		s.setLocked(t)
	}
}

func (s *tableStore) setLocked(t fsm.Table) {
	s.table = t
	s.tellLocked()
	signal(s.dirty)
}

func (s *tableStore) tellLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// setUnreachable notes which nodes gossip does not reach.
func (s *tableStore) setUnreachable(nodes map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable = nodes
}

// absentees returns which external collectors are absent, by the time of their last
// heartbeat, and a number that grows when that changes. Nobody may change the map.
func (s *tableStore) absentees() (absent map[fsm.CollectorID]time.Time, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.absent, s.absents
}

// setAbsent replaces what absentees returns. Each that becomes absent is logged: it
// is for a person to remove it if it never comes back.
func (s *tableStore) setAbsent(absent map[fsm.CollectorID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if maps.EqualFunc(s.absent, absent, time.Time.Equal) {
		return
	}
	for id, since := range absent {
		if _, known := s.absent[id]; !known && s.log != nil {
			s.log.Warn("collector is absent, its files wait until it is back or somebody removes it",
				"collector", id, "last_heartbeat", since)
		}
	}
	s.absent = absent
	s.absents++
	s.tellLocked()
}

// down are the collectors of nodes that gossip does not reach, and those that are absent.
func (s *tableStore) down() map[fsm.CollectorID]bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	down := map[fsm.CollectorID]bool{}
	for id := range s.absent {
		down[id] = true
	}
	for _, cl := range s.table.Clusters {
		for _, c := range cl.Collectors {
			if !c.External && s.unreachable[c.Node] {
				down[c.ID] = true
			}
		}
	}
	return down
}

// takenElsewhere reports whether another collector than ours has an address.
func (s *tableStore) takenElsewhere(address string, port int, ours ...fsm.CollectorID) bool {
	t, _ := s.get()
	for _, cl := range t.Clusters {
		if slices.ContainsFunc(cl.Collectors, func(c fsm.Collector) bool {
			return c.Address == address && c.Port == port && !slices.Contains(ours, c.ID)
		}) {
			return true
		}
	}
	return false
}

// save writes the table to the file that keeps it. It is durable when save
// returns nil.
func (s *tableStore) save() error {
	if s.path == "" {
		return nil
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	t, _ := s.get()
	raw, err := fsm.EncodeTable(t)
	if err != nil {
		return fmt.Errorf("keep the table: %w", err)
	}
	return datadir.WriteFile(s.path, raw)
}

// keepPause is how long a table waits that could not be saved.
const keepPause = 10 * time.Second

// keepLoop saves every table that is there for more than a moment, until stop
// is closed, and then the last one. A table that cannot be saved costs nothing
// now: it is said once, and tried again.
func (s *tableStore) keepLoop(stop <-chan struct{}) {
	failing := false
	for stopped := false; !stopped; {
		var again <-chan time.Time
		if failing {
			again = time.After(keepPause)
		}
		select {
		case <-stop:
			if stopped = true; len(s.dirty) == 0 && !failing {
				return
			}
		case <-s.dirty:
		case <-again:
		}
		err := s.save()
		if (err != nil) != failing {
			if failing = err != nil; failing {
				s.log.Warn("table can't be kept on disk; a start alone would use an older one", "path", s.path, "err", err)
			}
		}
	}
}

// signal leaves a signal unless one is waiting already.
func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
