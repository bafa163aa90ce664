package outbox

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"
)

// maxObstacles limits the obstacles that an outbox counts. The dead letters of further obstacles count like any others.
const maxObstacles = 256

// Obstacle sums up the dead letters of one queue that have the same [Reason.Obstacle].
type Obstacle struct {
	Queue, Path string
	Reason      string // of the latest of them
	Files       int
	Bytes       int64
	Largest     int64 // the size of the largest of them, which may have left since; at most Bytes
}

type obstacleKey struct{ queue, path string }

// obstacleCounts follows the dead letters that have an obstacle. It is safe for concurrent use.
type obstacleCounts struct {
	mu    sync.Mutex
	byKey map[obstacleKey]Obstacle
}

// add counts a new dead letter, or a former one if sign is -1.
func (c *obstacleCounts) add(queue string, why Reason, size int64, sign int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := obstacleKey{queue, why.Obstacle}
	o, isKnown := c.byKey[key]
	if why.Obstacle == "" || (!isKnown && len(c.byKey) >= maxObstacles) {
		return
	}
	o.Queue = key.queue
	o.Path = key.path
	o.Files += sign
	o.Bytes += int64(sign) * size
	if sign > 0 {
		o.Reason = why.Reason
		o.Largest = max(o.Largest, size)
	}
	o.Largest = min(o.Largest, o.Bytes)
	if o.Files <= 0 {
		delete(c.byKey, key)
		return
	}
	if c.byKey == nil {
		c.byKey = map[obstacleKey]Obstacle{}
	}
	c.byKey[key] = o
}

// forgetQueue is called for a queue without dead letters. A reason that another program has removed cannot be subtracted.
func (c *obstacleCounts) forgetQueue(queue string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.byKey, func(key obstacleKey, _ Obstacle) bool { return key.queue == queue })
}

// countObstructed records the obstacle of a new dead letter, or of a former one if sign is -1.
func (dl *DeadLetters) countObstructed(queue string, why Reason, size int64, sign int) {
	dl.obstacles.add(queue, why, size, sign)
	dl.candidates.add(queue, why, size, sign)
}

// Obstacles returns the obstacles of the dead letters, sorted by queue and path. It never waits for the disk.
func (dl *DeadLetters) Obstacles() []Obstacle {
	c := &dl.obstacles
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.SortedFunc(maps.Values(c.byKey), func(a, b Obstacle) int {
		return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Path, b.Path))
	})
}

// AwaitsRepair reports whether a dead letter is retried without an operator when its obstacle is gone. In an ordered
// outbox it would arrive out of order, and after Config.MaxAge too late.
func (d Dead) AwaitsRepair() bool {
	if d.Reason.Obstacle == "" {
		return false
	}
	o := d.item.queue.o
	first := d.firstClaim()
	age := max(time.Since(o.ids.claimedAt(first.epoch, first.seq)), time.Since(d.Reason.At))
	isExpired := o.cfg.MaxAge > 0 && age >= o.cfg.MaxAge
	return !o.cfg.Ordered && !isExpired
}

// ObstructedQueues returns the queues that may have candidates for a trial. It never waits for the disk.
func (dl *DeadLetters) ObstructedQueues() []string { return dl.candidates.queues() }

// TrialCandidates returns the dead letter that is cheapest to try for each obstacle of a queue, by the obstacle's path.
// Unlike Obstacles, it omits no obstacle. It may return candidates together with an error. The caller must not modify them.
func (dl *DeadLetters) TrialCandidates(ctx context.Context, queue string) (map[string]Dead, error) {
	if err := dl.calls.enter(); err != nil {
		return nil, err
	}
	defer dl.calls.leave()
	dl.changeMu.Lock()
	defer dl.changeMu.Unlock()
	cached := dl.candidates.get(queue)
	if cached.isValid() {
		return cached.byPath, nil
	}
	letters := dl.trials.letters(queue)
	err := dl.eachIn(ctx, queue, AllDead, func(d Dead) error {
		if d.AwaitsRepair() {
			letters = append(letters, d)
		}
		return nil
	})
	cached.byPath = chooseCandidates(letters)
	if err == nil {
		dl.candidates.put(queue, cached)
	}
	return cached.byPath, err
}

// chooseCandidates returns the smallest file of each obstacle. Only the oldest version of a name qualifies, because an
// inbox that does not replace files names the versions in the order of their arrival.
func chooseCandidates(letters []Dead) map[string]Dead {
	sortByID(letters)
	isSeen := map[string]bool{}
	byPath := map[string]Dead{}
	for _, d := range letters {
		best, hasBest := byPath[d.Reason.Obstacle]
		if !isSeen[d.Name] && (!hasBest || d.Size < best.Size) {
			byPath[d.Reason.Obstacle] = d
		}
		isSeen[d.Name] = true
	}
	return byPath
}

// candidateCache saves each trial from reading all reasons. It is safe for concurrent use.
type candidateCache struct {
	mu      sync.Mutex
	changes uint64
	byQueue map[string]candidates
}

type candidates struct {
	change uint64          // identifies the last invalidation
	byPath map[string]Dead // nil if the dead letters must be listed
}

func (c candidates) isValid() bool {
	for _, d := range c.byPath {
		if !d.AwaitsRepair() {
			return false
		}
	}
	return c.byPath != nil
}

// add is called for a new dead letter, or a former one if sign is -1.
func (c *candidateCache) add(queue string, why Reason, size int64, sign int) {
	best, hasBest := c.get(queue).byPath[why.Obstacle]
	keepsChoice := sign > 0 && hasBest && best.Size <= size
	if why.Obstacle != "" && !keepsChoice {
		c.invalidate(queue)
	}
}

func (c *candidateCache) invalidate(queue string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byQueue == nil {
		c.byQueue = map[string]candidates{}
	}
	c.changes++
	c.byQueue[queue] = candidates{change: c.changes}
}

func (c *candidateCache) get(queue string) candidates {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byQueue[queue]
}

// put stores the result of a listing, unless the dead letters have changed since get.
func (c *candidateCache) put(queue string, listed candidates) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.byQueue[queue].change != listed.change:
	case len(listed.byPath) == 0:
		delete(c.byQueue, queue)
	case listed.change > 0:
		c.byQueue[queue] = listed
	}
}

func (c *candidateCache) queues() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.byQueue))
}
