package outbox

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/bucket-relay/bucket-relay/spool"
	"github.com/bucket-relay/bucket-relay/spool/disk"
)

// An id consists of the epoch of the run that allocated it and a seq, which is the time of the
// claim in microseconds, doubled. Ids therefore increase within a run, are ordered by time across
// runs, and give the age of a file. The lowest bit is fixedBit and does not affect the order.
//
// Format version 1 counted seqs from 1. Current seqs start at firstSeq even if the clock shows 1970, so
// the two kinds can be distinguished.
const firstSeq = spool.FirstTimedSeq

// fixedBit is set in the seq of a file that no other collector may take over, as in a cluster of
// mode all.
const fixedBit = 1

// withFixedBit sets fixedBit, unless the id is of format version 1. All bits of such an id count.
func withFixedBit(id spool.ID) spool.ID {
	if id.Seq >= firstSeq {
		id.Seq |= fixedBit
	}
	return id
}

// fileKey identifies a file within an outbox. It is the id without fixedBit.
type fileKey struct{ epoch, seq uint64 }

func keyOf(epoch, seq uint64) fileKey {
	if seq >= firstSeq {
		seq &^= fixedBit
	}
	return fileKey{epoch, seq}
}

// idAllocator allocates the ids of one run. It tracks the pending ids, which are allocated but not yet in
// all their queues. It is safe for concurrent use.
type idAllocator struct {
	spool   spool.SpoolID
	epoch   uint64
	earlier []uint64 // epochs of earlier runs, oldest first
	// closable has the earlier epochs that watermarks may cover.
	closable []uint64
	numbers  runNumbers // of this run and the earlier runs
	opened   time.Time
	maxAge   time.Duration
	now      func() time.Time // the wall clock, which may jump
	relay    disk.Dir         // holds the epochs file

	epochMu       sync.Mutex
	epochRecorded bool // guarded by epochMu: the epoch has been recorded

	mu        sync.Mutex
	last      uint64 // the last allocated seq; always even
	lastPlain uint64 // the last seq that was allocated without an origin
	pending   map[*allocation]struct{}
}

// allocation is an operation that allocates ids and puts files into queues under them.
type allocation struct{ first uint64 } // lower bound of its seqs

func (s *idAllocator) init(id spool.SpoolID, relay disk.Dir, maxAge time.Duration) (err error) {
	var raw [8]byte
	_, _ = rand.Read(raw[:]) // never fails, see crypto/rand
	s.spool = id
	s.epoch = binary.BigEndian.Uint64(raw[:])
	s.maxAge = maxAge
	s.now = time.Now
	s.opened = time.Now()
	s.relay = relay
	s.last = firstSeq - 2
	s.pending = map[*allocation]struct{}{}
	s.earlier, s.numbers, err = readEpochs(relay)
	s.closable = slices.Clone(s.earlier)
	s.numbers.add(s.epoch, s.now())
	return err
}

// keepOpen exempts an earlier run from the watermarks, because it has a file that is in no queue. Only Open may call it.
func (s *idAllocator) keepOpen(epoch uint64) {
	s.closable = slices.DeleteFunc(s.closable, func(other uint64) bool { return other == epoch })
}

// begin starts an allocation. No watermark passes its ids until end is called.
func (s *idAllocator) begin() *allocation {
	s.recordEpoch()
	s.mu.Lock()
	defer s.mu.Unlock()
	d := &allocation{first: s.last + 2}
	s.pending[d] = struct{}{}
	return d
}

// end declares that each id of d is in all its queues or will never be used.
func (s *idAllocator) end(d *allocation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.pending, d)
}

// next allocates an id. It must be called between begin and end.
func (s *idAllocator) next(fixed bool) spool.ID {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.nextLocked(fixed)
	s.lastPlain = s.last
	return id
}

// nextWithOrigin is like next for a file that has an origin. It also returns the last seq from next, which no span of
// origins may cover.
func (s *idAllocator) nextWithOrigin(fixed bool) (id spool.ID, lastPlain uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nextLocked(fixed), s.lastPlain
}

func (s *idAllocator) nextLocked(fixed bool) spool.ID {
	s.last = max(spool.SeqAt(s.now()), s.last+2)
	seq := s.last
	if fixed {
		seq |= fixedBit
	}
	return spool.ID{Spool: s.spool, Epoch: s.epoch, Seq: seq}
}

// lastSeq returns the seq of the last allocated id, without fixedBit.
func (s *idAllocator) lastSeq() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last
}

