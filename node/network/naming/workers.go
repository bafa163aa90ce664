package naming

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/await"
)

// This file forgets the workers of the command work, of which a pool may see any number.

// isWorkerName reports whether a name belongs to a worker. It needs no grant, which a client node's table lacks.
func isWorkerName(name, nodeID string) bool {
	return strings.HasSuffix(name, fsm.WorkerName("", nodeID))
}

// workerExpiry passes the time of [Book.ForgetWorkers] to [Book.Loop].
type workerExpiry struct {
	leftBefore atomic.Pointer[time.Time] // nil if Loop has nothing to forget
	changed    chan struct{}             // capacity 1
}

// ForgetWorkers makes Loop forget the workers that left before a time. Call it when the history no longer reaches that
// time. It does not block.
func (b *Book) ForgetWorkers(leftBefore time.Time) {
	b.expiry.leftBefore.Store(&leftBefore)
	await.Signal(b.expiry.changed)
}

// forgetExpiredWorkers keeps the workers that were listed at the time now, even if the clock has been set back.
func (b *Book) forgetExpiredWorkers(now time.Time) error {
	leftBefore := b.expiry.leftBefore.Swap(nil)
	if leftBefore == nil {
		return nil
	}
	limitMS := min(leftBefore.UnixMilli(), now.UnixMilli())
	b.nodes.forgetWorkers(limitMS)
	return b.former.Change(func(all map[string]FormerCollector) {
		maps.DeleteFunc(all, func(_ string, c FormerCollector) bool { return c.IsWorker && c.LeftMS < limitMS })
	})
}

// recordListedWorkers records that the workers of a table were listed until now. It causes no write of its own.
func (ns *nodeNames) recordListedWorkers(table fsm.Table, now time.Time) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for _, cluster := range table.Clusters {
		for _, c := range cluster.Collectors {
			if name := ns.byID[c.Node].Name; isWorkerName(name, c.Node) {
				ns.byID[c.Node] = nodeName{Name: name, SeenMS: now.UnixMilli()}
				ns.isDirty = true
			}
		}
	}
}

// forgetWorkers removes the names of the workers that were last listed before a time.
func (ns *nodeNames) forgetWorkers(limitMS int64) {
	ns.mu.Lock()
	defer ns.mu.Unlock()
	for id, n := range ns.byID {
		if isWorkerName(n.Name, id) && n.SeenMS < limitMS {
			delete(ns.byID, id)
			ns.isDirty = true
			await.Signal(ns.unsaved)
		}
	}
}

// age decides when a full index drops a record.
type age struct {
	isWorker bool
	lastMS   int64 // when the record's subject was last listed
}

// compare puts workers first, and then the older record.
func (a age) compare(b age) int {
	switch {
	case a.isWorker == b.isWorker:
		return cmp.Compare(a.lastMS, b.lastMS)
	case a.isWorker:
		return -1
	}
	return 1
}

// evict removes the records beyond a limit, in the order of [age.compare].
func evict[E any](records map[string]E, limit int, ageOf func(id string, record E) age) {
	excess := len(records) - limit
	if excess <= 0 {
		return
	}
	ages := make(map[string]age, len(records))
	for id, record := range records {
		ages[id] = ageOf(id, record)
	}
	ids := slices.SortedFunc(maps.Keys(ages), func(a, b string) int { return ages[a].compare(ages[b]) })
	for _, id := range ids[:excess] {
		delete(records, id)
	}
}
