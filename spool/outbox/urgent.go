package outbox

import (
	"context"
	"slices"
)

// Priority is not stored. It follows from a file's name whenever the file is claimed, retried or
// found by a scan. A queue keeps its urgent files in memory even if older files are only on disk, up
// to the same number as normal files. It counts the other urgent files, and scans the directory for
// them when those in memory have left.

func (q *Queue) isUrgent(name string) bool {
	urgent := q.o.urgent.Load()
	return urgent != nil && (*urgent)(name)
}

// HasUrgent reports whether DequeueUrgent may find a file. It never waits for the disk.
func (q *Queue) HasUrgent() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent > 0 || q.onDisk.urgent > 0
}

// DequeueUrgent is like Dequeue, but dequeues only urgent files. It finds the files of earlier runs
// only after the first Dequeue.
func (q *Queue) DequeueUrgent(ctx context.Context, n int) ([]Item, error) {
	return q.dequeueWith(ctx, n, q.popUrgent, q.scanForUrgent)
}

// scanForUrgent loads the urgent files that are only on disk, and reports whether it found any. Dequeue
// would not load them while the normal files stay in memory, as they do outside a send window. The
// caller must hold scanMu.
func (q *Queue) scanForUrgent(ctx context.Context) (found bool, err error) {
	q.mu.Lock()
	waiting := q.onDisk.urgent
	normal := len(q.loaded) - q.urgent
	q.mu.Unlock()
	if waiting == 0 {
		return false, nil
	}
	if q.scan == nil {
		if begun, err := q.beginScan(); !begun {
			return false, err
		}
		q.scan.inMemory = normal
	}
	_, err = q.continueScan(ctx)
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.urgent > 0, err
}

// popUrgent dequeues up to n urgent entries from memory.
func (q *Queue) popUrgent(n int) (ws []queueEntry) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.urgent == 0 {
		return nil
	}
	q.loaded = slices.DeleteFunc(q.loaded, func(w queueEntry) bool {
		if !w.urgent || len(ws) == n {
			return false
		}
		ws = append(ws, w)
		q.dequeued[w.fileKey] = w.shared
		return true
	})
	q.urgent -= len(ws)
	return ws
}

func countUrgent(ws ...queueEntry) (n int) {
	for i := range ws {
		if ws[i].urgent {
			n++
		}
	}
	return n
}
