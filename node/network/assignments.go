package network

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
	"github.com/bucket-relay/bucket-relay/node/machine/datadir"
)

// assignment is the id and port of one collector. They are stored so that the collector keeps
// them after a restart, even while no other node is reachable.
type assignment struct {
	ID   fsm.CollectorID `json:"id"`
	Port int             `json:"port"`
	// Former is the id under which the network still lists the inbox after the configuration
	// has changed its id. Files sent to that id are accepted. Empty when the ids agree.
	Former fsm.CollectorID `json:"former,omitempty"`
}

// assignments is collectors.json, by the path of the inbox. Every write replaces the whole file, so
// concurrent changes share one write. Safe for concurrent use.
type assignments struct {
	*datadir.Index[assignment]
	writing sync.Mutex // held during a write; taken before mu

	mu   sync.Mutex
	next *assignmentBatch // collects changes until its write begins
}

type assignmentBatch struct {
	entries map[string]assignment
	written bool  // guarded by writing
	err     error // guarded by writing
}

// openAssignments reads the assignments of an earlier run. A damaged file is an error, because new
// ids would cut the inboxes off from their queues.
//
// Changes may wait in the backlog. If a crash loses them, the node derives the same ids again, and the
// network has the ports.
func openAssignments(dir string, backlog *datadir.Backlog) (*assignments, error) {
	given, err := datadir.OpenDeferredIndex[assignment](filepath.Join(dir, datadir.CollectorsFile), "collectors", backlog)
	if err != nil {
		return nil, fmt.Errorf("%w; restore the file, or set id and port for every inbox in the configuration and remove the file", err)
	}
	for inbox, a := range given.All() {
		if fsm.CheckIdent(string(a.ID)) != nil || a.Port < 0 || a.Port > 65535 {
			return nil, fmt.Errorf("%s: the entry for inbox %s has an invalid id or port", datadir.CollectorsFile, inbox)
		}
	}
	return &assignments{Index: given}, nil
}

// set stores the assignment of an inbox.
func (s *assignments) set(inbox string, a assignment) error {
	if s.Get(inbox) == a {
		return nil
	}
	s.mu.Lock()
	if s.next == nil {
		s.next = &assignmentBatch{entries: map[string]assignment{}}
	}
	batch := s.next
	batch.entries[inbox] = a
	s.mu.Unlock()

	s.writing.Lock()
	defer s.writing.Unlock()
	if !batch.written {
		s.mu.Lock()
		s.next = nil
		s.mu.Unlock()
		batch.err = s.Put(batch.entries)
		batch.written = true
	}
	return batch.err
}

// assignIDs stores the ids of collectors in one write. Configured ids come first, because they
// may be taken from another inbox.
func (s *assignments) assignIDs(registrars ...*registrar) error {
	return s.Change(func(all map[string]assignment) {
		for _, configured := range []bool{true, false} {
			for _, r := range registrars {
				next := r.initialAssignment(all[r.cfg.Spool])
				if (r.cfg.ID != "") != configured || next == all[r.cfg.Spool] {
					continue
				}
				for !configured && all[r.cfg.Spool].ID == "" && isAssigned(all, next.ID) { // an inbox that moved from this path has it
					next.ID = r.deriveID(string(next.ID))
				}
				// An inbox that had this id gets another one if it comes back.
				maps.DeleteFunc(all, func(_ string, other assignment) bool { return other.ID == next.ID })
				all[r.cfg.Spool] = next
			}
		}
	})
}

// adopt gives an inbox the first of ids that no other inbox has, unless it has one of them already.
func (s *assignments) adopt(inbox string, ids []fsm.CollectorID) error {
	return s.Change(func(all map[string]assignment) {
		free := slices.IndexFunc(ids, func(id fsm.CollectorID) bool { return !isAssigned(all, id) })
		if free >= 0 && !slices.Contains(ids, all[inbox].ID) {
			all[inbox] = assignment{ID: ids[free]}
		}
	})
}