// watermark returns the highest seq up to which no id is pending.
func (s *idAllocator) watermark() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	low := s.last + 2
	for d := range s.pending {
		low = min(low, d.first)
	}
	return low - 1
}

// runs returns the epochs of the known runs, oldest first. The last is the epoch of this run.
func (s *idAllocator) runs() []uint64 { return append(slices.Clone(s.earlier), s.epoch) }

// before reports whether a has waited longer than b. Files of earlier runs come first, regardless
// of their timestamps.
func (s *idAllocator) before(a, b fileKey) bool {
	aIsEarlier := a.epoch != s.epoch
	bIsEarlier := b.epoch != s.epoch
	if aIsEarlier != bIsEarlier {
		return aIsEarlier
	}
	if a.seq != b.seq {
		return a.seq < b.seq
	}
	return a.epoch < b.epoch
}

// isEarlier reports whether claim a has preceded claim b. The clock decides unless both runs have numbers.
func (s *idAllocator) isEarlier(a, b fileKey) bool {
	runA, runB := s.numbers[a.epoch], s.numbers[b.epoch]
	if runA == 0 || runB == 0 || runA == runB {
		return a.seq < b.seq
	}
	return runA < runB
}

// maxExtraAge is the amount by which a file's age may plausibly exceed Config.MaxAge. A greater age
// means that the clock was wrong when the file was claimed.
const maxExtraAge = 365 * 24 * time.Hour

// claimedAt estimates from an id when its file was claimed. A file of this run cannot be older than
// the run, measured on the monotonic clock. A file of an earlier run counts from the start of this
// run if its time is in the future or implausibly old.
func (s *idAllocator) claimedAt(epoch, seq uint64) time.Time {
	age := s.now().Sub(spool.TimeOfSeq(seq))
	run := time.Since(s.opened)
	limit := s.maxAge + maxExtraAge
	if s.maxAge == 0 {
		limit = 10 * maxExtraAge
	}
	switch {
	case epoch == s.epoch:
		age = min(max(age, 0), run)
	case seq < firstSeq || age < 0 || age > limit:
		age = run
	}
	return time.Now().Add(-age)
}

// Watermarks returns a watermark for each epoch that may still matter to the queue's collector. All
// files up to a watermark are settled for that collector: they were delivered and durably removed,
// or moved elsewhere. Files that enter the queue later have higher ids.
//
// The watermark of this run comes last. Watermarks of earlier runs are included only if earlier is set.
// closed reports that the watermarks permanently close all earlier runs.
func (q *Queue) Watermarks(earlier bool) (watermarks []spool.Watermark, closed bool) {
	settled := q.o.ids.watermark() // read before the queue, so that later files have higher ids
	earlierSeq, currentSeq := q.lowestSeqs()
	if earlier {
		watermarks, closed = q.o.ids.earlierWatermarks(earlierSeq)
	}
	if currentSeq > 0 {
		settled = min(settled, currentSeq-1)
	}
	if settled >= firstSeq {
		watermarks = append(watermarks, spool.Watermark{Epoch: q.o.ids.epoch, Seq: settled})
	}
	return watermarks, closed
}

// earlierWatermarks returns the watermarks of earlier runs for a queue whose lowest seq from those runs
// is oldest. If oldest is 0, the queue has no such files, and all earlier runs are closed.
func (s *idAllocator) earlierWatermarks(oldest uint64) (watermarks []spool.Watermark, closed bool) {
	if oldest == 1 {
		return nil, false
	}
	last := uint64(spool.Closed)
	if oldest > 0 {
		last = oldest - 1
	}
	watermarks = make([]spool.Watermark, 0, len(s.closable)+1)
	for _, epoch := range s.closable {
		watermarks = append(watermarks, spool.Watermark{Epoch: epoch, Seq: last})
	}
	return watermarks, oldest == 0
}

// lowestSeqs returns the queue's lowest seq from earlier runs and from this run, or 0 where there is
// none. Until the directory has been scanned completely, earlier is 1.
func (q *Queue) lowestSeqs() (earlier, current uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	lowest := q.lowestWaitingLocked()
	q.retained.oldest(func(k fileKey) { lowest.add(diskFile{fileKey: k}, k.epoch == q.o.ids.epoch) })
	return lowest.earlierSeq, lowest.currentSeq
}

