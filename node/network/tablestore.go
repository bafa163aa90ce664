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
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk/safepath"
	"github.com/bucket-relay/bucket-relay/spool/retry"
)

// tableStore holds the node's current table and tracks which collectors are down. Safe for
// concurrent use.
type tableStore struct {
	path   string        // file that stores the table; empty for none
	file   *datadir.File // at path
	log    *slog.Logger
	saving sync.Mutex // serializes writes of the file; taken before mu

	mu            sync.Mutex
	table         fsm.Table
	tooOld        map[string]string             // names by node id; replaced as a whole
	unreachable   map[string]bool               // node ids, from gossip; replaced as a whole
	absent        map[fsm.CollectorID]time.Time // last heartbeat of each absent external collector; replaced as a whole
	absentVersion uint64                        // counts the changes of absent
	changed       chan struct{}                 // closed and replaced when table, tooOld or absent changes
	dirty         chan struct{}                 // capacity 1; signals that the file is out of date
}

// newTableStore returns a store that starts with t and does not save to disk.
func newTableStore(t fsm.Table) *tableStore {
	return &tableStore{table: t, changed: make(chan struct{}), dirty: make(chan struct{}, 1)}
}

// openTableStore returns a store that starts with the table saved in dir. An unreadable file is
// ignored with a warning, because the network will supply the table again.
func openTableStore(dir string, log *slog.Logger) *tableStore {
	s := newTableStore(fsm.Table{})
	s.path = filepath.Join(dir, datadir.TableFile)
	s.log = log
	s.file = datadir.NewFile(s.path)
	table, err := readTable(s.path)
	if err != nil {
		log.Warn("cannot read the saved table; waiting for the table from the network", "path", s.path, "err", err)
		return s
	}
	s.table = table
	return s
}

// readTable returns the table in the file at path, or an empty table if there is no file.
func readTable(path string) (fsm.Table, error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return fsm.Table{}, nil
	}
	if err != nil {
		return fsm.Table{}, err
	}
	return fsm.DecodeTable(raw)
}

// get returns the table, and a channel that is closed when the table or the set of absent
// collectors changes.
func (s *tableStore) get() (fsm.Table, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.table, s.changed
}

// await calls wanted after every change of the table or the absent collectors, until it returns
// true. await returns false if ctx ends first.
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

// offer installs t if it is newer than the current table, and reports whether it did. An older
// table is normal, because one source may lag behind another.
func (s *tableStore) offer(t fsm.Table) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t.Index <= s.table.Index {
		return false
	}
	s.setLocked(t)
	return true
}

// refresh installs t if it has the current index but other collectors or grants. That happens when a new token
// lets a client node see other clusters, and when a member's saved table is of an earlier format that lacks them.
func (s *tableStore) refresh(t fsm.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasSameIndex := t.Index > 0 && t.Index == s.table.Index
	if hasSameIndex && (!sameCollectors(t, s.table) || !slices.EqualFunc(t.Grants, s.table.Grants, fsm.Grant.Equal)) {
		s.setLocked(t)
	}
}

// isEmpty reports whether the node has never received a table.
func (s *tableStore) isEmpty() bool {
	t, _ := s.get()
	return t.Index == 0 && len(t.Clusters) == 0
}

// current returns the table.
func (s *tableStore) current() fsm.Table {
	t, _ := s.get()
	return t
}

// replace installs t regardless of its index. It is used for a legacy server's table and for a
// reloaded static table.
func (s *tableStore) replace(t fsm.Table) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.setLocked(t)
}

// forgetIndex keeps the table but resets its index, so that any offered table replaces it. It is
// used for a table whose index did not come from the member's raft log.
func (s *tableStore) forgetIndex() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.table; t.Index > 0 {
		t.Index = 0
		s.setLocked(t)
	}
}

// wake ends the wait of all polls, after a change of a part of the response that the store does not hold.
func (s *tableStore) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.notifyLocked()
}

func (s *tableStore) setLocked(t fsm.Table) {
	s.table = t
	s.notifyLocked()
	await.Signal(s.dirty)
}

func (s *tableStore) notifyLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// setUnreachable records the nodes that gossip cannot reach.
func (s *tableStore) setUnreachable(nodes map[string]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable = nodes
}

// setTooOld records the nodes that are too old.
func (s *tableStore) setTooOld(names map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !maps.Equal(s.tooOld, names) {
		s.tooOld = names
		s.notifyLocked()
	}
}

// tooOldNodes returns the names of the nodes that are too old, by node id. The caller must not modify the map.
func (s *tableStore) tooOldNodes() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.tooOld
}

// absentees returns the time of the last heartbeat of each absent external collector, and a version
// that increases with every change. The caller must not modify the map.
func (s *tableStore) absentees() (absent map[fsm.CollectorID]time.Time, version uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.absent, s.absentVersion
}

// setAbsent replaces the set of absent collectors. It logs each newly absent collector, because an
// operator must remove a collector that never returns. The leader does that for invited workers.
func (s *tableStore) setAbsent(absent map[fsm.CollectorID]time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if maps.EqualFunc(s.absent, absent, time.Time.Equal) {
		return
	}
	for id, since := range absent {
		_, isKnown := s.absent[id]
		if isKnown || s.log == nil {
			continue
		}
		if c, _ := s.table.Collector(id); !s.table.InvitesWorkers(c.Cluster) && !c.IsReservation() {
			s.log.Warn("collector is absent; its files stay queued until it returns or is removed",
				"collector", id, "last_heartbeat", since)
		}
	}
	s.absent = absent
	s.absentVersion++
	s.notifyLocked()
}

// down returns the absent collectors and those whose nodes gossip cannot reach.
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

// takenElsewhere reports whether a collector that is not in ours has the address and port.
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

// save writes the table to its file. A nil error means that the table is durable.
func (s *tableStore) save() error {
	if s.path == "" {
		return nil
	}
	s.saving.Lock()
	defer s.saving.Unlock()
	t, _ := s.get()
	raw, err := fsm.EncodeTable(t.WithoutPartial()) // the next start may have a token that permits sending
	if err != nil {
		return fmt.Errorf("save the table: %w", err)
	}
	return s.file.Write(raw)
}

// saveOrRemove is like save, but removes the file if the disk is full. A nil error means that the next
// start does not find an older table.
func (s *tableStore) saveOrRemove() error {
	err := s.save()
	if datadir.IsFull(err) {
		await.Signal(s.dirty)
		if err = safepath.Remove(s.path); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	}
	return err
}

// saveLoop saves the table after changes, coalescing rapid ones. When stop is closed, it saves any
// unsaved table and returns. A failure does not affect the running node, so saveLoop logs it once
// and retries.
func (s *tableStore) saveLoop(stop <-chan struct{}) {
	var backoff retry.Backoff
	failing := false
	for stopped := false; !stopped; {
		var again <-chan time.Time
		if failing {
			again = time.After(backoff.Next(retry.Work))
		} else {
			backoff.Reset()
		}
		select {
		case <-stop:
			stopped = true
			if len(s.dirty) == 0 && !failing {
				return
			}
		case <-s.dirty:
		case <-again:
		}
		err := s.save()
		if (err != nil) != failing {
			failing = err != nil
			if failing {
				s.log.Warn("cannot save the table; after a restart without the network, this node would use an older table", "path", s.path, "err", err)
			}
		}
	}
}
