package outbox

import (
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool/outbox/intake"
	"github.com/bucket-relay/bucket-relay/spool/outbox/versions"
)

// Stats describes the unclaimed and the claimed files of an outbox.
type Stats struct {
	intake.Stats // Oldest also covers the queues
	// Claimed is the number of queued files, each counted once. Dead is the number of dead letters.
	Claimed, Dead int
	// Retained is the number of files that have receipts from all their collectors and are kept until they
	// are processed. They are not part of Claimed or Oldest. While only some queues have retained a shared
	// file, the split between Claimed and Retained is an estimate, but their sum is not.
	Retained int
	// Confirmed is a lower bound of Retained.
	Confirmed int
	// Full reports that the disk has no space for the reserve, which claims need on a full disk.
	Full bool
	// Versions describes the cache of delivered versions.
	Versions versions.Usage
	Turnover
}

// Stats returns the current state of the outbox. It never waits for the disk.
func (o *Outbox) Stats() Stats {
	finished := o.turnover.snapshot(0)                               // first, so that no file counts as both retained and finished
	s := Stats{Stats: o.finder.Stats(), Full: o.reserve.used.Load()} // read in the order in which files move, to miss none
	s.Unclaimed += int(o.claims.inProgress.Load())
	if reason := o.sealing.failure.Load(); reason != nil {
		s.Fallbacks = append(s.Fallbacks, "some waiting files are not synced or have no recorded digest ("+*reason+"); check the disk and its free space")
	}
	s.Dead = o.dead.total()
	s.Versions = o.versions.Usage()
	for reason, c := range o.adopter.waitingClaims() {
		s.Waiting[reason] = c
		s.Claimed += c.N
	}
	if o.links.orphans.N > 0 {
		s.Rejected[intake.Orphaned] = o.links.orphans
	}
	if foreign := o.foreign.count(); foreign.N > 0 {
		s.Rejected[intake.Foreign] = foreign
	}
	var links, mostLinks, retainedLinks int
	known := true
	for _, q := range o.Queues() {
		d, delivered := q.counts()
		s.Retained += delivered.Retained - delivered.Shared
		s.Claimed += d.Files - d.Shared
		links += d.Shared
		mostLinks = max(mostLinks, d.Shared)
		retainedLinks += delivered.Shared
		known = known && !d.AtLeast
		if !d.Oldest.IsZero() && (s.Oldest.IsZero() || d.Oldest.Before(s.Oldest)) {
			s.Oldest = d.Oldest
		}
	}
	shared := int(o.bodies.count.Load())
	if known {
		shared = min(shared, links+retainedLinks) // the other bodies belong to dead letters
	}
	s.Confirmed = s.Retained + min(retainedLinks, max(0, shared-links))
	waiting := min(shared, max(mostLinks, shared-retainedLinks))
	s.Claimed += waiting
	s.Retained += shared - waiting
	s.IsCounted = s.IsCounted && known
	s.Turnover = o.turnover.snapshot(s.Claimed + s.Retained)
	s.Finished = finished.Finished
	s.FinishedBytes = finished.FinishedBytes
	return s
}

// maxForeign bounds the number of unknown names in .relay that are remembered.
const maxForeign = 16384

// foreignNames remembers the unknown entries below .relay. It is safe for concurrent use.
type foreignNames struct {
	log *slog.Logger

	mu    sync.Mutex
	names map[string]struct{} // guarded by mu
}

// record records an entry in .relay that the node did not create. The entry stays there.
func (f *foreignNames) record(dir, name string) {
	if strings.HasPrefix(name, ".nfs") || strings.HasPrefix(name, ".fuse_hidden") {
		return // NFS and FUSE keep a removed file under such a name until it is closed
	}
	f.mu.Lock()
	_, known := f.names[name]
	if !known && len(f.names) < maxForeign {
		f.names[name] = struct{}{}
	}
	f.mu.Unlock()
	if !known {
		f.log.Debug("ignoring an unknown file in .relay", "dir", dir, "name", name)
	}
}

func (f *foreignNames) count() intake.Count {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.names) == 0 {
		return intake.Count{}
	}
	return intake.Count{N: len(f.names), Sample: slices.Min(slices.Collect(maps.Keys(f.names)))}
}
