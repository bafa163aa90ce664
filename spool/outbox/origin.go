package outbox

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The age of a file follows from its id, and a move gives the file a new id. The outbox therefore remembers the origin of
// a moved file, which is the id from which its age counts. Files that move together get consecutive ids and are usually
// of a similar age, so one span of ids stands for many files. An age is kept to within a second or 1 %, and a kill
// loses the spans of the last second.
//
// The new id cannot hold the age, because it must exceed the watermarks. A record for each file would slow every
// delivery of mode one, whose files all move once.

// originsName is the file in .relay that holds the spans. Each id is <epoch>.<seq>, as in a queue:
//
//	1 <queue> <first id> <last id> <claimed id> <aged id> <CRC-32C of the fields before it, 8 hex digits>
//
// The file is replaced atomically. Invalid lines are ignored. A lost line only makes files count from their move.
const originsName = "origins"

const (
	// agePrecision is the least error that the age of a moved file may have. A younger file needs no origin, so the moves
	// of an outbox without a backlog cost nothing.
	agePrecision = time.Second
	// ageShare is the part of its age by which a file may differ from the first file of its span.
	ageShare = 100
	// originsDelay is how long a change waits to be stored. Most moved files are delivered by then.
	originsDelay = time.Second
	// maxSpans bounds the spans of one queue and run. Beyond it, some files in the middle of the queue count from their move.
	maxSpans = 4096
)

// origin has the ids from which the ages of a file count.
type origin struct {
	claimed fileKey // for Item.Since
	aged    fileKey // for Item.AgedFrom; zero if that counts from the file's own id, as after a retry
}

// span gives the origin of the files with the seqs from first to last.
type span struct {
	first, last uint64
	origin
}

// spanGroup identifies the spans of the ids of one run in one queue.
type spanGroup struct {
	queue string
	epoch uint64
}

// originStore holds the origins of moved files. It is safe for concurrent use, and only save waits for the disk.
// Lock order: Queue.mu, then mu, then idAllocator.mu.
type originStore struct {
	relay   disk.Dir // holds the file
	ids     *idAllocator
	log     *slog.Logger
	changed chan struct{} // capacity 1

	saveMu sync.Mutex
	stored string // guarded by saveMu: the content of the file

	mu      sync.Mutex
	spans   map[spanGroup][]span // guarded by mu, like isDirty; sorted and disjoint
	isDirty bool
}

func (s *originStore) init(relay disk.Dir, ids *idAllocator, log *slog.Logger) {
	text, _ := disk.ReadSmall(relay, originsName, 64<<20) // without the file, ages count from the moves
	s.relay = relay
	s.ids = ids
	s.log = log
	s.changed = make(chan struct{}, 1)
	s.stored = string(text)
	s.spans = parseSpans(string(text))
}

// of returns the origin of a file in a queue. Neither id of the result is zero.
func (s *originStore) of(queue string, k fileKey) origin {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ofLocked(queue, k)
}

func (s *originStore) ofLocked(queue string, k fileKey) origin {
	spans := s.spans[spanGroup{queue, k.epoch}]
	i, _ := slices.BinarySearchFunc(spans, k.seq, func(sp span, seq uint64) int { return cmp.Compare(sp.last, seq) })
	if i == len(spans) || spans[i].first > k.seq {
		return origin{k, k}
	}
	return origin{spans[i].claimed, cmp.Or(spans[i].aged, k)}
}

// oldestLocked returns the earliest claim among first and the files of q. The caller must hold q.mu.
func (s *originStore) oldestLocked(q *Queue, first fileKey) fileKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	consider := func(claimed fileKey) {
		if s.ids.before(claimed, first) {
			first = claimed
		}
	}
	for group, spans := range s.spans {
		if group.queue != q.name {
			continue
		}
		lowestOnDisk := q.onDisk.earlierSeq
		if group.epoch == s.ids.epoch {
			lowestOnDisk = q.onDisk.currentSeq
		}
		for _, sp := range spans {
			i, _ := slices.BinarySearchFunc(q.loaded, fileKey{group.epoch, sp.first}, q.compare)
			isLoaded := i < len(q.loaded) && q.loaded[i].epoch == group.epoch && q.loaded[i].seq <= sp.last
			if isOnDisk := lowestOnDisk > 0 && lowestOnDisk <= sp.last; isLoaded || isOnDisk {
				consider(sp.claimed)
			}
		}
	}
	for k := range q.dequeued {
		consider(s.ofLocked(q.name, k).claimed)
	}
	return first
}