// lowestWaitingLocked is lowestSeqs without the retained files. Only the seqs of the result are valid.
func (q *Queue) lowestWaitingLocked() diskBacklog {
	lowest := q.onDisk
	if !q.scanned {
		lowest.earlierSeq = 1
	}
	count := func(k fileKey) { lowest.add(diskFile{fileKey: k}, k.epoch == q.o.ids.epoch) }
	for k := range q.dequeued {
		count(k)
	}
	for k := range q.incoming {
		count(k)
	}
	if len(q.loaded) > 0 { // sorted, with earlier runs first
		count(q.loaded[0].fileKey)
		i, _ := slices.BinarySearchFunc(q.loaded, q.o.ids.epoch, func(w queueEntry, epoch uint64) int {
			if w.epoch == epoch {
				return 1
			}
			return -1
		})
		if i < len(q.loaded) {
			count(q.loaded[i].fileKey)
		}
	}
	return lowest
}

// epochsName is the file in .relay that lists the epochs of earlier runs, so that watermarks can
// close those runs at the collectors. It has two kinds of line:
//
//	1 <epoch, 16 hex digits> <CRC-32C of the two fields before it, 8 hex digits>
//	2 <epoch> <number of the run, hex> <CRC-32C>
//
// The last keptEpochs runs have both, oldest first. An older run keeps its number while any file waits, because the
// number is part of that file's position. The file is replaced atomically. Invalid lines are ignored. A lost line only makes
// collectors keep their ledger entries longer, and order the versions of that run by time.
const (
	epochsName = "epochs"
	keptEpochs = 64
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// recordEpoch records the epoch of this run before its first id is allocated. A run without ids needs
// no record. A failure does not stop deliveries; collectors only keep their ledger entries longer
// than necessary.
func (s *idAllocator) recordEpoch() {
	s.epochMu.Lock()
	defer s.epochMu.Unlock()
	if !s.epochRecorded {
		text := s.numbers.appendLines(formatEpochs(lastEpochs(s.runs())))
		s.epochRecorded = disk.ReplaceFile(s.relay, epochsName, text, 0o640) == nil
	}
}

// forgetOldNumbers keeps only the numbers of the last runs. Only Open may call it, and only if no file waits.
func (s *idAllocator) forgetOldNumbers() {
	runs := s.runs()
	maps.DeleteFunc(s.numbers, func(epoch, _ uint64) bool { return !slices.Contains(runs, epoch) })
}

func lastEpochs(epochs []uint64) []uint64 { return epochs[max(0, len(epochs)-keptEpochs):] }

func formatEpochs(epochs []uint64) []byte {
	var b []byte
	for _, epoch := range epochs {
		line := fmt.Sprintf("1 %016x", epoch)
		b = fmt.Appendf(b, "%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
	}
	return b
}

func readEpochs(relay disk.Dir) ([]uint64, runNumbers, error) {
	text, err := disk.ReadSmall(relay, epochsName, maxRecordBytes)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, runNumbers{}, err
	}
	return parseEpochs(string(text)), parseRunNumbers(string(text)), nil
}

func parseEpochs(text string) []uint64 {
	var out []uint64
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		if len(line) != len("1 0123456789abcdef 01234567") {
			continue
		}
		epoch, err := strconv.ParseUint(line[2:18], 16, 64)
		if err == nil && string(formatEpochs([]uint64{epoch})) == line+"\n" {
			out = append(out, epoch)
		}
	}
	return lastEpochs(out)
}

// runNumbers maps epochs to the values of [spool.Position.Run]. A run of version 0.6.0 or earlier has no number.
type runNumbers map[uint64]uint64

// add numbers a new run. The clock keeps the numbers rising if the file of epochs is lost or restored from a backup.
func (n runNumbers) add(epoch uint64, now time.Time) {
	next := uint64(max(1, now.Unix()))
	for _, number := range n {
		next = max(next, number+1)
	}
	n[epoch] = next
}

// appendLines appends the lines of all runs, oldest first.
func (n runNumbers) appendLines(b []byte) []byte {
	for _, epoch := range slices.SortedFunc(maps.Keys(n), func(a, b uint64) int { return cmp.Compare(n[a], n[b]) }) {
		b = append(b, formatRunNumber(epoch, n[epoch])...)
	}
	return b
}

func formatRunNumber(epoch, number uint64) string {
	line := fmt.Sprintf("2 %016x %x", epoch, number)
	return fmt.Sprintf("%s %08x\n", line, crc32.Checksum([]byte(line), castagnoli))
}

func parseRunNumbers(text string) runNumbers {
	numbers := runNumbers{}
	for line := range strings.Lines(text) {
		var epoch, number uint64
		if _, err := fmt.Sscanf(line, "2 %x %x", &epoch, &number); err == nil && formatRunNumber(epoch, number) == line {
			numbers[epoch] = number
		}
	}
	return numbers
}
