package restored

import (
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file decides when a hold starts.

// Follow starts a hold if the member has entered a generation, and ends it at once in a network without sites. Call it
// before files are routed by a table. It does not block.
func (h *Hold) Follow(table fsm.Table) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.followLocked(table)
}

// BeforeForeignTable starts a hold if a table of another network has sites. Call it before that table is installed,
// because an adoption restores its snapshot before it starts a generation. It waits for the disk.
func (h *Hold) BeforeForeignTable(table fsm.Table) {
	if !hasSites(table) {
		return
	}
	h.mu.Lock()
	h.generation = h.cfg.Generation()
	h.startLocked()
	h.record.LacksSites = false
	h.mu.Unlock()
	h.save()
}

func (h *Hold) followLocked(table fsm.Table) {
	h.enterGenerationLocked()
	if h.record.HasEnded || !h.record.LacksSites {
		return
	}
	h.record.LacksSites = !hasSites(table)
	if h.record.LacksSites && table.Index >= h.record.Generation {
		h.endLocked(table.Index, time.Now())
	}
}

// enterGenerationLocked starts a hold if the member's generation has changed while it runs. A member that joins an old
// generation holds nothing, because the sites have had their time.
func (h *Hold) enterGenerationLocked() {
	generation := h.cfg.Generation()
	if generation == h.generation {
		return
	}
	h.generation = generation
	if time.Since(startOf(generation)) < awaitTime {
		h.startLocked()
	}
}

// startLocked replaces the record. The open gaps of an earlier hold stay, with the start of their period.
func (h *Hold) startLocked() {
	next := record{
		Version:    recordVersion,
		Generation: h.generation,
		Started:    time.Now().UTC().Truncate(time.Second),
		LacksSites: true,
		Awaited:    map[string]awaitedInbox{},
		Gaps:       map[fsm.CollectorID]gap{},
	}
	if len(h.record.Gaps) > 0 {
		next.Started = h.record.Started
		next.Gaps = h.record.Gaps
	}
	h.record = next
	h.unadopted = nil
	h.reportBy = time.Time{}
	h.endIndex = 0
	await.Signal(h.wake)
}

// startOf returns when a generation was created. Its number is that time in microseconds.
func startOf(generation uint64) time.Time { return time.UnixMicro(int64(generation)) }

// hasSites reports whether a table has a valid invitation, or an inbox that belongs to no member.
func hasSites(table fsm.Table) bool {
	for _, cluster := range table.Clusters {
		if slices.ContainsFunc(cluster.Collectors, func(c fsm.Collector) bool { return c.External }) {
			return true
		}
	}
	return slices.ContainsFunc(table.Grants, func(g fsm.Grant) bool { return !table.IsRevoked(g.Token) })
}
