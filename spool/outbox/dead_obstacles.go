package outbox

import (
	"cmp"
	"maps"
	"slices"
	"sync"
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
