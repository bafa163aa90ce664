package outbox

import (
	"maps"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
)

// Stats describes the unclaimed and the claimed files of an outbox.
type Stats struct {
	intake.Stats // Oldest also covers the queues
	// Claimed is the number of queued files, each counted once. Dead is the number of dead letters.
	Claimed, Dead int
	// Full reports that the disk has no space for the reserve, which claims need on a full disk.
	Full bool
}

// maxForeign bounds the number of unknown names in .relay that are remembered.
const maxForeign = 16384

// Stats returns the current state of the outbox. It never waits for the disk.
func (o *Outbox) Stats() Stats {
	s := Stats{Stats: o.finder.Stats(), Full: o.reserve.used.Load()} // read in the order in which files move, to miss none
	s.Unclaimed += int(o.counts.claims.Load())
	if reason := o.sealing.failure.Load(); reason != nil {
		s.Fallbacks = append(s.Fallbacks, "some waiting files are not synced or have no recorded digest ("+*reason+"); check the disk and its free space")
	}
	o.registry.mu.Lock()
	for _, n := range o.registry.deadCount {
		s.Dead += n
	}
	for reason, c := range o.registry.v1Waiting {
		s.Waiting[reason+" (claimed)"] = c
		s.Claimed += c.N
	}
	if o.registry.orphans.N > 0 {
		s.Rejected[intake.Orphaned] = o.registry.orphans
	}
	if len(o.registry.foreign) > 0 {
		s.Rejected[intake.Foreign] = intake.Count{N: len(o.registry.foreign), Sample: slices.Min(slices.Collect(maps.Keys(o.registry.foreign)))}
	}
	o.registry.mu.Unlock()
	markers, known := 0, true
	for _, q := range o.Queues() {
		d := q.Depth()
		s.Claimed += d.Files - d.Shared
		markers, known = markers+d.Shared, known && !d.AtLeast
		if !d.Oldest.IsZero() && (s.Oldest.IsZero() || d.Oldest.Before(s.Oldest)) {
			s.Oldest = d.Oldest
		}
	}
	shared := int(o.counts.shared.Load())
	if known {
		shared = min(shared, markers) // the other bodies belong to dead letters
	}
	s.Claimed += shared
	return s
}

// recordForeign records an entry in .relay that the node did not create. The entry stays there.
func (o *Outbox) recordForeign(dir, name string) {
	if strings.HasPrefix(name, ".nfs") || strings.HasPrefix(name, ".fuse_hidden") {
		return // NFS and FUSE keep a removed file under such a name until it is closed
	}
	o.registry.mu.Lock()
	_, known := o.registry.foreign[name]
	if !known && len(o.registry.foreign) < maxForeign {
		o.registry.foreign[name] = struct{}{}
	}
	o.registry.mu.Unlock()
	if !known {
		o.log.Debug("ignoring an unknown file in .relay", "dir", dir, "name", name)
	}
}