func isAssigned(all map[string]assignment, id fsm.CollectorID) bool {
	for _, a := range all {
		if a.ID == id {
			return true
		}
	}
	return false
}

// initialAssignment returns what the collector starts with, given what was stored for its inbox.
func (r *registrar) initialAssignment(stored assignment) assignment {
	next := assignment{ID: cmp.Or(r.cfg.ID, stored.ID), Port: stored.Port, Former: cmp.Or(stored.Former, stored.ID)}
	if next.ID == "" {
		next.ID = r.deriveID()
	}
	if next.Former == next.ID {
		next.Former = ""
	}
	return next
}

// Move says that the inbox of a collector has a new path.
type Move struct {
	Collector fsm.CollectorID
	From, To  string
}

// InboxChange describes a change of the configured inboxes.
type InboxChange struct {
	Before []string // the paths that were in use
	After  []config.Collector
	// OwnerAt returns the collector whose ledger is at a path, or "" if there is none or it is unknown.
	OwnerAt func(path string) fsm.CollectorID
}

// vacatedPaths returns the sorted paths that have an assignment but are not configured.
func vacatedPaths(stored map[string]assignment, configured []config.Collector) []string {
	vacated := maps.Clone(stored)
	for _, c := range configured {
		delete(vacated, c.Spool)
	}
	return slices.Sorted(maps.Keys(vacated))
}

// findMoves pairs the inboxes that have no assignment with vacated paths of the same cluster. It uses
// the strongest evidence first. Inboxes with equal evidence are paired in the order of their paths.
func findMoves(stored map[string]assignment, table fsm.Table, nodeID string, change InboxChange) (moves []Move) {
	vacated := vacatedPaths(stored, change.After)
	if len(vacated) == 0 {
		return nil
	}
	var added []config.Collector
	named := map[fsm.CollectorID]bool{}
	staying := map[fsm.CollectorID]bool{}
	for _, c := range change.After {
		named[c.ID] = true
		if id := stored[c.Spool].ID; id != "" {
			staying[id] = true
		} else {
			added = append(added, c)
		}
	}
	owners := map[string]fsm.CollectorID{}
	for _, c := range added {
		owner := change.OwnerAt(c.Spool)
		if staying[owner] { // an earlier move left this ledger behind, so it says nothing about this change
			owner = ""
		}
		owners[c.Spool] = cmp.Or(c.ID, owner)
	}
	slices.SortFunc(added, func(a, b config.Collector) int { return strings.Compare(a.Spool, b.Spool) })
	mayInherit := func(c config.Collector, id fsm.CollectorID) bool {
		if c.ID != "" || named[id] {
			return c.ID == id
		}
		if listed, ok := table.Collector(id); ok {
			return listed.Cluster == c.Cluster && listed.Node == nodeID
		}
		return httpapi.IsDerivedID(string(c.Cluster), string(id)) // the saved table may be missing or old
	}
	for _, matches := range []func(to, from string) bool{
		func(to, from string) bool { return owners[to] == stored[from].ID },
		func(to, from string) bool { return owners[to] == "" && slices.Contains(change.Before, from) },
		func(to, from string) bool { // the inbox was removed earlier, and senders still queue files for it
			_, listed := table.Collector(stored[from].ID)
			return owners[to] == "" && listed
		},
	} {
		var unpaired []config.Collector
		for _, c := range added {
			i := slices.IndexFunc(vacated, func(from string) bool { return matches(c.Spool, from) && mayInherit(c, stored[from].ID) })
			if i < 0 {
				unpaired = append(unpaired, c)
				continue
			}
			moves = append(moves, Move{Collector: stored[vacated[i]].ID, From: vacated[i], To: c.Spool})
			vacated = slices.Delete(vacated, i, i+1)
		}
		added = unpaired
	}
	return moves
}
