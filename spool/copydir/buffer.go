package copydir

import (
	"errors"
	"slices"
	"time"

	"github.com/bucket-relay/bucket-relay/spool/copydir/ledger"
	"github.com/bucket-relay/bucket-relay/spool/disk"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

const (
	// minCost is the least that a file counts towards the buffer, which therefore also bounds the inodes.
	minCost = 64 << 10
	// measurePause is the time after which a buffer is measured again although only a few files have left it.
	measurePause = 10 * time.Second
	// scarceShare shrinks all buffers by this factor while less than this fraction of the disk is free.
	scarceShare = 16
)

var errNoSpace = errors.New("cannot be copied: the outbox's disk has too little free space")

// usage is an upper bound of the space that the outbox holds for a target.
type usage struct {
	bytes    int64
	files    int
	measured time.Time // zero before the first measurement
	// deadBytes is the part of bytes that the dead letters took at the measurement, and deadFiles was their number.
	deadBytes int64
	deadFiles int
}

func (u *usage) add(size int64) {
	u.bytes += max(size, minCost)
	u.files++
}

func (u *usage) remove(size int64) {
	u.bytes = max(0, u.bytes-max(size, minCost))
	u.files = max(0, u.files-1)
}

// isOutdated reports whether enough files have left, failed or been retried to pay for a measurement.
func (u *usage) isOutdated(held, dead int) bool {
	changes := max(u.files-held, dead-u.deadFiles, u.deadFiles-dead)
	return changes > 0 && (changes >= u.files/4 || time.Since(u.measured) >= measurePause)
}

// Hold says why the next file of a target is not copied yet.
type Hold uint8

// The causes of a hold.
const (
	notHeld       Hold = iota
	HeldByWorkers      // the buffer is full of unfinished files, and no worker has a free slot
	HeldByBuffer       // the buffer of any other target is full
	HeldByDisk         // the file fits on the disk only when other files of the target have left
)

// buffers limits the space that the copies for each target take in the outbox.
type buffers struct {
	limit       int64 // in bytes
	outbox      *outbox.Outbox
	ledger      *ledger.Ledger
	pausedSizes func() map[string][]int64 // of the withheld copies, by target
	unwritable  *unwritableDirs
	workers     workerPools

	holds map[ledger.FeedID]Hold // the last results of hasRoom
	usage map[string]*usage      // by target; update adds the target of each feed
}

// update measures the targets that are new or may have room again, and releases their feeds. Otherwise a usage
// only grows, unless withEmptied is set.
func (b *buffers) update(freeSpace func() disk.Space, withEmptied bool) error {
	b.workers.forget()
	held := b.countHeld()
	dead := b.outbox.CountDead()
	space := freeSpace()
	paused := b.pausedSizes()
	for f := range b.ledger.Feeds() {
		u := b.usage[f.Target]
		isEmptied := withEmptied && held[f.Target] == 0
		matters := f.IsFull || f.IsUnlisted || isEmptied
		if u == nil || (matters && u.isOutdated(held[f.Target]+len(paused[f.Target]), dead[f.Target])) {
			if err := b.measure(f.Target, paused[f.Target], dead[f.Target]); err != nil {
				return err
			}
		}
	}
	for f := range b.ledger.Feeds() {
		f.IsFull = f.IsFull && !b.hasRoom(f, space, f.NextSize)
	}
	return nil
}

func (b *buffers) measure(target string, pausedSizes []int64, deadFiles int) error {
	u := &usage{measured: time.Now(), deadFiles: deadFiles}
	err := b.outbox.EachHeld(target, func(size int64, isDead bool) {
		u.add(size)
		if isDead {
			u.deadBytes += max(size, minCost)
		}
	})
	if err != nil {
		return err
	}
	for _, size := range pausedSizes {
		u.add(size)
	}
	b.usage[target] = u
	return nil
}

// countHeld returns the number of files that the outbox has for each target.
func (b *buffers) countHeld() map[string]int { return b.outbox.CountHeld() }

func (b *buffers) usageOf(target string) usage { return *b.usage[target] }

// add counts a new copy for its targets.
func (b *buffers) add(targets []string, size int64) {
	for _, target := range targets {
		b.usage[target].add(size)
		b.workers.staged[target]++
	}
}

// remove undoes add for a copy that will not be queued.
func (b *buffers) remove(targets []string, size int64) {
	for _, target := range targets {
		b.usage[target].remove(size)
	}
}

// hasRoom reports whether a feed may take a file, and otherwise remembers why not.
func (b *buffers) hasRoom(f *ledger.Feed, space disk.Space, size int64) bool {
	b.holds[f.FeedID] = b.holdOf(f, space, size)
	return b.holds[f.FeedID] == notHeld
}

// holdOf returns what keeps a feed from taking a file. Urgent files have a second buffer. A file that does not fit on the
// disk waits for the target's other files to leave. In a pool of workers, failed files do not count, and a free slot gets
// a file although the buffer is full.
func (b *buffers) holdOf(f *ledger.Feed, space disk.Space, size int64) Hold {
	limit, u := b.limit, b.usage[f.Target]
	if space.FreeBytes < space.TotalBytes/scarceShare {
		limit /= scarceShare
	}
	spare := b.unwritable.spareBytes(f.Target, limit)
	pool, hasWorkers := b.workers.of(f.Target)
	if hasWorkers {
		spare = u.deadBytes + pool.failed.bytes
	}
	used := max(0, u.bytes-spare)
	if f.Lane.Base() == ledger.LaneUrgent {
		used /= 2
	}
	isFull := used > 0 && used >= limit
	mayFitLater := used > 0 && !fits(space, size) && size < space.FreeBytes+used
	switch {
	case isFull && !hasWorkers:
		return HeldByBuffer
	case isFull && pool.freeSlots <= 0:
		return HeldByWorkers
	case mayFitLater:
		return HeldByDisk
	}
	return notHeld
}

// mayHaveRoom reports whether update would measure a full buffer again, or would find another hold for a pool of workers.
func (b *buffers) mayHaveRoom(freeSpace func() disk.Space) bool {
	b.workers.forget()
	held := b.countHeld()
	dead := b.outbox.CountDead()
	paused := b.pausedSizes()
	for f := range b.ledger.Feeds() {
		if !f.IsFull {
			continue
		}
		if b.usage[f.Target].isOutdated(held[f.Target]+len(paused[f.Target]), dead[f.Target]) {
			return true
		}
		if _, hasWorkers := b.workers.of(f.Target); hasWorkers && b.holdOf(f, freeSpace(), f.NextSize) != b.holds[f.FeedID] {
			return true
		}
	}
	return false
}

// hasShrunk reports whether files have left a buffer since it was measured.
func (b *buffers) hasShrunk(target string) bool {
	return b.countHeld()[target]+len(b.pausedSizes()[target]) < b.usage[target].files
}

// isFull reports whether new files wait for the buffer of a target.
func (b *buffers) isFull(target string) bool {
	return slices.ContainsFunc(ledger.PermanentLanes(), func(l ledger.Lane) bool {
		f := b.ledger.Feed(target, l)
		return f != nil && f.IsFull
	})
}

func (b *buffers) fullTargets() (targets []string) {
	for f := range b.ledger.Feeds() {
		if f.IsFull {
			targets = append(targets, f.Target)
		}
	}
	return targets
}

// gravestHold returns the last cause, in the order of the constants, for which a feed waits.
func (b *buffers) gravestHold() (hold Hold) {
	for f := range b.ledger.Feeds() {
		if f.IsFull {
			hold = max(hold, b.holds[f.FeedID])
		}
	}
	return hold
}

// fits leaves twice the reserve, so that an inbox on the same disk keeps working.
func fits(space disk.Space, size int64) bool { return space.Shortage(2*space.Reserve(), size) == "" }

// workerPools reports to the buffers what the workers of a cluster can take. It asks at most once between two calls of forget.
type workerPools struct {
	freeSlots  func(cluster string) int
	eachFailed func(cluster string, visit func(size int64)) (hasWorkers bool)

	known  map[string]*workerPool // by target; nil if the target is no pool of workers
	staged map[string]int         // the copies since forget, by target; the free slots may not reflect them yet
}

// workerPool is the state of a cluster's workers.
type workerPool struct {
	freeSlots int
	failed    usage // the retained files that are dead letters at a worker
}

// forget makes the next calls ask again.
func (w *workerPools) forget() {
	w.known = map[string]*workerPool{}
	w.staged = map[string]int{}
}

// of returns the workers of a target. ok is false unless the target is the unassigned queue of a pool of workers.
func (w *workerPools) of(target string) (_ workerPool, ok bool) {
	cluster, collector, _ := outbox.CutQueueName(target)
	if collector != "" || w.freeSlots == nil {
		return workerPool{}, false
	}
	if _, isKnown := w.known[target]; !isKnown {
		w.known[target] = w.ask(cluster)
	}
	if w.known[target] == nil {
		return workerPool{}, false
	}
	pool := *w.known[target]
	pool.freeSlots -= w.staged[target]
	return pool, true
}

func (w *workerPools) ask(cluster string) *workerPool {
	var pool workerPool
	if hasWorkers := w.eachFailed(cluster, pool.failed.add); !hasWorkers {
		return nil
	}
	pool.freeSlots = w.freeSlots(cluster)
	return &pool
}
