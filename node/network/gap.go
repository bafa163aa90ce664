package network

import (
	"slices"
	"strings"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/membership"
)

const (
	// memberGap is how long a replaced member may take to register a collector again after an
	// older leader has deleted it. It exceeds the limit of retry.Control.
	memberGap = 6 * time.Second
	// clientGap is the same for a client node, whose registration follows the deletion at once.
	clientGap = time.Second
)

// gapFilter hides the gap of a two-step handover, which networks with older members need. It
// withholds a table that lacks a collector whose successor is expected, until the successor
// has registered or its time is up. Not safe for concurrent use.
type gapFilter struct {
	deadlines map[fsm.CollectorID]time.Time // of the collectors that are missing
}

// delay returns how long next must wait before it replaces current, or 0. gap returns the time
// that the successor of a missing collector may take, or 0 if no successor is expected.
func (f *gapFilter) delay(current, next fsm.Table, now time.Time, gap func(fsm.Collector) time.Duration) (wait time.Duration) {
	deadlines := map[fsm.CollectorID]time.Time{}
	if next.Index > current.Index && hasSameRights(next, current) { // a revocation or withdrawal never waits
		for _, c := range missingFrom(next, current) {
			deadline, known := f.deadlines[c.ID]
			if !known {
				deadline = now.Add(gap(c))
			}
			deadlines[c.ID] = deadline
			wait = max(wait, deadline.Sub(now))
		}
	}
	f.deadlines = deadlines
	if wait == 0 {
		f.deadlines = nil
	}
	return wait
}

// hasSameRights reports whether two tables have the same revoked tokens and grants.
func hasSameRights(a, b fsm.Table) bool {
	return slices.Equal(a.Revoked, b.Revoked) && slices.EqualFunc(a.Grants, b.Grants, fsm.Grant.Equal)
}

// missingFrom returns the active collectors of current whose ids are not in next.
func missingFrom(next, current fsm.Table) (missing []fsm.Collector) {
	listed := map[fsm.CollectorID]bool{}
	for _, cluster := range next.Clusters {
		for _, c := range cluster.Collectors {
			listed[c.ID] = true
		}
	}
	for _, cluster := range current.Clusters {
		for _, c := range cluster.Collectors {
			if !listed[c.ID] && c.State != fsm.StateDraining {
				missing = append(missing, c)
			}
		}
	}
	return missing
}

// isReplaying reports whether a member without a table is still applying log entries from before it
// joined. Those tables lack collectors that exist now. The leader enters a member in the catalogue
// when it joins, so that entry marks the end of the history.
func isReplaying(current fsm.Table, view fsm.View, self string) bool {
	return current.Index == 0 && !slices.ContainsFunc(view.Nodes, func(n fsm.Node) bool { return n.ID == self })
}

// expectedGap returns how long the successor of a deleted collector may take to register, or 0 if
// there is no successor. owner is the name of the member that ran the collector.
func expectedGap(c fsm.Collector, owner string, members []membership.Member) time.Duration {
	switch {
	case c.Node == "":
		return 0
	case c.External:
		return clientGap
	case slices.ContainsFunc(members, func(one membership.Member) bool {
		return one.Reachable() && one.NodeID != c.Node && strings.EqualFold(one.Name, owner)
	}):
		return memberGap
	}
	return 0
}
