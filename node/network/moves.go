package network

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/httpapi"
	"github.com/bucket-relay/bucket-relay/node/config"
)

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
