package outbox

import (
	"cmp"
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// The time in an id cannot show that a file has exceeded Config.MaxAge: a clock that was weeks behind
// at the claim looks exactly like a file that has waited for weeks. Ages are therefore measured in
// running time, which is the monotonic time for which the outbox has been open, summed over all runs.
//
// An age is too low by at most a 32nd of MaxAge or one second, which is the interval between two age points. A kill
// also loses the time since the last age point.

// agesName is the file in .relay that holds the age points, oldest first:
//
//	1 <epoch, hex> <seq, hex> <running time, milliseconds> <CRC-32C of the fields before it, 8 hex digits>
//
// The last line has epoch 0 and holds the running time when the file was written. The file is replaced
// atomically. Invalid lines are ignored. A lost line only makes files count as younger.
const (
	agesName     = "ages"
	maxAgePoints = 1024
)

// agePoint states that all ids of an epoch up to seq existed at the running time at.
type agePoint struct {
	fileKey
	at time.Duration
}

// ageLog gives lower bounds for the ages of files. It is safe for concurrent use.
type ageLog struct {
	start  time.Time     // when the running time was 0, on this run's monotonic clock
	opened time.Duration // running time at the start of this run
	relay  disk.Dir      // holds the file
	ids    *idAllocator
	log    *slog.Logger

	mu     sync.Mutex
	points []agePoint // guarded by mu; oldest first
}

// init reads the age points. It adds one for each earlier run that has no final age point yet.
func (l *ageLog) init(relay disk.Dir, ids *idAllocator, log *slog.Logger) {
	text, _ := disk.ReadSmall(relay, agesName, 1<<20) // without the file, ages count from now
	for _, p := range parseAgePoints(string(text)) {
		l.opened = max(l.opened, p.at)
		if p.epoch != 0 {
			l.points = append(l.points, p)
		}
	}
	l.start = time.Now().Add(-l.opened)
	l.relay = relay
	l.ids = ids
	l.log = log
	for _, e := range ids.earlier {
		if _, ok := l.find(fileKey{e, math.MaxUint64}); !ok {
			l.points = append(l.points, agePoint{fileKey{e, math.MaxUint64}, l.opened})
		}
	}
}

// agedFrom returns the time from which a file's age counts: the earliest time by which the file is
// known to have been claimed already.
func (l *ageLog) agedFrom(k fileKey) time.Time {
	at, ok := l.find(k)
	switch {
	case ok:
		return l.start.Add(at)
	case k.epoch == l.ids.epoch:
		return time.Now()
	}
	return l.start.Add(l.opened)
}

// find returns the running time of the first age point that covers a file.
func (l *ageLog) find(k fileKey) (at time.Duration, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range l.points {
		if p.epoch == k.epoch && p.seq >= k.seq {
			return p.at, true
		}
	}
	return 0, false
}

// add records that this run has allocated all ids up to seq, and returns the content of the file. Of
// an epoch's age points that are older than maxAge, only the last is needed.
func (l *ageLog) add(seq uint64, maxAge time.Duration) []byte {
	k := fileKey{l.ids.epoch, seq}
	_, covered := l.find(k)
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Since(l.start)
	if !covered && seq >= firstSeq {
		l.points = append(l.points, agePoint{k, now})
	}
	lastExpired := map[uint64]uint64{} // seq by epoch
	for _, p := range l.points {
		if now-p.at >= maxAge {
			lastExpired[p.epoch] = p.seq
		}
	}
	l.points = slices.DeleteFunc(l.points, func(p agePoint) bool { return p.seq < lastExpired[p.epoch] })
	l.points = l.points[max(0, len(l.points)-maxAgePoints):]
	var text []byte
	for _, p := range l.points {
		text = append(text, p.String()...)
	}
	return append(text, agePoint{at: now}.String()...)
}

// String returns the age point's line in the file.
func (p agePoint) String() string {
	line := fmt.Sprintf("1 %x %x %d", p.epoch, p.seq, p.at.Milliseconds())
	return fmt.Sprintf("%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

func parseAgePoints(text string) (points []agePoint) {
	for line := range strings.Lines(text) {
		var p agePoint
		_, err := fmt.Sscanf(line, "1 %x %x %d", &p.epoch, &p.seq, &p.at)
		p.at *= time.Millisecond
		if err == nil && p.String() == line {
			points = append(points, p)
		}
	}
	return points
}

// loop implements [Outbox.AgeLoop].
func (l *ageLog) loop(ctx context.Context, calls *callGate, queues *queueSet) {
	if l.ids.maxAge <= 0 {
		return
	}
	longest := max(l.ids.maxAge/32, time.Second)
	for began := time.Now(); ctx.Err() == nil; {
		// Frequent age points at first let a device that is often switched off accumulate running time.
		await.Sleep(ctx, min(time.Minute+time.Since(began), longest))
		l.storePoint(calls, queues)
	}
}

func (l *ageLog) storePoint(calls *callGate, queues *queueSet) {
	if calls.enter() != nil {
		return
	}
	defer calls.leave()
	if !slices.ContainsFunc(queues.all(), func(q *Queue) bool { return !q.Empty() }) {
		return
	}
	text := l.add(l.ids.lastSeq(), l.ids.maxAge)
	if err := disk.ReplaceFile(l.relay, agesName, text, 0o640); err != nil {
		l.log.Debug("cannot store the ages of queued files; after a restart they count as younger", "err", err)
	}
}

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