// nextID allocates the id under which an item moves to the given queues, and records the item's origin for that id.
func (s *originStore) nextID(it Item, fixed bool, queues ...string) spool.ID {
	from := origin{claimed: it.firstClaim}
	if it.queue.kind != deadLetters {
		from = s.of(it.queue.name, it.key())
	}
	age := time.Since(s.ids.claimedAt(from.claimed.epoch, from.claimed.seq))
	if age < agePrecision {
		return s.ids.next(fixed)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	id, lastPlain := s.ids.nextWithOrigin(fixed)
	seq := keyOf(id.Epoch, id.Seq).seq
	for _, queue := range queues {
		group := spanGroup{queue, id.Epoch}
		spans := s.spans[group]
		if n := len(spans); n > 0 {
			newest := &spans[n-1]
			isAdjacent := newest.last > lastPlain // no file without an origin has an id between the span and seq
			if isAdjacent && newest.resembles(from, max(agePrecision, age/ageShare)) {
				newest.last = seq
				newest.aged.seq = max(newest.aged.seq, from.aged.seq) // no file expires early
				continue
			}
		}
		if len(spans) >= maxSpans {
			spans = slices.Delete(spans, maxSpans/2, maxSpans*3/4)
		}
		s.spans[group] = append(spans, span{seq, seq, from})
	}
	s.isDirty = true
	await.Signal(s.changed)
	return id
}

// resembles reports whether both ids of another origin are of the same runs as the ids of o, and within tolerance of them.
func (o origin) resembles(other origin, tolerance time.Duration) bool {
	isNear := func(a, b fileKey) bool {
		return a.epoch == b.epoch && max(a.seq, b.seq)-min(a.seq, b.seq) <= 2*uint64(tolerance.Microseconds())
	}
	return isNear(o.claimed, other.claimed) && isNear(o.aged, other.aged)
}

// loop stores the spans shortly after each change, until ctx ends.
func (s *originStore) loop(ctx context.Context, calls *callGate, queues *queueSet) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		}
		if !await.Sleep(ctx, originsDelay) {
			return
		}
		if calls.enter() == nil {
			s.save(queues)
			calls.leave()
		}
	}
}

// save discards the spans whose files have left, and stores the others if there was a move since the last save. A failure
// stops nothing, because a move may be the remedy for a full disk.
func (s *originStore) save(queues *queueSet) {
	s.saveMu.Lock()
	defer s.saveMu.Unlock()
	s.mu.Lock()
	isDirty := s.isDirty
	groups := slices.Collect(maps.Keys(s.spans))
	s.isDirty = false
	s.mu.Unlock()
	if !isDirty {
		return
	}
	slices.SortFunc(groups, func(a, b spanGroup) int { return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.epoch, b.epoch)) })
	var text strings.Builder
	for _, group := range groups {
		for _, sp := range s.prune(group, queues.lookup(group.queue)) {
			text.WriteString(formatSpan(group, sp))
		}
	}
	if text.String() == s.stored {
		return
	}
	if err := disk.ReplaceFile(s.relay, originsName, []byte(text.String()), 0o640); err != nil {
		s.log.Debug("cannot store the ages of moved files; after a restart they count from their move", "err", err)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.isDirty = true // Close tries again
		return
	}
	s.stored = text.String()
}

// prune discards the spans of a group that are below all files of its queue, and returns a copy of the others. q is nil
// if the queue does not exist.
func (s *originStore) prune(group spanGroup, q *Queue) []span {
	settled := s.ids.watermark() // read before the queue, so that later files have higher ids
	var earlier, current uint64
	if q != nil {
		earlier, current = q.lowestSeqs()
	}
	lowest := min(settled+1, cmp.Or(current, settled+1))
	if group.epoch != s.ids.epoch {
		lowest = cmp.Or(earlier, uint64(spool.Closed))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	spans := slices.DeleteFunc(s.spans[group], func(sp span) bool { return sp.last < lowest })
	s.spans[group] = spans
	if len(spans) == 0 {
		delete(s.spans, group)
	}
	return slices.Clone(spans)
}

func formatSpan(group spanGroup, sp span) string {
	line := fmt.Sprintf("1 %s %016x.%x %016[2]x.%[4]x %016x.%x %016x.%x", group.queue, group.epoch, sp.first, sp.last,
		sp.claimed.epoch, sp.claimed.seq, sp.aged.epoch, sp.aged.seq)
	return fmt.Sprintf("%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

func parseSpans(text string) map[spanGroup][]span {
	all := map[spanGroup][]span{}
	for line := range strings.Lines(text) {
		var group spanGroup
		var sp span
		_, err := fmt.Sscanf(line, "1 %s %x.%x %x.%x %x.%x %x.%x", &group.queue, &group.epoch, &sp.first, &group.epoch, &sp.last,
			&sp.claimed.epoch, &sp.claimed.seq, &sp.aged.epoch, &sp.aged.seq)
		if err == nil && formatSpan(group, sp) == line {
			all[group] = append(all[group], sp)
		}
	}
	return all
}
