package delivery

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/bucket-relay/bucket-relay/fsm"
	"github.com/bucket-relay/bucket-relay/spool/await"
	"github.com/bucket-relay/bucket-relay/spool/longlock"
	"github.com/bucket-relay/bucket-relay/spool/outbox"
)

// This file finds the queues that an operator names.

// handle gives access to a collector's queue or an unassigned queue.
type handle struct {
	files  *outbox.Queue
	workMu *longlock.Mutex
	wake   chan struct{}
	queue  *queue // nil for an unassigned queue
}

// suspend waits until the loop of the queue is idle, and keeps it idle until resume.
func (h handle) suspend() { h.workMu.Lock() }

func (h handle) resume() {
	h.workMu.Unlock()
	await.Signal(h.wake)
}

func (u *Uploader) find(name string) (handle, error) {
	cluster, _, _ := outbox.CutQueueName(name)
	u.mu.Lock()
	defer u.mu.Unlock()
	if uq := u.router.unassigned[fsm.ClusterName(cluster)]; uq != nil && uq.files.Name() == name {
		return handle{files: uq.files, workMu: &uq.workMu, wake: uq.wake}, nil
	}
	if q := u.queues[name]; q != nil && q.attached() {
		return handle{files: q.dir.files, workMu: &q.workMu, wake: q.wake, queue: q}, nil
	}
	return handle{}, fmt.Errorf("%w: %s", ErrNoQueue, name)
}

// handlesOf returns all queues of a cluster that have a directory, including the unassigned queue, sorted by name.
func (u *Uploader) handlesOf(cluster fsm.ClusterName) (handles []handle) {
	for _, files := range u.outbox.Queues() {
		if !strings.HasPrefix(files.Name(), outbox.QueueName(string(cluster), "")) {
			continue
		}
		if h, err := u.find(files.Name()); err == nil {
			handles = append(handles, h)
		}
	}
	slices.SortFunc(handles, func(a, b handle) int { return cmp.Compare(a.files.Name(), b.files.Name()) })
	return handles
}

// HasQueue reports whether the outbox has a directory for a collector's queue or an unassigned queue.
func (u *Uploader) HasQueue(name string) bool {
	_, err := u.find(name)
	return err == nil
}

// KnowsCluster reports whether the table has a cluster, or the outbox has a queue for it.
func (u *Uploader) KnowsCluster(name fsm.ClusterName) bool {
	_, isListed := u.routes().Table.Clusters[name]
	return isListed || len(u.handlesOf(name)) > 0
}
