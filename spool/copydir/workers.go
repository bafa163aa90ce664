package copydir

import "github.com/bucket-relay/bucket-relay/spool/outbox"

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
