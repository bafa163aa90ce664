package outbox

import (
	"io/fs"
	"log/slog"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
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
	for reason, c := range o.unconverted.waiting {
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

// CountHeld returns the known number of queued, retained and dead files by the name of their queue. The name of a
// cluster's unassigned queue stands for all queues of the cluster. It never waits for the disk.
func (o *Outbox) CountHeld() map[string]int {
	held := map[string]int{}
	for _, q := range o.Queues() {
		depth, delivered := q.counts()
		addWithUnassigned(held, q.name, depth.Files+delivered.Retained)
	}
	for queue, n := range o.dead.countsByQueue() {
		addWithUnassigned(held, queue, n)
	}
	return held
}

// CountDead is like CountHeld, but counts only the dead letters.
func (o *Outbox) CountDead() map[string]int {
	dead := map[string]int{}
	for queue, n := range o.dead.countsByQueue() {
		addWithUnassigned(dead, queue, n)
	}
	return dead
}

func addWithUnassigned(counts map[string]int, queue string, n int) {
	counts[queue] += n
	if cluster, collector, _ := CutQueueName(queue); collector != "" {
		counts[QueueName(cluster, "")] += n
	}
}

// EachHeld calls visit with the size of each file that CountHeld counts for a queue. It reads the directories.
func (o *Outbox) EachHeld(queue string, visit func(size int64, isDead bool)) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	for _, q := range slices.Concat(o.queues.selectedBy(queue), o.dead.dirs.selectedBy(queue)) {
		if err := disk.Each(q.dir, func(e disk.Entry) error { return o.visitHeld(q, e, visit) }); err != nil {
			return err
		}
	}
	return nil
}

func (o *Outbox) visitHeld(q *Queue, e disk.Entry, visit func(size int64, isDead bool)) error {
	if _, _, _, isFile := spool.CutFileName(e.Name); !isFile {
		return nil
	}
	st, err := o.statContent(q, e.Name)
	if err != nil {
		return ignoreNotExist(err) // it may have been delivered meanwhile
	}
	visit(st.Size, q.kind == deadLetters)
	return nil
}

// statContent returns the metadata of a queue's entry, or of its body if the entry is a queue link.
func (o *Outbox) statContent(q *Queue, entry string) (disk.Stat, error) {
	st, err := q.dir.Stat(entry)
	if err != nil || st.Mode&fs.ModeSymlink == 0 {
		return st, err
	}
	target, err := q.dir.Readlink(entry)
	if err != nil {
		return disk.Stat{}, err
	}
	return o.bodies.dir.Stat(path.Base(target))
}

// EachUnconfirmed calls visit for the files of a queue that have no receipt, including its dead letters.
// The name of an unassigned queue stands for all queues of the cluster. It reads the directories, and delays moves
// meanwhile so that it misses no file.
func (o *Outbox) EachUnconfirmed(queue string, visit func(name string, isDead bool)) error {
	if err := o.calls.enter(); err != nil {
		return err
	}
	defer o.calls.leave()
	o.mover.renaming.Lock()
	defer o.mover.renaming.Unlock()
	for _, set := range []*queueSet{o.queues, o.dead.dirs} { // a file can still become a dead letter
		for _, q := range set.selectedBy(queue) {
			err := disk.Each(q.dir, func(e disk.Entry) error {
				if w, name, isFile := parseNamedEntry(e); isFile && !q.retains(w.fileKey) {
					visit(name, q.kind == deadLetters)
				}
				return nil
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// selectedBy returns the queue with a name, or all queues of the cluster for the name of an unassigned queue.
func (s *queueSet) selectedBy(name string) []*Queue {
	if _, collector, _ := CutQueueName(name); collector == "" {
		return slices.DeleteFunc(slices.Clone(s.all()), func(q *Queue) bool { return !strings.HasPrefix(q.name, name) })
	}
	if q := s.lookup(name); q != nil {
		return []*Queue{q}
	}
	return nil
}
